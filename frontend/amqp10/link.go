package amqp10

import (
	"cmp"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/frontend"
)

// link is what both directions have in common. A refused link has neither in nor out.
type link struct {
	s      *session
	handle uint32
	status frontend.LinkStatus // without the counters; read-only once the link is listed
	in     *inbound
	out    *outbound

	failure error    // why a task will close the link, or nil; guarded by the outbox
	closed  bool     // the server has detached it; the owner sets it with the outbox locked
	cleanup []func() // run by the owner when the link or its session ends
	charged int      // bytes; even a closed link takes them until the client detaches it
}

var sendModes = [...]string{wire10.SendUnsettled: "unsettled", wire10.SendSettled: "settled", wire10.SendMixed: "mixed"}

func (s *session) attach(f *wire10.Frame) error {
	var a wire10.Attach
	switch err := a.Decode(f.Fields); {
	case err != nil:
		return malformed(err)
	case a.Handle > s.conn.handleMax:
		return failure(limitExceeded, "handle %d is above handle-max %d", a.Handle, s.conn.handleMax)
	case len(a.Name) > maxName || !utf8.ValidString(a.Name):
		return failure(invalidField, "the name of a link must be text of at most %d bytes", maxName)
	case s.links[a.Handle] != nil || s.sendsOn(a.Handle):
		return failure(handleInUse, "handle %d is in use", a.Handle)
	}
	l := &link{s: s, handle: a.Handle,
		status: frontend.LinkStatus{Handle: a.Handle, Name: a.Name, Outgoing: a.Receiver, SendMode: sendModes[a.SendMode]}}
	reply := wire10.Attach{Name: a.Name, Handle: a.Handle, Receiver: !a.Receiver, SendMode: a.SendMode, Source: a.Source, Target: a.Target}
	open := l.openInbound
	if a.Receiver {
		open = l.openOutbound
	}
	err := s.conn.Cluster.CheckShare("link")
	if err == nil {
		err = s.conn.Retry(func() error { return open(&a, &reply) })
	}
	l.charge(cost.Link + len(a.Name) + cost.TextCopies*len(l.status.Address))
	if err != nil { // a refusal is an attach without termini, and a detach (section 2.6.3)
		reply.Source, reply.Target = nil, nil
		defer l.close(err, true)
	} else if l.status.Address == managementAddress {
		reply.Properties = a.Properties // confirms "paired"
	}
	s.conn.Out.Lock()
	defer s.conn.Out.UnlockAndWrite()
	s.links[l.handle] = l
	if s.conn.sendLocked(s.id, &reply); l.in != nil {
		l.in.grant()
	}
	return nil
}

// charge adds to what the link counts for in the share of its vhost.
func (l *link) charge(bytes int) {
	l.charged += bytes
	l.s.conn.Cluster.Charge(bytes)
}

// sendsOn reports whether frames of an earlier link with this handle still wait for the window.
func (s *session) sendsOn(handle uint32) bool {
	s.conn.Out.Lock()
	defer s.conn.Out.UnlockAndWrite()
	return slices.ContainsFunc(s.window.backlog, func(f waitingFrame) bool { return f.of.handle == handle })
}

func (s *session) detach(f *wire10.Frame) error {
	var d wire10.Detach
	if err := d.Decode(f.Fields); err != nil {
		return malformed(err)
	}
	l := s.links[d.Handle]
	if l == nil { // some clients answer a detach that has crossed their own
		return nil
	}
	l.close(nil, d.Closed)
	s.conn.Out.Lock()
	defer s.conn.Out.UnlockAndWrite()
	delete(s.links, l.handle)
	l.charge(-l.charged)
	s.last = nil
	return nil
}

// failLocked has the link closed soon. Any goroutine may call it, with the outbox locked.
func (l *link) failLocked(err error) {
	if l.failure == nil {
		l.failure = err
		l.s.later(func() { l.close(err, true) })
	}
}

func (l *link) fail(err error) {
	l.s.conn.Out.Lock()
	defer l.s.conn.Out.UnlockAndWrite()
	l.failLocked(err)
}

// close releases the link and sends its detach, with err unless that is nil. It waits for the queue.
func (l *link) close(err error, closing bool) {
	s, out := l.s, l.s.conn.Out
	if l.closed {
		return
	}
	s.flush(false)
	out.Lock()
	l.closed, err = true, cmp.Or(err, l.failure) // the client's detach may have overtaken the task
	out.UnlockAndWrite()
	if err != nil {
		s.warn("link detached", err, "link", l.status.Name)
	}
	if l.in != nil {
		l.in.stop()
	} else if l.out != nil && l.out.consumes {
		s.ch.Deliveries.Withdraw(l.status.Name, l.out)
	}
	l.cleanUp()

	out.Lock()
	defer out.UnlockAndWrite()
	if d := (&wire10.Detach{Handle: l.handle, Closed: closing, Error: translate(err)}); l.out != nil {
		l.out.farewell = d
		l.out.answer()
	} else {
		s.conn.sendLocked(s.id, d)
	}
}

func (l *link) cleanUp() {
	for _, f := range slices.Backward(l.cleanup) {
		f()
	}
	l.cleanup = nil
}

// temporaryQueue declares an exclusive queue that ends with the link.
func (l *link) temporaryQueue() (string, error) {
	c := l.s.conn
	info, err := c.DeclareQueue(cluster.QueueSpec{Exclusive: true})
	if err != nil {
		return "", err
	}
	l.cleanup = append(l.cleanup, func() {
		if c.Interrupted() {
			return // the connection deletes all its queues at once
		}
		if _, err := c.Cluster.DeleteQueue(info.Name, false, false); err != nil {
			l.s.warn("temporary queue stays until its connection ends", err, "queue", info.Name)
		}
	})
	return info.Name, nil
}

// resolve returns what a terminus names. It makes the queue of a dynamic terminus, or of an address
// that declares, and changes t to what the server provides.
func (l *link) resolve(t *wire10.Terminus) (a address, err error) {
	c := l.s.conn
	if t.Dynamic {
		name, err := l.temporaryQueue()
		if err != nil {
			return a, err
		}
		t.Address, t.Durable, t.ExpiryPolicy, t.Timeout, t.NodeProperties = convert.QueueAddress(name), 0, "link-detach", 0, wire10.Value{}
	}
	if err := a.parseDestination([]byte(t.Address), t.Capabilities.Has("topic")); err != nil {
		return a, err
	}
	if l.status.Address = t.Address; a.queue {
		l.status.Queue = string(a.key)
	}
	if a.declares {
		if _, err = c.Cluster.FindQueue(l.status.Queue); err != nil {
			_, err = c.DeclareQueue(cluster.QueueSpec{Name: l.status.Queue, Durable: t.Durable > 0})
		}
	}
	return a, err
}

func (l *link) errDeleted() error {
	return failure(resourceDeleted, "queue '%s' in vhost '%s' is deleted", l.status.Queue, l.s.conn.VHost)
}

// ContainerID implements frontend.SessionClient.
func (c *conn) ContainerID() string { return c.container }

// Sessions implements frontend.SessionClient.
func (c *conn) Sessions() (list []frontend.SessionStatus) {
	c.Out.Lock()
	all := slices.Collect(maps.Values(c.sessions))
	c.Out.UnlockAndWrite()
	for _, s := range all {
		if st, open := s.describe(); open {
			slices.SortFunc(st.Links, func(a, b frontend.LinkStatus) int { return cmp.Compare(a.Handle, b.Handle) })
			st.Unsettled = s.ch.Deliveries.Unsettled()
			list = append(list, st)
		}
	}
	slices.SortFunc(list, func(a, b frontend.SessionStatus) int { return cmp.Compare(a.Channel, b.Channel) })
	return list
}

func (s *session) describe() (st frontend.SessionStatus, open bool) {
	s.conn.Out.Lock()
	defer s.conn.Out.UnlockAndWrite()
	w := &s.window
	st = frontend.SessionStatus{Channel: s.id, HandleMax: s.conn.handleMax, NextIncomingID: w.incoming, NextOutgoingID: w.outgoing,
		RemoteIncomingWindow: w.room, RemoteOutgoingWindow: w.remoteOutgoing}
	if !s.held {
		st.IncomingWindow = remaining(incomingWindow, w.granted, w.incoming)
	}
	for _, l := range s.links {
		ls := l.status
		switch in := l.in; {
		case l.closed, in == nil && l.out == nil:
			continue
		case in != nil:
			ls.DeliveryCount, ls.Credit = in.shownCount, remaining(in.credit, in.granted, in.shownCount)
			ls.Unconfirmed = max(in.shownSeq, in.answered) - in.answered
		default:
			ls.DeliveryCount, ls.Credit = l.out.count, l.out.credit
		}
		st.Links = append(st.Links, ls)
	}
	return st, !s.ended
}
