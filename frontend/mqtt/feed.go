package mqtt

import (
	"bytes"
	"math"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// feedChannel is the number under which operators see the consumers of a connection.
	feedChannel = 2
	// maxLine is how many bytes may wait in a feed before its queues must.
	maxLine = 256 << 10
	// firstExactID is the lowest packet id for QoS 2 from a session's queue. The lower ones are for
	// QoS 1, and follow from the message's offset, so that every node repeats the same.
	firstExactID = 0x8000
)

// feed turns the deliveries of queues into PUBLISH packets, and acknowledgements into settlements.
// It serves persistent sessions and shared subscriptions, and implements frontend.Owner.
type feed struct {
	conn       *conn
	channel    *frontend.Channel
	persistent *persistentSession // nil in a clean session
	sources    map[string]*source // by queue name; the reader owns it

	settling tasks.Mutex // serializes the channel's settlements; taken before the outbox's lock

	// The outbox's lock guards the rest.
	running  bool      // from the CONNACK until close
	line     []*flight // not sent yet
	matched  int       // line[:matched] have their delivery
	bytes    int       // in line
	stalled  []*source // wait for bytes to fall
	turns    frontend.Turns
	flights  map[uint16]*flight
	lastID   uint16   // see freeID
	finished []uint64 // delivery tags to acknowledge
	unsent   []unsent
	tending  bool // a call of tend is due
	takings
}

// source is the consumer of one queue. It implements frontend.CreditSource.
type source struct {
	feed   *feed
	queue  string
	own    bool            // the session's main queue
	handle queue.Handle    // set by the first delivery; guarded like shared
	shared *subscription   // guarded by the outbox's lock
	ticket frontend.Ticket // for the line; guarded like shared
}

// flight is a message from its delivery by the queue until the client's last acknowledgement.
type flight struct {
	delivery
	from    *source
	offset  uint64
	tags    []uint64 // unsettled; more than one if the queue has delivered the message again
	record  []byte   // with tail and buffer, until it is sent
	tail    []byte
	buffer  *block.Buffer
	stage   stage
	counted bool // in the window

	redelivered bool     // by a shared queue
	original    []uint64 // of a copy; see takings
}

// unsent is a message that has expired in the line or is too large for the client. Its queue
// dead-letters it.
type unsent struct {
	tags    []uint64
	outcome queue.Outcome
}

type stage uint8

const (
	stageReady    stage = iota // in the line
	stageUnwanted              // in the line, but no subscription wants it
	stageUnsaved               // in the line until the store has its packet id
	stageUntaken               // in the line until the store has assigned it to a member
	stageSent                  // waits for PUBACK or PUBREC
	stageAbsent                // its packet id is from an earlier connection; waits for the queue
	stageReceived              // waits until its removal from the queue is durable
	stageReleased              // waits for PUBCOMP
)

func newFeed(c *conn) (f *feed, err error) {
	f = &feed{conn: c, sources: map[string]*source{}, flights: map[uint16]*flight{}}
	if f.channel, err = c.OpenChannel(feedChannel, f); err != nil {
		return nil, err
	}
	return f, nil
}

// consume starts a consumer with at most prefetch unsettled deliveries.
func (f *feed) consume(s *source, prefetch int) error {
	s.feed = f
	f.channel.Deliveries.SetPrefetch(uint16(min(prefetch, f.conn.window.size)), false, func() {})
	err := f.channel.Deliveries.Consume(s.queue, frontend.Subscription{Tag: s.queue, Exclusive: s.own, Silent: true, Unleased: true, CreditSource: s,
		Relay: s.shared == nil})
	if err == nil {
		f.sources[s.queue] = s
	}
	return err
}

// Reserve implements frontend.CreditSource.
func (s *source) Reserve(n int) int {
	f := s.feed
	f.conn.Out.Lock()
	defer f.conn.Out.UnlockForFlush()
	if f.running && f.turns.Admit(&s.ticket, f.bytes < maxLine) {
		return n
	}
	if !slices.Contains(f.stalled, s) {
		f.stalled = append(f.stalled, s)
	}
	return 0
}

// Unreserve implements frontend.CreditSource.
func (*source) Unreserve(int) {}

// Credit implements frontend.CreditSource. The prefetch limit paces a leader on another node.
func (*source) Credit() int { return math.MaxInt / 2 }

// Started implements frontend.Sender.
func (*feed) Started(*frontend.Consumer) {}

// Cancelled implements frontend.Sender.
func (f *feed) Cancelled(c *frontend.Consumer) {
	if c.Forbidden != nil {
		f.conn.End(c.Forbidden)
		return
	}
	f.conn.End(wiremqtt.Errorf(wiremqtt.AdministrativeAction, "queue '%s' is deleted or cannot be reached", c.Tag))
}

// Fail implements frontend.Owner.
func (f *feed) Fail(err error) { f.conn.End(err) }

// Waiting implements frontend.Owner.
func (f *feed) Waiting() {
	f.conn.pause()
	f.conn.Resume()
}

// Send implements frontend.Sender.
func (f *feed) Send(c *frontend.Consumer, firstTag uint64, p *queue.Piece) {
	if s := c.CreditSource.(*source); s.handle == nil {
		s.handle = c.Handle()
	}
	rest, flights, tags := p.Records, make([]flight, p.Count), make([]uint64, p.Count)
	for i := range uint64(p.Count) {
		n := min(block.RecordLen(rest), len(rest))
		m := &flights[i]
		tags[i] = firstTag + i
		*m = flight{from: c.CreditSource.(*source), offset: p.First + i, tags: tags[i : i+1 : i+1],
			record: rest[:n], tail: p.Tail, buffer: p.Buffer, delivery: delivery{dup: p.Redelivered}}
		if rest = rest[n:]; !m.from.own || f.persistent.arrived(m) {
			f.line, f.bytes = append(f.line, m), f.bytes+n+len(p.Tail)
		}
	}
	f.pump()
}

// Wake implements transport.Waker.
func (f *feed) Wake() {
	f.conn.Out.Lock()
	defer f.conn.Out.UnlockAndWrite()
	f.pump()
}

// start lets deliveries begin.
func (f *feed) start() {
	f.conn.Out.Lock()
	defer f.conn.Out.UnlockAndWrite()
	f.running = true
	f.pump()
}

// pump sends as much of the line as it can. The outbox is locked.
func (f *feed) pump() {
	if !f.running {
		return
	}
	if len(f.line) > 0 && f.conn.admit(f) {
		for f.matched < len(f.line) && f.match(f.line[f.matched]) {
			f.matched++
		}
		for f.matched > 0 && f.send(f.line[0]) {
			f.line[0] = nil
			f.line, f.matched = f.line[1:], f.matched-1
		}
	}
	if !f.tending && (len(f.finished)+len(f.unsent) > 0 || len(f.stalled) > 0 && f.bytes < maxLine) {
		f.tending = true
		go f.conn.Guard(f.tend) // a queue is calling, and must not be called back
	}
}

// read converts the message of m, as conn.message does.
func (f *feed) read(m *flight, r *block.Record, message *convert.MQTTMessage) bool {
	if _, err := block.Parse(m.record, m.tail, r); err != nil {
		f.conn.End(err)
		return false
	}
	f.conn.message(r, message)
	return true
}

// match decides how m goes to the client. It returns false if there is no packet id for it yet.
func (f *feed) match(m *flight) bool {
	var r block.Record
	var message convert.MQTTMessage
	if !f.read(m, &r, &message) {
		return false
	}
	var d delivery
	var wanted bool
	if s := m.from.shared; s != nil {
		d.add(s, &message)
		wanted = f.conn.covers(s, &r) || !f.conn.overreaches(s, &r)
	} else if d, wanted = f.persistent.match(&r, &message); !m.from.own {
		d.qos = 0
	}
	switch {
	case m.id != 0: // an earlier connection has begun the exchange
		d.id, d.qos, d.dup = m.id, 2, true
	case !wanted || d.qos == 0 && m.dup: // at most once
		m.stage = stageUnwanted
		return true
	case d.qos == 0:
	case !m.from.own && d.qos == 2 && len(m.record)+len(m.tail) <= maxTaken: // its copy is sent
		m.stage, m.redelivered = stageUntaken, m.dup
		return true
	case !m.from.own:
		d.id, d.qos = f.freeID(firstSharedID), 1
	case d.qos == 2:
		d.id = f.freeID(firstExactID)
	default:
		if d.id, d.dup = uint16(1+m.offset%(firstExactID-1)), m.dup; f.flights[d.id] != nil {
			return false
		}
	}
	if d.qos > 0 {
		if d.id == 0 {
			return false
		}
		f.flights[d.id] = m
	}
	if d.qos == 2 && m.id == 0 {
		m.stage = stageUnsaved
		f.persistent.due(taskSave)
	}
	d.identifiers = slices.Clone(d.identifiers)
	m.delivery = d
	return true
}

// freeID returns an unused packet id in the quarter of all that begins at first, or 0.
func (f *feed) freeID(first uint16) uint16 {
	const quarter = firstSharedID - firstExactID
	for range quarter {
		if f.lastID++; f.flights[first+f.lastID%quarter] == nil {
			return first + f.lastID%quarter
		}
	}
	return 0
}

// send sends or drops the head of the line. It returns false if that must wait.
func (f *feed) send(m *flight) bool {
	if m.stage == stageUntaken {
		f.take()
		return false
	}
	var r block.Record
	var message convert.MQTTMessage
	if m.stage == stageUnsaved || !f.read(m, &r, &message) || m.qos > 0 && !f.conn.window.reserve(f) {
		return false
	}
	m.counted = m.qos > 0
	if len(f.originals) > 0 && bytes.HasPrefix(r.Exchange, []byte(takenPrefix)) {
		m.original, f.originals = f.originals[:1], f.originals[1:]
	}
	switch sent := m.stage == stageReady && f.conn.send(&message, m.delivery, m.buffer); {
	case sent && m.qos > 0:
		m.stage = stageSent
	case m.qos == 2 && m.dup: // the client may still hold the packet id
		f.persistent.received(m)
	case !sent && m.stage == stageReady:
		u := unsent{m.tags, queue.Drop}
		if r.Deadline != 0 && f.conn.Clock().Left(r.Arrived, r.Deadline) < 0 {
			u.outcome = queue.Release
		} else if r.Flags.Deaths() == math.MaxInt { // its dead letters lead back here
			u.outcome = queue.Ack
		}
		f.unsent, m.tags = append(f.unsent, u), nil
		f.finish(m)
	default:
		f.finish(m)
	}
	f.bytes -= len(m.record) + len(m.tail)
	m.record, m.tail, m.buffer = nil, nil, nil
	return true
}

// settle removes the message of m from its queue, with the next tend.
func (f *feed) settle(m *flight) {
	f.finished = append(append(f.finished, m.tags...), m.original...)
	m.tags, m.original = nil, nil
}

// finish ends a flight.
func (f *feed) finish(m *flight) {
	f.settle(m)
	if m.counted {
		f.conn.window.unreserve(1)
	}
	delete(f.flights, m.id)
	if m.from.own {
		delete(f.persistent.byOffset, m.offset)
		f.persistent.outdated = f.persistent.outdated || m.qos == 2
	}
}

// acknowledged is session.acknowledged. It ignores packets for which nothing waits: clients repeat
// them after a reconnect.
func (f *feed) acknowledged(a wiremqtt.Ack) error {
	f.conn.Out.Lock()
	defer f.conn.Out.UnlockForFlush()
	m, receipt := f.flights[a.ID], a.Type == wiremqtt.TypePubrec && !a.Reason.Failed()
	switch {
	case m == nil:
		if receipt {
			f.conn.ack(wiremqtt.TypePubrel, a.ID, wiremqtt.PacketIDNotFound)
		}
	case receipt && m.qos == 2 && m.stage == stageSent:
		f.persistent.received(m)
	case receipt && m.stage == stageReleased:
		f.settle(m)
		f.conn.ack(wiremqtt.TypePubrel, a.ID, wiremqtt.Success)
	case m.stage == stageSent && a.Type == wiremqtt.TypePublish+wiremqtt.Type(m.qos), m.stage == stageReleased && a.Type == wiremqtt.TypePubcomp:
		f.finish(m)
	}
	return nil
}

// flush is session.flush.
func (f *feed) flush() {
	f.tend()
	f.Wake()
}

// tend passes settlements to the queues, and wakes those that wait. The outbox must not be locked.
func (f *feed) tend() {
	f.settling.Lock()
	defer f.settling.Unlock()
	f.conn.Out.Lock()
	var woken []*source
	if f.bytes < maxLine && len(f.stalled) > 0 {
		woken, f.stalled = f.stalled, nil
		tickets := make([]*frontend.Ticket, 0, 8)
		for _, s := range woken {
			tickets = append(tickets, &s.ticket)
		}
		f.turns.Reopen(tickets)
	}
	tags, unsent := f.finished, f.unsent
	f.finished, f.unsent, f.tending = nil, nil, false
	f.conn.Out.UnlockForFlush()
	d := f.channel.Deliveries
	for _, tag := range tags {
		d.SettleRange(tag, tag, queue.Ack, nil)
	}
	for _, u := range unsent {
		for _, tag := range u.tags {
			d.SettleRange(tag, tag, u.outcome, nil)
		}
	}
	d.Push()
	for _, s := range woken {
		d.Wake(s.queue)
	}
}

// stop ends deliveries to the client.
func (f *feed) stop() {
	f.conn.Out.Lock()
	f.running = false
	f.settleTaken()
	f.conn.Out.UnlockForFlush()
	f.tend()
}

// close returns what the client has not acknowledged to the queues. It follows stop.
func (f *feed) close() {
	f.settling.Lock()
	defer f.settling.Unlock()
	f.channel.Stop()
	f.channel.Close()
}
