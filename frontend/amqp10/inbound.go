package amqp10

import (
	"errors"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
)

const (
	// A link's credit starts small, because some clients buffer as many messages as they have credit
	// for. It doubles whenever half of it lasts less than creditTime.
	minCredit, maxCredit = 256, 1 << 16
	creditTime           = 50 * time.Millisecond
	// maxSections is how many bytes a message may have beside its body.
	maxSections = 1 << 20
	// maxRequest bounds a message to the management node or a coordinator, in bytes.
	maxRequest = 256 << 10
)

// inbound is a link on which the client sends. The session's owner uses it, unless noted.
type inbound struct {
	*link
	// serve answers a request to the server itself, and may block. It is nil if pub is set.
	serve     func(m *wire10.Message) (wire10.State, error)
	pub       *frontend.Publisher
	to        address
	anonymous bool // each message has its own address
	toQueue   bool // a message without a route means that the queue is deleted; read-only
	limit     int  // bytes of a message
	memo      memo

	current  incoming
	partial  bool     // more transfers of current are due
	parts    []byte   // their payloads so far
	count    uint32   // the delivery-count
	seq      uint64   // the publisher's last sequence number
	expected numbered // what the next message is if it continues the last of runs
	touched  bool     // listed in session.touched
	deaf     bool     // the link has failed, and its transfers are dropped

	// The outbox guards the rest.
	credit, granted uint32 // the last grant, and count at that time
	grantedAt       time.Time
	slowed          bool   // a quota or a full queue has delayed the next grant, which must not be larger
	shownCount      uint32 // count at the last flush
	shownSeq        uint64 // likewise
	outcomes
}

// incoming is a delivery from the client.
type incoming struct {
	id      uint32
	settled bool
	tx      *transaction // nil outside a transaction
}

func (l *link) openInbound(a, reply *wire10.Attach) error {
	c, t := l.s.conn, a.Target
	in := &inbound{link: l, count: a.DeliveryCount, credit: minCredit, limit: maxRequest}
	switch {
	case t == nil:
		return failure(invalidField, "a sending link needs a target")
	case t.Coordinator && t.Capabilities.Has("amqp:distributed-transactions"):
		return failure(notImplemented, "only local transactions are supported")
	case t.Coordinator:
		in.serve, t.Capabilities = in.coordinate, wire10.Symbols("amqp:local-transactions", "amqp:multi-txns-per-ssn", "amqp:multi-ssns-per-txn")
	case t.Address == managementAddress:
		in.serve, l.status.Address = in.manage, t.Address
	case t.Address == "" && !t.Dynamic:
		in.anonymous = true
	default:
		if err := in.openTarget(t); err != nil {
			return err
		}
	}
	if in.serve == nil {
		in.pub, in.limit = l.s.ch.NewPublisher(in), int(c.Options().MaxMessageSize)+maxSections
	}
	reply.MaxMessageSize, l.status.MaxMessageSize = uint64(in.limit), uint64(in.limit)
	l.in, l.cleanup = in, append(l.cleanup, in.dropParts)
	return nil
}

func (in *inbound) openTarget(t *wire10.Terminus) (err error) {
	c := in.s.conn
	if in.to, err = in.resolve(t); err != nil {
		return err
	}
	exchange := string(in.to.exchange)
	switch err := c.Access.CheckPublish(exchange); {
	case err != nil:
		return err
	case exchange != "":
		return c.Cluster.FindExchange(exchange)
	case !in.to.queue, strings.HasPrefix(in.status.Queue, frontend.ReplyQueue):
		return nil
	}
	h, err := c.Cluster.FindQueue(in.status.Queue)
	if q, ok := h.(interface{ AfterDrop(func()) func() bool }); ok {
		stop := q.AfterDrop(func() { in.fail(in.errDeleted()) })
		in.cleanup = append(in.cleanup, func() { stop() })
	}
	in.toQueue = true
	return err
}

// stop ends the publisher, or the transactions that the link has declared.
func (in *inbound) stop() {
	in.doomPartial()
	if in.pub != nil {
		in.pub.Close()
		in.pub = nil
	}
	for _, tx := range in.s.transactions {
		if tx.coordinator == in {
			tx.finish(false)
		}
	}
}

// doomPartial keeps a transaction from committing without the message that is arriving.
func (in *inbound) doomPartial() {
	if in.partial {
		in.current.tx.doom(failure(illegalState, "link '%s' is in the middle of a message", in.status.Name))
	}
}

func (in *inbound) touch() {
	if !in.touched {
		in.touched, in.s.touched = true, append(in.s.touched, in)
	}
}

// renew grants credit if half is used. The outbox is locked, as for grant.
func (in *inbound) renew() {
	in.shownCount, in.shownSeq = in.count, in.seq
	if in.count-in.granted < in.credit/2 || in.s.held || in.closed {
		return
	}
	if in.pub != nil && in.pub.HeldBack(func() { in.s.later(in.touch) }) {
		in.slowed = true
		return
	}
	if in.slowed {
		in.slowed = false
	} else if time.Since(in.grantedAt) < creditTime {
		in.credit = min(2*in.credit, maxCredit)
	}
	in.grant()
}

func (in *inbound) grant() {
	in.granted, in.shownCount, in.grantedAt = in.count, in.count, time.Now()
	in.s.sendFlow(wire10.Flow{Handle: wire10.Some(in.handle), DeliveryCount: wire10.Some(in.count), Credit: wire10.Some(in.credit)})
}

func (s *session) transfer(f *wire10.Frame) error {
	t, err := f.Transfer()
	if err != nil {
		return malformed(err)
	}
	l, err := s.link(t.Handle)
	switch {
	case err != nil:
		return err
	case l.status.Outgoing:
		return failure(illegalState, "transfer on the receiving link '%s'", l.status.Name)
	case l.closed || l.in.deaf:
		s.received++
		if tx := s.transaction(t.State.Transaction); tx != nil {
			tx.doom(failure(illegalState, "link '%s' had failed when a message arrived", l.status.Name))
		}
		return nil
	case l.in.serve != nil && !s.mayWait():
		return errMustWait
	}
	if s.received++; l.in.serve == nil && s.conn.Alarmed() {
		s.hold(true)
		s.conn.noteOverrun(int64(transferOverhead + len(f.Payload)))
	}
	l.in.touch()
	if err = l.in.transfer(t, f.Payload); err == nil || errors.Is(err, frontend.ErrEnding) {
		return err
	}
	l.in.deaf = true
	l.in.current.tx.doom(err)
	l.in.dropParts()
	l.fail(err)
	return nil
}

// transfer handles a message or a part of one. An error ends the link.
func (in *inbound) transfer(t *wire10.Transfer, payload []byte) error {
	d, whole := &in.current, !in.partial && !t.More
	if !in.partial {
		in.count++
		*d = incoming{id: t.DeliveryID.N}
	}
	if id := t.State.Transaction; id != nil {
		if d.tx = in.s.transaction(id); d.tx == nil {
			return errNoTransaction()
		}
	}
	switch size := len(in.parts) + len(payload); {
	case !in.partial && !t.DeliveryID.Set, t.DeliveryID.Or(d.id) != d.id:
		return failure(invalidField, "a transfer has no delivery-id, or another than its first part")
	case t.Format != 0:
		return failure(notImplemented, "message-format %d is not supported", t.Format)
	case size > in.limit:
		return failure(messageTooLarge, "message of %d bytes or more is larger than the max-message-size %d", size, in.limit)
	}
	d.settled, in.partial = d.settled || t.Settled, t.More && !t.Aborted
	switch {
	case t.Aborted:
		in.dropParts()
		return nil
	case whole:
		return in.message(payload)
	}
	if err := in.addPart(payload); err != nil || t.More {
		return err
	}
	defer in.dropParts()
	return in.message(in.parts)
}

// message handles the complete delivery in.current.
func (in *inbound) message(b []byte) error {
	if in.serve != nil {
		var m wire10.Message
		if _, err := parseMessage(b, &m); err != nil {
			return err
		}
		state, err := in.serve(&m)
		if err == nil {
			in.answer(state)
		}
		return err
	}
	err := in.publish(b)
	if err == nil || in.current.settled || errors.Is(err, frontend.ErrEnding) {
		return err
	}
	// A body that is too large has still kept to the link's max-message-size, so the link stays.
	if e := translate(err); e.Condition != messageTooLarge && (!in.anonymous || in.s.conn.forbids(err)) {
		return err
	}
	in.current.tx.doom(err)
	in.answer(wire10.State{Code: wire10.CodeRejected, Error: translate(err)})
	return nil
}

// answer settles the current delivery at once.
func (in *inbound) answer(state wire10.State) {
	d := &in.current
	if d.settled {
		return
	}
	if d.tx != nil && in.serve == nil {
		state.Transaction = d.tx.id
	}
	in.s.conn.Out.Lock()
	defer in.s.conn.Out.UnlockAndWrite()
	in.dispose(d.id, d.id, state)
}
