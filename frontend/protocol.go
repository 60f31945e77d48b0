package frontend

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// Protocol is a wire protocol that a Server can listen for.
type Protocol interface {
	// Names returns the protocol's names, which must not change.
	Names() *Names
	// NewClient returns the protocol's state for a new connection. It must not do I/O.
	NewClient(*Conn) Client
}

// Names are what operators see of a protocol. They follow RabbitMQ.
type Names struct {
	Service string // of its listeners: "AMQP"
	Label   string // in metrics: "amqp091"; protocols with the same label share their counters
	Title   string // in lists of connections: "AMQP 0-9-1"
	Term    string // in events and the output of rabbitmqctl: "{0,9,1}"
}

// Client is the protocol's half of one connection. The connection's reader calls Handshake, then
// Parse and Flush for each read, and in the end, even after a failed handshake, Release and
// Goodbye.
type Client interface {
	// Handshake reads from Conn.In and calls Conn.Login, Conn.StartMonitor and Conn.Open. PROXY and
	// TLS are done, and a read deadline is set.
	Handshake() error
	// Parse handles and consumes the complete frames in Conn.In. It returns the length of the
	// incomplete frame behind them, as far as known. An error ends the connection.
	Parse() (need int, err error)
	// Flush calls Channel.Flush for the channels that Parse has used.
	Flush()
	// Release stops and closes all channels. Conn.Access, if set, is still usable.
	Release()
	// Goodbye tells the client why the connection ends. Its exclusive queues are gone by now.
	Goodbye(cause error)

	// Blocked reports that an alarm, a quota or a full queue blocks publishing, or with an empty
	// reason that none does any more. Any goroutine may call it, until Goodbye.
	Blocked(reason string)
	// SendHeartbeat is called by a timer when the connection is idle. It must not block.
	SendHeartbeat()
}

// Owner is the protocol's half of one Channel.
type Owner interface {
	Sender
	// Fail asks the protocol to close the channel, for example after an acknowledgement timeout.
	// Any goroutine may call it, with locks held, so it must not block or call the channel.
	Fail(error)
	// Waiting reports that a Publisher is about to block its caller. If that is the reader, the
	// protocol must Push all publishers that the reader owns: queues may be waiting for their
	// messages.
	Waiting()
}

// Sender encodes the deliveries of one Channel. Queues call it from their goroutines, one call at a
// time. It must not block or call the channel.
type Sender interface {
	// Started precedes all other calls for c, unless Subscription.Silent is set.
	Started(c *Consumer)
	// Send appends the messages of p, whose delivery tags count up from firstTag, to the outbox,
	// which is locked. It takes over the reference to p.Buffer and must not keep p. Of a direct
	// reply, only bodies of at least transport.ShareBody bytes stay valid after the call.
	Send(c *Consumer, firstTag uint64, p *queue.Piece)
	// Cancelled reports that c has ended because its queue is deleted or unreachable.
	Cancelled(c *Consumer)
}

// Confirmer learns the fate of the messages of one Publisher. Any goroutine may call it, with the
// outbox locked. It must not block, call the publisher or keep its arguments.
type Confirmer interface {
	// Confirm answers the sequence numbers first to last, in order and once each. refused lists
	// those that a queue did not accept, ascending. singly marks a run that RabbitMQ answers one by
	// one.
	Confirm(first, last uint64, refused []uint64, singly bool)
	// Return passes back a mandatory message that reached no queue, before its Confirm. seq is 0
	// outside confirm mode.
	Return(seq uint64, r block.Record)
}
