package handle

import (
	"bytes"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// senderSequence holds this node's unanswered publications to a queue. Queue.mu guards it.
type senderSequence struct {
	last     uint64         // number of the last message
	waited   uint64         // the messages up to this number have been without a leader
	open     []*publication // open[off:] is sorted by number; its first is unanswered
	off      int
	inFlight int           // publications sent to a leader and not answered
	pause    time.Duration // current delay before resending; see sendSoon
	timer    *time.Timer   // runs refuseLate; nil while stopped
}

// publication is a copy of a client's publication, kept until it is answered.
type publication struct {
	q        *Queue
	client   *queue.Publication
	first    uint64 // number of its first message
	block    block.Block
	buffer   *block.Buffer // a reference to the buffer of block.Tail, or nil
	size     int
	since    time.Time
	answered bool
	// sent is the attempt in flight, or nil.
	sent *attempt
	// engineID identifies the last engine that may have accepted the publication.
	engineID engineID
	// holds is the attempt that decides when the publisher gets its flow-control budget back. If it
	// is nil, the answer returns all of it. given is the number of bytes returned so far.
	holds *attempt
	given int
	// weight is its memory if it has waited for a silent node, else 0. advance is what the publisher
	// gets back before the answer then, or is charged if negative.
	weight, advance int
	passed          bool // its sender keeps the messages; see Queue.pass
}

// attempt is one transmission of a publication to a leader.
type attempt struct {
	of     *publication
	batch  queue.Batch
	pub    queue.Publication
	origin queue.Origin // pub.Origin points here
	back   int          // bytes of budget released by the leader; guarded by Queue.mu
	// before is the value of publication.engineID before this attempt.
	before engineID
}

// Publish implements queue.Handle.
func (q *Queue) Publish(p *queue.Publication) {
	if e := q.enter(); e != nil {
		if q.direct.Load() {
			q.dateAfterResent(p)
			e.Publish(p)
			q.leave()
			return
		}
		q.leave()
	}
	defer q.forward() // runs after order is released
	q.order.Lock()
	defer q.order.Unlock()
	q.publish(p)
}

// dateAfterResent keeps a client's messages from falling due before those that were resent while it
// was being read.
func (q *Queue) dateAfterResent(p *queue.Publication) {
	if p.Flow != nil && p.Block.Predates(q.redated.Load()) {
		p.Block.Arrive(q.opts.Clock.Now())
	}
}

// forward passes the dead letters that pass has set aside to Options.ForwardDeadLetters.
func (q *Queue) forward() {
	q.mu.Lock()
	list := q.deadLetters
	q.deadLetters = nil
	q.mu.Unlock()
	for _, p := range list {
		q.opts.ForwardDeadLetters(q, p)
	}
}

// publish is the slow path of Publish. order is held.
func (q *Queue) publish(p *queue.Publication) {
	if p.Origin != nil || p.SenderRetains || len(p.Source) > 0 {
		q.pass(p)
		return
	}
	n := p.Block.Count
	if n == 0 {
		(&publication{q: q, client: p}).answer(nil)
		return
	}
	q.dateAfterResent(p)
	q.mu.Lock()
	if q.phase == phaseYielded {
		q.late = append(q.late, queue.Arrival{Publication: p})
		q.mu.Unlock()
		return
	}
	if q.phase.ended() || q.phase == phaseAbandoned || q.overflows() || p.Chain.Broken() {
		why := q.phase.err()
		p.Chain.Break()
		q.mu.Unlock()
		(&publication{q: q, client: p, size: p.Block.Size()}).finish(why)
		return
	}
	own := &publication{q: q, client: p, block: p.Block, size: p.Block.Size(), since: time.Now()}
	own.block.Records = copyRecords(p.Block.Records)
	if q.stream {
		own.buffer = p.Buffer
	}
	s := &q.senderSequence
	own.first = s.last + 1
	s.last += uint64(n)
	s.open = append(s.open, own)
	h := q.usableLeader()
	var a *attempt
	if h != nil {
		a = own.attempt(p.Block, s.missing(len(s.open)-1))
		a.pub.Inline = p.Inline && !p.More && isRemote(h)
	} else {
		if q.leader == nil {
			s.noteWait()
		}
		q.activate()
		q.watch()
		if q.phase == phaseAwaiting {
			own.hold()
			defer own.settleBudget()
		}
	}
	q.mu.Unlock()
	if h != nil {
		h.Publish(&a.pub)
	}
}

// isRemote reports whether h is a classic queue on another node. Unlike an engine, it only writes
// to a socket when it runs inline.
func isRemote(h Leader) bool {
	_, ok := h.(Greeter)
	return ok
}

// pass sends the leader a publication without numbering or copying it. The sender keeps its
// messages until they are answered.
func (q *Queue) pass(p *queue.Publication) {
	q.mu.Lock()
	if q.phase == phaseYielded {
		q.late = append(q.late, queue.Arrival{Publication: p})
		q.mu.Unlock()
		return
	}
	h, ended := q.usableLeader(), q.phase.err()
	if q.phase == phaseDormant {
		h = q.leader
	}
	_, local := h.(*queue.Queue)
	if local {
		q.localCalls.Add(1) // as in enter
		defer q.leave()
	}
	forward := ended == nil && !local && p.SenderRetains && p.Origin == nil && !p.Again && q.opts.ForwardDeadLetters != nil
	if forward {
		q.deadLetters = append(q.deadLetters, p)
	}
	q.mu.Unlock()
	switch {
	case forward:
	case h != nil:
		h.Publish(p)
	default:
		(&publication{q: q, client: p, size: p.Block.Size(), passed: true}).finish(ended)
	}
}

// noteWait records that the unanswered publications have no leader. Queue.mu is held.
func (s *senderSequence) noteWait() { s.waited = s.last }

// missing returns how many numbers directly before open[i] the leader must not wait for. They were
// refused or already answered, possibly by the previous leader, since answers arrive out of order.
// Queue.mu is held.
func (s *senderSequence) missing(i int) (n uint64) {
	for i--; i >= s.off && s.open[i].answered; i-- {
		n += uint64(s.open[i].block.Count)
	}
	return n
}

// attempt prepares a transmission of p. The leader takes ownership of b's records. Queue.mu is
// held.
func (p *publication) attempt(b block.Block, missing uint64) *attempt {
	a := &attempt{of: p, batch: queue.Batch{Last: uint64(b.Count - 1)}, before: p.engineID}
	a.batch.Complete = a.complete
	a.batch.Add()
	o := &p.q.senderSequence
	a.origin = queue.Origin{Publisher: true, Queue: p.q.opts.Node, Run: p.q.run, First: p.first, Open: o.open[o.off].first, Missing: missing}
	p.buffer.Hold()
	a.pub = queue.Publication{Block: b, Buffer: p.buffer, Batch: &a.batch, Origin: &a.origin, Unawaited: p.client.Unawaited}
	if p.client.Flow != nil {
		a.pub.Flow = a
	}
	if p.sent == nil {
		o.inFlight++
	}
	p.sent, p.holds, p.engineID = a, a, p.q.engineID
	return a
}

// arrived records that p is no longer in flight. Queue.mu is held.
func (s *senderSequence) arrived(p *publication) {
	if p.sent != nil {
		p.sent = nil
		s.inFlight--
	}
}

// lost removes and returns the unanswered publications that were sent under another engine ID. It
// is unknown whether that engine accepted them. Queue.mu is held.
func (s *senderSequence) lost(current engineID) (list []*publication) {
	if !current.classic() {
		return nil
	}
	for _, p := range s.open[s.off:] {
		if !p.answered && p.engineID.classic() && p.engineID != current {
			p.answered, p.holds = true, nil
			s.arrived(p)
			list = append(list, p)
		}
	}
	s.trim()
	return list
}

// Behind implements queue.Flow.
func (a *attempt) Behind(behind bool) { a.of.client.Flow.Behind(behind) }

// Done implements queue.Flow.
func (a *attempt) Done(bytes int) {
	q := a.of.q
	q.mu.Lock()
	a.back += bytes
	n := a.of.due()
	q.mu.Unlock()
	if n != 0 {
		a.of.client.Flow.Done(n)
	}
}

// due returns how many bytes of budget to return to the publisher now. That is what the leader has
// released, but nothing before the answer, because the copy is kept until then. It is negative when
// the leader throttles the publisher. Queue.mu is held.
func (p *publication) due() int {
	if p.client.Flow == nil {
		return 0
	}
	to := p.size
	if p.holds != nil {
		to = p.holds.back
	}
	if p.advance > 0 {
		to = p.advance
	} else if !p.answered {
		to = min(to, p.advance)
	}
	n := to - p.given
	p.given = to
	return n
}

// complete handles the leader's answer to an attempt. A commit by any leader is final. A lost
// attempt is resent.
func (a *attempt) complete(b *queue.Batch) {
	p, q := a.of, a.of.q
	q.mu.Lock()
	final := p.engineID.classic() && b.Unstored() && !b.Lost() // a classic queue failed to store it
	if (b.Lost() || b.Unstored()) && !final {
		if p.sent == a && !p.answered {
			q.senderSequence.arrived(p)
			if !b.Unstored() {
				p.engineID = a.before // only an earlier attempt can have been accepted
			}
			q.sendSoon()
			q.change.Wake()
		}
		q.mu.Unlock()
		return
	}
	if p.answered {
		q.mu.Unlock()
		return
	}
	p.answered, p.holds = true, a
	q.senderSequence.pause = 0
	q.senderSequence.arrived(p)
	q.senderSequence.trim()
	q.updateDirect()
	q.change.Wake()
	q.mu.Unlock()
	if final {
		p.nack()
		return
	}
	if b.Inline() && p.client.Batch != nil {
		p.client.Batch.SetInline()
	}
	p.answer(b.Refused())
}

// trim drops the answered publications at the front. Queue.mu is held.
func (s *senderSequence) trim() {
	for s.off < len(s.open) && s.open[s.off].answered {
		s.open[s.off] = nil
		s.off++
	}
	switch {
	case s.off == len(s.open):
		s.open, s.off = s.open[:0], 0
		if cap(s.open) > keptPublications {
			s.open = nil
		}
	case s.off > 64 && s.off > len(s.open)/2:
		n := copy(s.open, s.open[s.off:])
		clear(s.open[n:])
		s.open, s.off = s.open[:n], 0
	}
}

// keptPublications bounds the capacity that an empty list keeps.
const keptPublications = 1024

// answer confirms the messages to the publisher, except those at the indexes in refused. It is
// called once.
func (p *publication) answer(refused []uint64) {
	c := p.client
	if c.Batch != nil {
		if len(refused) > 0 {
			c.Refuse(refused...)
		}
		c.Batch.Done()
	}
	if c.Flow != nil {
		p.q.mu.Lock()
		p.answered = true
		n := p.due()
		p.q.mu.Unlock()
		if n != 0 {
			c.Flow.Done(n)
		}
	}
	p.release()
	block.PutArena(p.block.Records)
	p.buffer.Done()
	p.block.Records, p.block.Tail = nil, nil
}

// refuse gives up p, which no leader has answered.
func (p *publication) refuse() {
	if tell := p.q.opts.OnRefused; tell != nil && !p.passed {
		tell(p.q.id, p.client.Block.Count)
	}
	p.nack()
}

// nack answers that no message of p was accepted.
func (p *publication) nack() {
	c := p.client
	if c.Batch == nil {
		p.answer(nil)
		return
	}
	c.Batch.Lose()
	all := make([]uint64, c.Block.Count)
	for i := range all {
		all[i] = uint64(i)
	}
	p.answer(all)
}

// finish answers a publication that is not in the sender sequence. why is phase.err, which is nil
// if the queue merely has no leader.
func (p *publication) finish(why error) {
	if why == queue.ErrGone {
		p.answer(nil) // as if the messages had arrived just before the deletion
	} else {
		p.refuse()
	}
}

// takeAll empties the sequence and returns the unanswered publications. Queue.mu is held.
func (s *senderSequence) takeAll() (list []*publication) {
	for _, p := range s.open[s.off:] {
		if !p.answered {
			p.client.Chain.Break()
			p.answered, p.holds = true, nil
			list = append(list, p)
		}
		s.arrived(p)
	}
	s.open, s.off = nil, 0
	return list
}

// send resends the unanswered publications. It skips those in flight unless all is set, as it is
// for a new leader. The leader discards duplicates. order is held, and mu is not.
func (q *Queue) send(h Leader, all bool) {
	q.mu.Lock()
	var list []*attempt
	for i := q.senderSequence.off; i < len(q.senderSequence.open); i++ {
		p := q.senderSequence.open[i]
		if p.answered || p.sent != nil && !all {
			continue
		}
		b := p.block
		if p.weight > 0 { // there may be too many for an arena each
			b.Records = bytes.Clone(b.Records)
		} else {
			b.Records = copyRecords(b.Records)
		}
		q.redated.Store(q.opts.Clock.Now())
		b.Arrive(q.redated.Load())
		list = append(list, p.attempt(b, q.senderSequence.missing(i)))
	}
	q.mu.Unlock()
	for _, a := range list {
		h.Publish(&a.pub)
	}
}

// The delay before resending doubles from firstPause to lastPause until the leader answers.
const (
	firstPause = 2 * time.Millisecond
	lastPause  = 50 * time.Millisecond
)

// sendSoon schedules a resend of the lost attempts. mu is held.
func (q *Queue) sendSoon() {
	if q.phase != phaseOpen || q.resending {
		return
	}
	q.resending = true
	q.watch() // the leader may have stepped down unnoticed
	q.senderSequence.pause = min(max(2*q.senderSequence.pause, firstPause), lastPause)
	time.AfterFunc(q.senderSequence.pause, func() {
		q.order.Lock()
		defer q.order.Unlock()
		q.mu.Lock()
		q.resending = false
		h := q.usableLeader()
		q.mu.Unlock()
		if h != nil {
			q.send(h, false)
		}
	})
}

// watch starts the timer that fails publications and settlements after PublishTimeout. mu is held.
func (q *Queue) watch() {
	s := &q.senderSequence
	if s.timer != nil {
		return
	}
	var since time.Time
	waits := false
	if q.phase != phaseOpen { // otherwise the leader answers settlements
		since, waits = q.settled.oldest()
	}
	if s.off < len(s.open) && (!waits || s.open[s.off].since.Before(since)) {
		since, waits = s.open[s.off].since, true
	}
	if waits {
		s.timer = time.AfterFunc(q.nextCheck(since), q.refuseLate)
	}
}

// overdue returns the publications to give up, and breaks their chains: those that have waited for
// timeout, and all up to the last one of a broken chain. If one in between were resent, the leader
// could accept a delayed attempt of its successor. Queue.mu is held.
func (s *senderSequence) overdue(timeout time.Duration) []*publication {
	open, n := s.open[s.off:], 0
	for i, p := range open {
		if time.Since(p.since) < timeout && (p.answered || !p.client.Chain.Broken()) {
			continue
		}
		for ; n <= i; n++ {
			if !open[n].answered {
				open[n].client.Chain.Break()
			}
		}
	}
	return open[:n]
}

func (q *Queue) refuseLate() {
	q.mu.Lock()
	s := &q.senderSequence
	s.timer = nil
	if q.phase == phaseOpen && !q.resending {
		q.mu.Unlock()
		return
	}
	var late []*publication
	for _, p := range s.overdue(q.timeout()) {
		if !p.answered {
			p.answered, p.holds = true, nil
			s.arrived(p)
			late = append(late, p)
		}
	}
	s.trim()
	var unsettled []settlement
	if q.phase != phaseOpen {
		unsettled = q.settled.giveUp(q.timeout())
	}
	q.change.Wake()
	q.watch()
	q.mu.Unlock()
	for _, p := range late {
		p.refuse()
	}
	for i := range unsettled {
		unsettled[i].end(queue.ErrUnavailable)
	}
}

// copyRecords returns a copy in an arena, unless the publisher has taken a small block out of its own
// arena. It does that when memory is short.
func copyRecords(records []byte) []byte {
	if size := cap(records); size != block.SmallArena && size <= block.TargetLen/2 {
		return bytes.Clone(records)
	}
	return append(block.GetArena(len(records)), records...)
}
