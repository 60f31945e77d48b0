package handle

import (
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// senderSequence is the publications of this node to a queue that are not answered. It is guarded by Queue.mu.
type senderSequence struct {
	last  uint64         // number of the last message
	open  []*publication // by number, from off on; the first one is not answered
	off   int
	onWay int           // of open, those that a leader was given and has not answered
	pause time.Duration // before something is sent again, see sendSoon
	timer *time.Timer   // looks for those that have waited too long; nil if none runs
}

// publication is one that is kept until it is answered.
type publication struct {
	q        *Queue
	client   *queue.Publication
	first    uint64 // number of its first message
	block    block.Block
	size     int
	since    time.Time
	answered bool
	refused  bool // it has waited too long: its numbers are not used
	// sent is how it was given to a leader that has not answered, nil if it was not.
	sent *attempt
	// engineID is that of the last leader that may have it, see queue.Queue.Lineage.
	engineID uint64
	// holds is how a leader has it, or has answered it, that says when the publisher gets its budget back; nil: at once. given is what that has.
	holds *attempt
	given int
}

// attempt is a publication as one leader gets it.
type attempt struct {
	of     *publication
	batch  queue.Batch
	pub    queue.Publication
	origin queue.Origin // of pub
	back   int          // what the leader has given back of the budget; guarded by Queue.mu
	// before is publication.lineage without this attempt.
	before uint64
}

// Publish implements queue.Handle.
func (q *Queue) Publish(p *queue.Publication) {
	if e := q.enter(); e != nil {
		if q.straight.Load() {
			e.Publish(p)
			q.leave()
			return
		}
		q.leave()
	}
	defer q.forward() // order is released by then
	q.order.Lock()
	defer q.order.Unlock()
	q.publish(p)
}

// forward sends dead letters away that have come to a queue which another node leads by now.
func (q *Queue) forward() {
	q.mu.Lock()
	list := q.letters
	q.letters = nil
	q.mu.Unlock()
	for _, p := range list {
		q.opts.ForwardDeadLetters(q, p)
	}
}

// publish is Publish for what does not go straight to the engine of this node. order is held.
func (q *Queue) publish(p *queue.Publication) {
	if p.Origin != nil || p.DeadLetters || len(p.Source) > 0 {
		q.pass(p)
		return
	}
	n := p.Block.Count
	if n == 0 {
		(&publication{q: q, client: p}).answer(nil)
		return
	}
	q.mu.Lock()
	if q.turning {
		q.late = append(q.late, queue.Arrival{Publication: p})
		q.mu.Unlock()
		return
	}
	if q.ended != nil || q.away {
		why := q.ended
		q.mu.Unlock()
		(&publication{q: q, client: p, size: p.Block.Size()}).finish(why)
		return
	}
	own := &publication{q: q, client: p, block: p.Block, size: p.Block.Size(), since: time.Now()}
	own.block.Records = append(block.GetArena(len(p.Block.Records)), p.Block.Records...)
	s := &q.senderSequence
	own.first = s.last + 1
	s.last += uint64(n)
	s.open = append(s.open, own)
	h := q.presentLocked()
	var a *attempt
	if h != nil {
		a = own.attempt(p.Block, s.missing(len(s.open)-1))
		a.pub.Inline = p.Inline && far(h)
	} else {
		q.proposeNoop()
		q.watch()
	}
	q.mu.Unlock()
	if h != nil {
		h.Publish(&a.pub)
	}
}

// far reports whether h is a link. Unlike an engine it does nothing but write what it is given, when the caller has time for that.
func far(h Leader) bool {
	_, ok := h.(Greeter)
	return ok
}

// pass gives the leader a publication whose sender keeps it until it is answered.
func (q *Queue) pass(p *queue.Publication) {
	q.mu.Lock()
	if q.turning {
		q.late = append(q.late, queue.Arrival{Publication: p})
		q.mu.Unlock()
		return
	}
	h, ended := q.presentLocked(), q.ended
	if q.dormant != nil {
		h = q.leader
	}
	_, here := h.(*queue.Queue)
	if here {
		q.users.Add(1) // the engine gets it before the queue moves away
		defer q.leave()
	}
	forward := ended == nil && !here && p.DeadLetters && p.Origin == nil && !p.Again && q.opts.ForwardDeadLetters != nil
	if forward {
		q.letters = append(q.letters, p)
	}
	q.mu.Unlock()
	switch {
	case forward:
	case h != nil:
		h.Publish(p)
	default:
		(&publication{q: q, client: p, size: p.Block.Size()}).finish(ended)
	}
}

// missing returns how many numbers right before the publication at index i the leader need not wait for: they are not used, or were answered, maybe
// by the leader before, for answers come out of order. mu is held.
func (s *senderSequence) missing(i int) (n uint64) {
	for i--; i >= s.off && s.open[i].answered; i-- {
		n += uint64(s.open[i].block.Count)
	}
	return n
}

// attempt makes p ready for a leader. records are its, and may be changed by it. mu is held.
func (p *publication) attempt(b block.Block, missing uint64) *attempt {
	a := &attempt{of: p, batch: queue.Batch{Last: uint64(b.Count - 1)}, before: p.engineID}
	a.batch.Complete = a.complete
	a.batch.Add()
	o := &p.q.senderSequence
	a.origin = queue.Origin{Publisher: true, Queue: p.q.opts.Node, Run: p.q.run, First: p.first, Open: o.open[o.off].first, Missing: missing}
	a.pub = queue.Publication{Block: b, Batch: &a.batch, Origin: &a.origin}
	if p.client.Flow != nil {
		a.pub.Flow = a
	}
	if p.sent == nil {
		o.onWay++
	}
	p.sent, p.holds, p.engineID = a, a, p.q.engineID
	return a
}

// arrived notes that a leader has answered p, or does not have it. mu is held.
func (s *senderSequence) arrived(p *publication) {
	if p.sent != nil {
		p.sent = nil
		s.onWay--
	}
}

// lost takes out what a leader of another lineage has got and not answered: whether that had taken it nobody knows any more. mu is held.
func (s *senderSequence) lost(engineID uint64) (list []*publication) {
	if engineID == 0 {
		return nil
	}
	for _, p := range s.open[s.off:] {
		if !p.answered && p.engineID != 0 && p.engineID != engineID {
			p.answered, p.refused, p.holds = true, true, nil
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

// due returns how much of its budget the publisher is to get now: what the leader does not hold against it, but nothing before the answer, since the bytes are
// kept until then. It is negative when the leader wants it to wait. mu is held.
func (p *publication) due() int {
	if p.client.Flow == nil {
		return 0
	}
	to := p.size
	if p.holds != nil {
		to = p.holds.back
	}
	if !p.answered {
		to = min(to, 0)
	}
	n := to - p.given
	p.given = to
	return n
}

// complete is the Complete of an attempt's batch. What any leader has committed is so for good. What could not be answered is sent again.
func (a *attempt) complete(b *queue.Batch) {
	p, q := a.of, a.of.q
	q.mu.Lock()
	final := p.engineID != 0 && b.Unstored() && !b.Lost() // the log of a classic queue refuses it
	if (b.Lost() || b.Unstored()) && !final {
		if p.sent == a && !p.answered {
			q.senderSequence.arrived(p)
			if !b.Unstored() {
				p.engineID = a.before // the leader does not have it, unless it has taken it at an earlier attempt
			}
			q.sendSoon()
			q.signal()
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
	q.straighten()
	q.signal()
	q.mu.Unlock()
	if final {
		p.refuse()
		return
	}
	p.answer(b.Refused())
}

// trim forgets what is answered, and the numbers that are not used before all that is not. mu is held.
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

// answer tells the publisher that the queue has its messages, but for those with the given indexes. It is called once.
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
	block.PutArena(p.block.Records)
	p.block.Records, p.block.Tail = nil, nil
}

// refuse tells the publisher that the queue did not get its messages.
func (p *publication) refuse() {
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

// finish answers a publication that is not in the stream; why is the reason of the queue's end, nil if it has no leader.
func (p *publication) finish(why error) {
	if why == queue.ErrGone {
		p.answer(nil)
	} else {
		p.refuse()
	}
}

// takeAll empties the stream and returns what is not answered. mu is held.
func (s *senderSequence) takeAll() (list []*publication) {
	for _, p := range s.open[s.off:] {
		if !p.answered {
			p.answered, p.holds = true, nil
			list = append(list, p)
		}
		s.arrived(p)
	}
	s.open, s.off = nil, 0
	return list
}

// send gives the leader everything that is not answered: all to a new one, else what it did not get. What it has got all the same it recognises. order is
// held, and mu is not.
func (q *Queue) send(h Leader, all bool) {
	q.mu.Lock()
	var list []*attempt
	for i := q.senderSequence.off; i < len(q.senderSequence.open); i++ {
		p := q.senderSequence.open[i]
		if p.answered || p.sent != nil && !all {
			continue
		}
		b := p.block
		b.Records = append(block.GetArena(len(b.Records)), b.Records...)
		list = append(list, p.attempt(b, q.senderSequence.missing(i)))
	}
	q.mu.Unlock()
	for _, a := range list {
		h.Publish(&a.pub)
	}
}

// What a leader could not answer is sent to it again after a pause, which doubles until it answers.
const (
	firstPause = 2 * time.Millisecond
	lastPause  = 50 * time.Millisecond
)

// sendSoon has everything sent again if the present leader is still there in a moment. mu is held.
func (q *Queue) sendSoon() {
	if !q.open || q.resending {
		return
	}
	q.resending = true
	q.watch() // it may be none any more, without this node knowing
	q.senderSequence.pause = min(max(2*q.senderSequence.pause, firstPause), lastPause)
	time.AfterFunc(q.senderSequence.pause, func() {
		q.order.Lock()
		defer q.order.Unlock()
		q.mu.Lock()
		q.resending = false
		h := q.presentLocked()
		q.mu.Unlock()
		if h != nil {
			q.send(h, false)
		}
	})
}

// watch has publications refused, and settlements answered, that have waited too long for a leader. mu is held.
func (q *Queue) watch() {
	s := &q.senderSequence
	if s.timer != nil {
		return
	}
	var since time.Time
	waits := false
	if !q.open { // else the leader answers settlements
		since, waits = q.settled.oldest()
	}
	if s.off < len(s.open) && (!waits || s.open[s.off].since.Before(since)) {
		since, waits = s.open[s.off].since, true
	}
	if waits {
		s.timer = time.AfterFunc(time.Until(since.Add(q.opts.PublishTimeout)), q.refuseLate)
	}
}

func (q *Queue) refuseLate() {
	q.mu.Lock()
	s := &q.senderSequence
	s.timer = nil
	if q.open && !q.resending {
		q.mu.Unlock()
		return
	}
	var late []*publication
	for _, p := range s.open[s.off:] {
		if time.Since(p.since) < q.opts.PublishTimeout {
			break
		}
		if !p.answered {
			p.answered, p.refused, p.holds = true, true, nil
			s.arrived(p)
			late = append(late, p)
		}
	}
	s.trim()
	var unsettled []settlement
	if !q.open {
		unsettled = q.settled.giveUp(q.opts.PublishTimeout)
	}
	q.signal()
	q.watch()
	q.mu.Unlock()
	for _, p := range late {
		p.refuse()
	}
	for i := range unsettled {
		unsettled[i].end(queue.ErrUnavailable)
	}
}
