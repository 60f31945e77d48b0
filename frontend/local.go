package frontend

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/tasks"
)

// localNames are RabbitMQ's names for clients inside the node. Their messages have 0-9-1 properties
// and count for that protocol.
var localNames = Names{Label: "amqp091", Title: "Direct 0-9-1", Term: "{'Direct',{0,9,1}}"}

// Direct reports whether c is a client inside the node, such as a link.
func (c Connection) Direct() bool { return c.Protocol == &localNames }

// Message is a message that is published from inside the node.
type Message struct {
	Exchange, RoutingKey string // at most 255 bytes each
	Mandatory            bool   // pass it to Confirmer.Return if it reaches no queue
	Properties           []byte // encoded by wire.Properties.Append
	Envelope             []byte // optional; see Publisher.Envelope
	Body                 []byte
	// Queue, if set, is the only queue that gets the message, by way of the default exchange.
	// Exchange and RoutingKey are then just what consumers see.
	Queue string
	// Resent sets block.Resent.
	Resent bool
	// Operator, if set, is whom the history names as the publisher. It is for Server.Publish.
	Operator *history.Client
}

// maxLocalProperties bounds the properties of a Message, in bytes. Consumers get them in one frame,
// and this is what fits a frame of the default size.
const maxLocalProperties = 128<<10 - wire.FrameOverhead - 12

var (
	// ErrBlocked is returned by Server.Publish during an alarm, at a quota, or for a full queue or disk.
	ErrBlocked = errors.New("publishers are blocked")
	// ErrRefusing is returned by Server.Local while the server accepts no connections.
	ErrRefusing = errors.New("connections are refused")
)

// Local is a connection without a socket, with one channel in confirm mode. Permissions, limits,
// alarms and stats apply to it as to any other, and operators can list and close it. Once it has
// ended, its methods return the cause. One goroutine at a time may call Publish, and one Receive;
// the other methods are safe for concurrent use.
type Local struct {
	c      *Conn
	closed chan struct{} // closed when the connection has released all that it held

	mu  tasks.Mutex // held while using ch and pub
	ch  *Channel    // nil until the channel is open
	pub *Publisher

	// inbox holds the deliveries that Receive has not returned. The outbox's lock guards it, and
	// its bytes are charged to the outbox, so queues stop delivering at Options.OutboxBytes.
	inbox   []taggedPiece
	arrived chan struct{} // signals that inbox has grown
	current taggedPiece   // the rest of the piece that Receive took last
}

// taggedPiece is a run of deliveries whose tags count up from tag.
type taggedPiece struct {
	queue.Piece
	tag uint64
}

func (s *Server) newLocal(user *auth.Identity, id uint64, peer, local string) *Local {
	c := s.newConn(transport.NewLocal(peer, local, s.opts.OutboxBytes), id, &localNames)
	c.user = user
	return &Local{c: c, closed: make(chan struct{}), arrived: make(chan struct{}, 1)}
}

// Local opens a connection to vhost for an authenticated user. Operators see it under name. The
// caller must Close it. confirmer may be nil if nothing is published.
func (s *Server) Local(user *auth.Identity, vhost, name string, confirmer Confirmer) (*Local, error) {
	id := s.nextID.Add(1)
	l := s.newLocal(user, id, fmt.Sprint("local.", id), s.opts.NodeID)
	c := l.c
	c.Name, c.client = name, localClient{l, vhost, confirmer}
	opened := make(chan struct{})
	wait := func() error {
		close(opened)
		<-c.interrupt
		return c.Cause()
	}
	if !s.start(c, c.handshake, wait) {
		return nil, ErrRefusing
	}
	select {
	case <-opened:
		return l, nil
	case <-l.closed:
		return nil, c.Cause()
	}
}

// Do calls f, which may declare, bind and delete through the connection. The connection releases
// nothing before f returns. f must not call l.
func (l *Local) Do(f func(*Conn) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.c.Interrupted() {
		return l.c.Cause()
	}
	return f(l.c)
}

// Publish copies the messages to their queues as one batch and returns how many it accepted. These
// get the next sequence numbers, which start at 1. It does not wait for confirms, but blocks during
// an alarm and while too much is in flight. A refused message does not end the connection.
func (l *Local) Publish(messages ...Message) (n int, err error) {
	l.c.waitForAlarm(0) // without mu: acknowledgements may be what ends the alarm
	l.c.awaitHeld()
	err = l.Do(func(*Conn) error {
		defer l.ch.Flush(false)
		for ; n < len(messages); n++ {
			if size := len(messages[n].Properties); size > maxLocalProperties {
				return wire.Errorf(wire.PreconditionFailed, "properties size %d is larger than max size %d", size, maxLocalProperties)
			}
			if err := l.pub.publish(&messages[n]); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, ErrEnding) {
		return n + 1, l.c.Cause() // that message was pushed and may be confirmed
	}
	return n, err
}

func (p *Publisher) publish(m *Message) error {
	if err := p.Envelope(m.Envelope); err != nil {
		return err
	}
	p.resent = m.Resent
	exchange, key := m.Exchange, m.RoutingKey
	if m.Queue != "" && max(len(exchange), len(key)) <= maxRoutingKey { // Route refuses longer ones
		exchange, key = "", m.Queue
	}
	if err := p.Route([]byte(exchange), []byte(key), m.Mandatory); err != nil {
		return err
	}
	if err := p.Properties(uint64(len(m.Body)), m.Properties); err != nil {
		return err
	}
	p.Body(m.Body)
	if m.Queue == "" {
		p.origin = nil
		return p.Finish()
	}
	if p.origin == nil {
		p.origin = new(wire.PublishArgs)
	}
	p.origin.Exchange = append(p.origin.Exchange[:0], m.Exchange...)
	p.origin.RoutingKey = append(p.origin.RoutingKey[:0], m.RoutingKey...)
	if len(p.props.keys) > 0 {
		p.props.keys, p.props.raw = nil, nil // CC must not route, and the next message parses anew
	}
	return p.Finish()
}

// Consume starts a consumer with at most prefetch unsettled deliveries, 0 for no limit. The
// connection ends with 404 if the queue cancels it.
func (l *Local) Consume(queue string, prefetch uint16, s Subscription) error {
	return l.Do(func(*Conn) error {
		l.ch.Deliveries.SetPrefetch(prefetch, false, func() {})
		return l.ch.Deliveries.Consume(queue, s)
	})
}

// Get takes one message, which must be settled. ok is false if the queue is empty.
func (l *Local) Get(queue string) (d Delivery, ok bool, err error) {
	err = l.Do(func(*Conn) error {
		_, err := l.ch.Deliveries.Get(queue, false, func(m Delivery, _ int) { d, ok = m, true })
		return err
	})
	return d, ok, err
}

// Cancel ends a consumer. Receive still returns what was delivered before.
func (l *Local) Cancel(tag string) error {
	return l.Do(func(*Conn) error {
		l.ch.Deliveries.Cancel(tag)
		return nil
	})
}

// Arrived returns how many deliveries Receive has at hand. Only its caller may ask.
func (l *Local) Arrived() int {
	l.c.Out.Lock()
	defer l.c.Out.UnlockForFlush()
	n := l.current.Count
	for i := range l.inbox {
		n += l.inbox[i].Count
	}
	return n
}

// BlockedBy returns the alarm, quota or full queue that blocks Publish, or "".
func (l *Local) BlockedBy() string {
	if a := l.c.srv.alarm.Load(); a != nil {
		return a.reason
	}
	if held := l.c.heldBy(); held.Blocked {
		return held.Reason
	}
	return ""
}

// Cause returns why the connection has ended, or nil.
func (l *Local) Cause() error { return l.c.Cause() }

// Receive waits for the next delivery. A large body is shared with the queue: do not change it.
func (l *Local) Receive(ctx context.Context) (Delivery, error) {
	p := &l.current
	for l.c.Interrupted() || p.Count == 0 && !l.nextPiece() {
		select {
		case <-l.arrived:
		case <-l.c.interrupt:
			return Delivery{}, l.c.Cause()
		case <-ctx.Done():
			return Delivery{}, ctx.Err()
		}
	}
	d := Delivery{Tag: p.tag, Redelivered: p.Redelivered, Failures: p.Failures, Offset: p.First, Buffer: p.Buffer}
	n, err := block.Parse(p.Records, p.Tail, &d.Record)
	p.Records = p.Records[min(n, len(p.Records)):]
	p.tag++
	p.First++
	if p.Count--; p.Count == 0 {
		l.c.Out.Release(p.Bytes)
		*p = taggedPiece{}
	}
	return d, err
}

// nextPiece moves the head of inbox to current. It returns false if inbox is empty.
func (l *Local) nextPiece() bool {
	l.c.Out.Lock()
	defer l.c.Out.UnlockForFlush()
	if len(l.inbox) == 0 {
		return false
	}
	l.current, l.inbox[0] = l.inbox[0], taggedPiece{}
	l.inbox = l.inbox[1:]
	return true
}

// Settle settles a delivery, or with multiple all up to tag. An unknown tag is refused with 406.
func (l *Local) Settle(tag uint64, multiple bool, o queue.Outcome) error {
	return l.Do(func(*Conn) error {
		d := l.ch.Deliveries
		defer d.push(false)
		return cmp.Or(d.Settle(tag, multiple, o, 0), d.Apply())
	})
}

// Closed is closed when the connection has ended. No confirm comes after that.
func (l *Local) Closed() <-chan struct{} { return l.closed }

// Close ends the connection and waits until its unsettled deliveries are requeued.
func (l *Local) Close() {
	l.c.End(ErrClosedByClient)
	<-l.closed
}

// localClient is the Client and Owner of a Local. It has no bytes to read or write.
type localClient struct {
	*Local
	vhost     string
	confirmer Confirmer
}

func (l localClient) Handshake() (err error) {
	if err := l.c.Open(l.vhost); err != nil {
		return err
	}
	if l.ch, err = l.c.OpenChannel(1, l); err != nil {
		return err
	}
	l.pub = l.ch.NewPublisher(l.confirmer)
	l.pub.SelectConfirm()
	return nil
}

func (l localClient) Release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ch != nil {
		l.ch.Stop()
		l.ch.Close()
	}
}

func (l localClient) Goodbye(cause error) {
	l.c.End(cause)
	close(l.closed)
}

func (l localClient) Send(_ *Consumer, firstTag uint64, p *queue.Piece) {
	l.c.Out.Charge(p.Bytes)
	kept := taggedPiece{*p, firstTag}
	// Without a copy the piece would keep its whole block alive, which is not charged.
	kept.Records = bytes.Clone(p.Records[:p.Bytes-len(p.Tail)])
	l.inbox = append(l.inbox, kept)
	tasks.Signal(l.arrived)
}

func (l localClient) Cancelled(c *Consumer) {
	l.Fail(cmp.Or[error](c.Forbidden, wire.Errorf(wire.NotFound, "queue '%s' in vhost '%s' has cancelled its consumer", c.queue, l.vhost)))
}

func (l localClient) Fail(err error)    { l.c.End(err) }
func (localClient) Parse() (int, error) { return 0, nil }
func (localClient) Flush()              {}
func (localClient) Blocked(string)      {}
func (localClient) SendHeartbeat()      {}
func (localClient) Started(*Consumer)   {}
func (localClient) Waiting()            {}
