package frontend

// Turns keeps a consumer from starving at a buffer that it shares with others, such as an outbox or
// the window of a session. When the buffer has room again, all their queues race for it, and one
// that is on another node always comes too late. So each time, the consumer that has waited longest
// may make one delivery beyond the buffer's bound. Nobody waits for it meanwhile.
//
// The buffer's lock guards a Turns and its Tickets. The zero values are ready.
type Turns struct {
	issued    uint64
	overdrawn bool // since the last Reopen
}

// Ticket is one consumer's place in Turns.
type Ticket struct {
	number  uint64 // from its first refusal until it is admitted; otherwise 0
	refused bool   // since the last Reopen
	due     bool   // it may exceed the bound
}

// Admit reports whether the owner of k may deliver. hasRoom is whether the buffer has room.
func (t *Turns) Admit(k *Ticket, hasRoom bool) bool {
	if hasRoom || (k.due && !t.overdrawn) {
		t.overdrawn = t.overdrawn || !hasRoom
		k.number, k.due = 0, false
		return true
	}
	if k.number == 0 {
		t.issued++
		k.number = t.issued
	}
	k.refused = true
	return false
}

// Reopen is called when the buffer has room again, before the refused consumers are woken. tickets
// must include theirs.
func (t *Turns) Reopen(tickets []*Ticket) {
	t.overdrawn = false
	var oldest *Ticket
	for _, k := range tickets {
		waits := k.refused && k.number != 0
		k.refused = false
		if waits && (oldest == nil || k.number < oldest.number) {
			oldest = k
		}
	}
	if oldest != nil {
		oldest.due = true
	}
}

// outboxLine holds the consumers that wait for room in their connection's outbox, whose lock guards
// it. Only connections whose outbox has been full have one.
type outboxLine struct {
	conn    *Conn
	turns   Turns
	waiting []*Consumer // if there are any, the outbox will call Wake
}

// admitToOutbox reports whether the outbox takes a delivery for c. Otherwise c is woken later.
func (c *Consumer) admitToOutbox() bool {
	conn := c.del.c
	conn.Out.Lock()
	defer conn.Out.UnlockForFlush()
	if conn.Out.Stopped() {
		return false
	}
	full := conn.Out.Full()
	if conn.outboxLine == nil {
		if !full {
			return true
		}
		conn.outboxLine = &outboxLine{conn: conn}
	}
	l, listed := conn.outboxLine, c.ticket.refused
	if l.turns.Admit(&c.ticket, !full) {
		return true
	}
	if len(l.waiting) == 0 {
		conn.Out.Await(l)
	}
	if !listed {
		l.waiting = append(l.waiting, c)
	}
	return false
}

// Wake implements transport.Waker.
func (l *outboxLine) Wake() {
	l.conn.Out.Lock()
	wake := l.waiting
	l.waiting = nil
	tickets := make([]*Ticket, 0, 8)
	for _, c := range wake {
		tickets = append(tickets, &c.ticket)
	}
	l.turns.Reopen(tickets)
	l.conn.Out.UnlockForFlush()
	wakeAll(wake)
}
