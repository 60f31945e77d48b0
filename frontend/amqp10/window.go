package amqp10

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
)

const (
	// incomingWindow is how many transfers a client may send ahead. It bounds no memory, since the
	// reader stops when queues fall behind.
	incomingWindow = 1 << 17
	// transferOverhead is at least the length of a transfer frame without its payload.
	transferOverhead = 48
)

// window is the flow control of a session (section 2.5.6). Ids count transfer frames and wrap.
type window struct {
	incoming       uint32 // session.received at the last flush
	granted        uint32 // incoming when the client was last told
	remoteOutgoing uint32
	outgoing       uint32 // id of the next transfer
	room           uint32 // transfers that the client accepts; 0 while there is a backlog
	starved        bool   // a link has found too little room
	reopened       uint32 // room when starved links were last woken
	deliveries     uint64 // the last delivery tag
	turns          frontend.Turns
	// backlog holds the frames of messages for which the room did not suffice. While there are any,
	// a link reserves credit only by turns, and none does while those of all sessions exceed
	// conn.maxBuffered.
	backlog []waitingFrame
}

type waitingFrame struct {
	of    *outbound
	bytes []byte
}

// remaining returns what is left of a grant that the peer made at the count seen.
func remaining(grant, seen, count uint32) uint32 {
	return grant - min(grant, uint32(max(0, int32(count-seen))))
}

// sendFlow adds the session's state to f and sends it. The outbox is locked.
func (s *session) sendFlow(f wire10.Flow) {
	w := &s.window
	f.NextIncomingID, f.NextOutgoingID, f.OutgoingWindow = wire10.Some(w.incoming), w.outgoing, math.MaxInt32
	if w.granted = w.incoming; !s.held {
		f.IncomingWindow = incomingWindow
	}
	s.conn.Out.AppendOwed(func(b []byte) []byte { return f.Append(b, s.id) })
}

// renew grants credit and window again where the client has used half.
func (s *session) renew() {
	w := &s.window
	if w.incoming == s.received && len(s.touched) == 0 {
		return
	}
	s.conn.Out.Lock()
	defer s.conn.Out.UnlockAndWrite()
	w.incoming = s.received
	for _, in := range s.touched {
		in.renew()
	}
	if w.incoming-w.granted >= incomingWindow/2 && !s.held {
		s.sendFlow(wire10.Flow{})
	}
}

// hold closes the incoming window for an alarm, or opens it again.
func (s *session) hold(held bool) {
	if s.held == held {
		return
	}
	s.conn.Out.Lock()
	defer s.conn.Out.UnlockAndWrite()
	s.held, s.window.incoming = held, s.received
	s.sendFlow(wire10.Flow{})
	for _, l := range s.links {
		if l.in != nil {
			l.in.renew()
		}
	}
}

// updateWindow applies the session's part of a flow. The outbox is locked.
func (s *session) updateWindow(f *wire10.Flow) {
	w := &s.window
	w.incoming, w.remoteOutgoing = s.received, f.OutgoingWindow
	w.room = remaining(f.IncomingWindow, f.NextIncomingID.N, w.outgoing)
	for len(w.backlog) > 0 && w.take() {
		next := w.backlog[0]
		w.backlog[0], w.backlog = waitingFrame{}, w.backlog[1:]
		s.conn.Out.Append(func(b []byte) []byte { return append(b, next.bytes...) })
		s.conn.shrinkBacklog(len(next.bytes))
		next.of.waiting--
		next.of.answer()
	}
	if w.starved && w.room > 0 {
		s.reopenWindow()
	}
}

// reopenWindow wakes the links after some have found too little room. The outbox is locked.
func (s *session) reopenWindow() {
	w := &s.window
	w.starved, w.reopened = false, w.room
	tickets := make([]*frontend.Ticket, 0, 8)
	for _, l := range s.links {
		if l.out != nil {
			tickets = append(tickets, &l.out.ticket)
		}
	}
	w.turns.Reopen(tickets)
	s.wakeLinks()
}

func (s *session) wakeLinks() {
	for _, l := range s.links {
		if l.out != nil {
			l.out.markCredited()
		}
	}
}

func (s *session) dropBacklog() {
	s.conn.Out.Lock()
	defer s.conn.Out.UnlockAndWrite()
	for _, f := range s.window.backlog {
		s.conn.shrinkBacklog(len(f.bytes))
	}
	s.window.backlog = nil
}

// congested reports whether the backlogs stop all links. The outbox is locked, as for shrinkBacklog.
func (c *conn) congested() bool { return c.backlogged > c.maxBuffered() }

func (c *conn) shrinkBacklog(bytes int) {
	was := c.congested()
	if c.backlogged -= int64(bytes); was && !c.congested() {
		for _, s := range c.sessions {
			s.later(s.wakeLinks)
		}
	}
}

// take uses the room for one transfer, if there is any.
func (w *window) take() bool {
	if w.room == 0 {
		return false
	}
	w.room--
	w.outgoing++
	return true
}

// transmit sends a message, of which it may share the body, and uses one credit. buffer backs the
// body or is nil. The outbox is locked and not stopped.
func (o *outbound) transmit(tag uint64, head []byte, rest convert.Rest, buffer *block.Buffer) {
	s, out := o.s, o.s.conn.Out
	s.window.deliveries, o.count, o.credit = tag, o.count+1, o.credit-min(o.credit, 1)
	var name [4]byte
	binary.BigEndian.PutUint32(name[:], uint32(tag))
	t := wire10.Transfer{Handle: o.handle, DeliveryID: wire10.Some(uint32(tag - 1)), Tag: name[:], Settled: o.settled}

	size, most := len(head)+len(rest.Body)+len(rest.Foot), int(s.conn.FrameMax)-transferOverhead
	if limit := o.status.MaxMessageSize; limit > 0 && uint64(size) > limit {
		o.failLocked(failure(messageTooLarge, "message of %d bytes is larger than the link's max-message-size %d", size, limit))
		t.Aborted, size, head, rest = true, 0, nil, convert.Rest{} // delivery ids must have no gap
	}
	if size < min(most, transport.ShareBody) && s.window.take() {
		b := t.Append(out.Room(transferOverhead+size), s.id, size)
		out.Commit(append(append(append(b, head...), rest.Body...), rest.Foot...))
		return
	}
	for t.More = true; t.More; {
		n := min(size, most)
		size, t.More = size-n, size > n
		left := n
		cut := func(from *[]byte) (part []byte) {
			k := min(left, len(*from))
			part, *from, left = (*from)[:k:k], (*from)[k:], left-k
			return part
		}
		before, body, after := cut(&head), cut(&rest.Body), cut(&rest.Foot)
		if !s.window.take() {
			frame := slices.Concat(t.Append(nil, s.id, n), before, body, after)
			s.window.backlog = append(s.window.backlog, waitingFrame{o, frame})
			s.conn.backlogged += int64(len(frame))
			o.waiting++
			continue
		}
		out.Commit(append(t.Append(out.Room(transferOverhead+min(n, transport.ShareBody)), s.id, n), before...))
		if len(body) >= transport.ShareBody {
			buffer.Hold()
			out.Share(body, buffer)
			body = nil
		}
		out.Append(func(b []byte) []byte { return append(append(b, body...), after...) })
	}
}
