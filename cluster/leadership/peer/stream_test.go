package peer

import (
	"fmt"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// scriptedStream is the leader of a stream that ends at end. The test makes its deliveries.
type scriptedStream struct {
	handle.Leader
	end      uint64
	attached chan *queue.Consumer
}

func (s *scriptedStream) ID() uint64                      { return 1 }
func (s *scriptedStream) Cancel(*queue.Consumer)          {}
func (s *scriptedStream) Wake(*queue.Consumer)            {}
func (s *scriptedStream) Consume(c *queue.Consumer) error { s.attached <- c; return nil }
func (s *scriptedStream) Query(*queue.Consumer, queue.Query) (queue.Answer, error) {
	return queue.Answer{Response: &stream.Result{Response: stream.Response{Offset: s.end}}}, nil
}

// chunkReader records the offsets of the pieces it receives. Its credit counts pieces.
type chunkReader struct {
	mu     sync.Mutex
	credit int
	seen   string
}

func (r *chunkReader) note(credit int, format string, args ...any) (left int, seen string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.credit, r.seen = r.credit+credit, r.seen+fmt.Sprintf(format, args...)
	return r.credit, r.seen
}

func (r *chunkReader) Reserve(_ *queue.Consumer, n int) int {
	left, _ := r.note(0, "")
	return n * min(left, 1)
}

func (r *chunkReader) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	for _, p := range pieces {
		r.note(-1, "%d-%d ", p.First, stream.End(&p)-1)
	}
}

func (r *chunkReader) Unreserve(*queue.Consumer, int) {}
func (r *chunkReader) Flush(*queue.Consumer, bool)    {}
func (r *chunkReader) Cancelled(c *queue.Consumer)    { r.note(0, "%v", c.Failure()) }

// deliverPacked delivers packed records of the given numbers of messages, from offset first on.
func deliverPacked(c *queue.Consumer, first uint64, counts ...int) {
	var pieces []queue.Piece
	for _, n := range counts {
		var k stream.Packer
		for range n {
			k.Add(stream.Entry{Wire: []byte{0, 0, 0, 1, 'm'}})
		}
		b := block.AppendRecord(nil, new(k.Record()))
		pieces = append(pieces, queue.Piece{Records: b, Bytes: len(b), First: first, Count: 1})
		first += uint64(n)
	}
	c.Receiver.Reserve(c, len(pieces))
	c.Receiver.Deliver(c, pieces)
}

// A reader of a stream goes from a local leader to a remote one, and then over a new link. It
// continues after what its client has received, whatever else was sent to it.
func TestReaderContinues(t *testing.T) {
	attached := make(chan *queue.Consumer, 1)
	l := newLeader(t, func(o *ServiceOptions) {
		o.Queue = func(uint64) queue.Handle { return &scriptedStream{end: 99, attached: attached} }
	})
	u, opts, r := newUser(t, l, "user"), new(handle.Options), &chunkReader{credit: 2}
	opts.SetDefaults()
	h := handle.New(1, opts)
	defer h.Close()
	h.SetStream()
	attachedAt := func(want uint64) *queue.Consumer {
		t.Helper()
		testwait.Until(t, "the reader", func() bool { return len(attached) > 0 && h.Attached(nil) })
		c := <-attached
		if c.Stream.From != (queue.Position{Kind: queue.AtOffset, Offset: want}) {
			t.Fatalf("attached at %+v, want offset %d", c.Stream.From, want)
		}
		return c
	}
	received := func(want string) {
		t.Helper()
		testwait.Until(t, want, func() bool { _, seen := r.note(0, ""); return seen == want })
	}
	h.Lead(&scriptedStream{end: 10, attached: attached}, func() {})
	client := &queue.Consumer{NoAck: true, Receiver: r, Stream: &queue.Reading{Packed: true}}
	testmust.Succeed(t, h.Consume(client))
	former := attachedAt(10)

	h.Lead(u.links.Replicated(leaderName, 1, 0), func() {})
	deliverPacked(former, 10, 5)
	deliverPacked(attachedAt(10), 10, 1, 3, 2, 4)
	received("10-10 11-13 ")
	r.note(1, "")
	h.Wake(client)
	received("10-10 11-13 14-15 ")

	u.cut()
	u.wait()
	h.Lead(u.links.Replicated(leaderName, 1, 0), func() {})
	last := attachedAt(16)
	deliverPacked(last, 16, 4, 1)
	last.Fail(stream.Refusal("damaged"))
	last.Receiver.Cancelled(last)
	_, _ = h.Call(stream.Request{}) // its answer follows those events
	r.note(2, "")
	h.Wake(client)
	received("10-10 11-13 14-15 16-19 20-20 damaged")
}
