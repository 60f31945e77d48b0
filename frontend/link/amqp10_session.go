package link

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"math"

	"github.com/brokerd/brokerd/amqp/wire10"
)

const (
	// window10 is this end's session window, in frames. Credit and maxUnread bound what arrives.
	window10 = math.MaxInt32
	// durable10 asks a terminus to keep its unsettled deliveries.
	durable10 = 2
)

// session10 is a session with one link, whose handle is 0. The mutex of its connection guards it.
// Counters wrap.
type session10 struct {
	conn     *conn10
	id       uint16
	changed  condition
	err      error          // why it has ended; it keeps its id until the broker agrees
	attached *wire10.Attach // the answer of the broker; nil before it
	role     role10

	nextIn, nextOut uint32 // transfer ids
	windowEnd       uint32 // the first transfer id that the broker has no room for
	count           uint32 // deliveries on the link
	limit           uint32 // the count at which the credit is used up
}

// role10 is what differs between a source and a sink. The mutex is held during each call.
type role10 interface {
	// frame takes a transfer or a disposition. An error ends the connection.
	frame(*wire10.Frame) error
	// flowed takes a flow for the link.
	flowed(*wire10.Flow)
	ended(why error)
}

// attach begins the session and attaches its link. The mutex is held, except while it waits.
func (s *session10) attach(ctx context.Context, c *conn10, role role10, a wire10.Attach) error {
	switch {
	case c.closing:
		return cmp.Or(c.Err(), errClosed)
	case len(c.sessions) > int(c.channelMax):
		return ErrNoSession
	}
	for c.sessions[s.id] != nil {
		s.id++
	}
	s.conn, s.role, c.sessions[s.id] = c, role, s
	a.Name, a.SendMode = cmp.Or(a.Name, "link")+"-"+rand.Text()[:8], wire10.SendUnsettled
	c.send(s.id, &wire10.BeginSession{IncomingWindow: window10, OutgoingWindow: window10})
	c.send(s.id, &a)
	if err := c.awaitAnswer(ctx, &s.changed, func() bool { return s.attached != nil || s.err != nil }); err != nil {
		s.close(err)
	}
	return s.err
}

func (s *session10) handle(f *wire10.Frame) error {
	switch f.Code {
	case wire10.CodeAttach:
		a := new(wire10.Attach)
		// A broker refuses a link by leaving out its terminus. A detach then gives the reason.
		if err := a.Decode(f.Fields); err != nil || a.Receiver && a.Target == nil || !a.Receiver && a.Source == nil {
			return err
		}
		if s.attached = a; !a.Receiver {
			s.count, s.limit = a.DeliveryCount, a.DeliveryCount
		}
	case wire10.CodeFlow:
		var flow wire10.Flow
		if err := flow.Decode(f.Fields); err != nil {
			return err
		}
		if s.windowEnd = flow.NextIncomingID.N + min(flow.IncomingWindow, window10); flow.Handle.Set {
			s.role.flowed(&flow)
		}
		if flow.Echo {
			s.sendFlow(flow.Handle, false)
		}
	case wire10.CodeDetach:
		var d wire10.Detach
		err := d.Decode(f.Fields)
		s.conn.send(s.id, &wire10.Detach{Closed: d.Closed})
		s.close(cmp.Or(err, explain10(d.Error, errors.New("the broker has detached the link"))))
	default:
		return s.role.frame(f)
	}
	return nil
}

// credit returns how many more deliveries the link may carry.
func (s *session10) credit() uint32 { return uint32(max(0, int32(s.limit-s.count))) }

// sendFlow sends the state of the session and, if handle is set, that of the link.
func (s *session10) sendFlow(handle wire10.Optional, drain bool) {
	f := wire10.Flow{NextIncomingID: wire10.Some(s.nextIn), IncomingWindow: window10, NextOutgoingID: s.nextOut, OutgoingWindow: window10}
	if handle.Set {
		f.Handle, f.DeliveryCount, f.Credit, f.Drain = wire10.Some(0), wire10.Some(s.count), wire10.Some(s.credit()), drain
	}
	s.conn.send(s.id, &f)
}

// close ends the session from this side. It does not wait.
func (s *session10) close(why error) {
	if s.changed.wake(); s.err == nil {
		s.conn.send(s.id, &wire10.End{})
		s.conn.room.wake()
		s.err = why
		s.role.ended(why)
	}
}

// Close waits for the end of the session, which shows that the broker has all outcomes.
func (s *session10) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	s.close(errClosed)
	// Without an answer, messages may be delivered again, which is all that an error could say.
	_ = s.changed.wait(ctx, &c.mu, func() bool { return c.sessions[s.id] != s })
}
