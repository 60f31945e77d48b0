package frontend

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
)

// StreamLabel is the Names.Label and Names.Title of the stream protocol.
const StreamLabel = "stream"

// StreamClient is a Client of the stream protocol.
type StreamClient interface {
	// StreamStatus returns the publishers and subscriptions, by id. Any goroutine may call it.
	StreamStatus() ([]StreamPublisher, []StreamSubscription)
}

// StreamPublisher is a snapshot of a publisher of the stream protocol.
type StreamPublisher struct {
	ID                            uint8
	Stream, Reference             string
	Published, Confirmed, Refused uint64 // messages
}

// StreamSubscription is a snapshot of a subscription of the stream protocol.
type StreamSubscription struct {
	ID         uint8
	Stream     string
	StreamID   uint64
	Leader     stream.Caller     // tells where the stream ends
	Properties map[string]string // read-only
	Partition  int               // index in the super stream, or -1
	Activity   queue.Activity
	Credit     int64  // chunks
	Delivered  uint64 // messages
	Next       uint64 // the offset after the last delivery, or where reading starts
}

// StreamStatus is StreamClient.StreamStatus. It returns nothing for other protocols.
func (o *OpenConnection) StreamStatus() ([]StreamPublisher, []StreamSubscription) {
	if s, ok := o.conn.client.(StreamClient); ok {
		return s.StreamStatus()
	}
	return nil, nil
}
