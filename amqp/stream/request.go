package stream

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/invariant"
)

// Caller is what the handle of a stream offers beyond queue.Handle, on any node.
type Caller interface {
	// Call waits for the stream's leader to answer. Every request may be repeated after a change
	// of leader. Errors: queue.ErrGone, queue.ErrUnavailable, a Refusal.
	Call(Request) (Response, error)
}

// Op selects what a Request does. The comments name the fields of the request and, after the arrow,
// those of the response. Nodes exchange these numbers, so new ones go at the end.
type Op uint8

const (
	// OpStats only returns Stats, as every other op does too.
	OpStats Op = iota
	// OpResolve finds where a reader starts: From, Name (see queue.Reading) -> Offset.
	OpResolve
	// OpStoreOffset stores the last offset that a reader has processed: Name, Offset, Lazy.
	OpStoreOffset
	// OpQueryOffset returns a stored offset: Name -> Offset, Found.
	OpQueryOffset
	// OpResetOffset makes the reader Name continue at From -> Offset. See BeforeFirst.
	OpResetOffset
	// OpDeleteOffset deletes a stored offset: Name -> Found.
	OpDeleteOffset
	// OpSequence returns a publisher's highest committed id: Name -> Offset, Found.
	OpSequence
	// OpList lists the names and consumers -> Offsets, Publishers, Readers, and in Offset the end
	// of the messages that Publishers accounts for.
	OpList
	// OpTrim removes the messages before From -> Offset, the number removed.
	OpTrim
	// OpRead returns messages without waiting for new ones: From, Limit, Filter, Packed -> Runs,
	// and in Offset where to continue. The end is reached when Offset is at least Stats.Next.
	OpRead
	// OpRestore appends Runs with their offsets and times, and stores Offsets and Publishers. A
	// stream without messages first skips ahead to Offset, or to the first run. Runs that end before
	// Stats.Next are ignored, and a gap is refused.
	OpRestore
	// OpSteppedDown reports that Member of the group Name, which was told to wait, has stopped.
	OpSteppedDown
)

// Request is the argument of Caller.Call.
type Request struct {
	Op     Op
	Name   string
	From   queue.Position
	Offset uint64
	Member uint64
	// Lazy returns before the offset is committed. Later requests see it all the same.
	Lazy bool
	// Limit bounds the records to read, if positive. A response ends after about 1 MiB in any case.
	Limit  int
	Filter queue.Filter
	Packed bool // return packed records as they are stored

	Runs                []Run
	Offsets, Publishers []Named
}

// Response is the result of Caller.Call.
type Response struct {
	Stats               Stats
	Offset              uint64
	Found               bool
	Runs                []Run
	Offsets, Publishers []Named // by name
	Readers             []Reader
	// Damage comes with the Refusal of a request that has met unreadable offsets.
	Damage *block.DamageError
}

// Stats describes the committed messages of a stream, those with offsets in [First, Next).
type Stats struct {
	First, Next uint64
	Last        uint64 // see queue.AtLast; Next if there is no message
	// FirstTime and LastTime are times of arrival in Unix milliseconds, 0 if there is no message.
	FirstTime, LastTime int64
	Bytes               int64 // of the stored records
	Consumers           int
}

// Run is Count encoded records, bodies included, with consecutive offsets from First.
type Run struct {
	First   uint64
	Count   int
	Records []byte
}

// Named is a reader's stored offset, or a publisher's highest id.
type Named struct {
	Name  string
	Value uint64
	Time  int64  // of the last change, Unix milliseconds
	Lag   uint64 // messages after a stored offset
}

// Reader describes a consumer as the leader sees it.
type Reader struct {
	Tag, Group string
	Member     uint64
	Join       bool // see queue.Reading
	Activity   queue.Activity
	Next, Lag  uint64 // the next offset to deliver, and the messages from there on
}

// Refusal is an error that the leader decided on, so that repeating the request does not help.
type Refusal string

func (r Refusal) Error() string { return string(r) }

func refusef(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

// ErrUnsupported is the result of Get and Purge.
const ErrUnsupported = Refusal("not supported by streams")

// answer is a response on its way between nodes.
type answer struct {
	Response Response
	Refusal  Refusal
}

// Forward performs r by way of send, which passes the bytes to Serve on the leader's node.
func Forward(r Request, send func([]byte) ([]byte, error)) (Response, error) {
	b, err := send(encode(r))
	if err != nil {
		return Response{}, err
	}
	a, err := decode[answer](b)
	if err == nil && a.Refusal != "" {
		err = a.Refusal
	}
	return a.Response, err
}

// Serve answers a request of Forward. A Refusal is part of the answer, not an error.
func Serve(c Caller, request []byte) ([]byte, error) {
	r, err := decode[Request](request)
	var a answer
	if err == nil {
		a.Response, err = c.Call(*r)
	}
	if err != nil && !errors.As(err, &a.Refusal) {
		return nil, err
	}
	return encode(a), nil
}

// EncodeReading returns r in the form for another node. It is empty only if r is nil.
func EncodeReading(r *queue.Reading) []byte {
	if r == nil {
		return nil
	}
	return encode(r)
}

// DecodeReading reverses EncodeReading.
func DecodeReading(b []byte) (*queue.Reading, error) {
	if len(b) == 0 {
		return nil, nil
	}
	return decode[queue.Reading](b)
}

// encode uses gob, which keeps names that are not UTF-8 and skips fields that a release does not
// know. It matches fields by name, so they must not be renamed.
func encode(v any) []byte {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(v); err != nil {
		invariant.Broken("a request to a stream cannot be encoded", err)
	}
	return b.Bytes()
}

func decode[T any](b []byte) (*T, error) {
	v := new(T)
	if err := gob.NewDecoder(bytes.NewReader(b)).Decode(v); err != nil {
		return v, refusef("malformed %T from another node: %v", *v, err)
	}
	return v, nil
}
