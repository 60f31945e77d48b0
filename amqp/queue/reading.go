package queue

// Reading holds the options of a consumer of a stream (package amqp/stream). Such a consumer has
// NoAck set and is paced by Receiver.Reserve alone. A Reading must not change after Consume.
type Reading struct {
	From Position
	// Name, if the stream stores an offset under it, replaces From by the offset after that one.
	Name   string
	Filter Filter
	// Packed means that the receiver accepts packed records, see stream.Packed. Each is a piece of
	// its own, with Count 1. The receiver gets one piece for each call of Reserve.
	Packed bool
	// Enveloped gives the messages of packed records the envelope of AMQP 1.0, see convert.Wrap.
	Enveloped bool

	// Group names a group with a single active consumer, and Member (see stream.NewMember) one of
	// its members. With Join the consumer is that member: it receives changes of its Activity and no
	// messages. Without Join it receives messages only while that member is active.
	Group  string
	Member uint64
	Join   bool
	// Partition is the stream's index in its super stream, or 0. Of n members, in the order of their
	// numbers, the one at Partition modulo n is active.
	Partition int
}

// At returns a copy of r that starts at offset.
func (r Reading) At(offset uint64) *Reading {
	r.From, r.Name = Position{Kind: AtOffset, Offset: offset}, ""
	return &r
}

// Position is a place in a stream. The zero value is its end.
type Position struct {
	Kind   PositionKind
	Offset uint64 // for AtOffset
	Time   int64  // for AtTime, in Unix milliseconds
}

// PositionKind says how a Position is given.
type PositionKind uint8

const (
	AtNext   PositionKind = iota // the next message to be committed
	AtFirst                      // the oldest message
	AtLast                       // the first of the messages that were written last, in one batch
	AtOffset                     // that offset, even beyond the end; at least the oldest message
	AtTime                       // the first message that arrived at or after that time, else the end
)

// Filter selects messages of a stream by their filter value. Without Values it selects all.
type Filter struct {
	Values     []string
	Unfiltered bool // also select messages without a filter value
	// Expression, if not empty, is an encoded filter set (package amqp/filter) that a message must
	// match as well. The receiver then gets no packed records.
	Expression []byte
}

// Fail records why a stream cannot serve c any further. Receiver.Cancelled follows.
func (c *Consumer) Fail(err error) { c.failure.Store(&err) }

// Failure returns the error given to Fail, or nil.
func (c *Consumer) Failure() error {
	if err := c.failure.Load(); err != nil {
		return *err
	}
	return nil
}
