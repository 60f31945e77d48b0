package handle

import (
	"errors"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	"github.com/brokerd/brokerd/internal/tasks"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// transition attaches the clients of a handle to a new leader, or to the same leader over a new
// link. It is obsolete once Queue.turn differs from its turn.
type transition struct {
	q    *Queue
	to   Leader
	turn uint64
	// waiting are the consumers that are not attached yet.
	waiting []*consumer
	// claims are the deliveries to claim that belong to no consumer: those in Queue.loose, and
	// those whose settlement will be resent.
	claims  []queue.Range
	claimed bool
	// requeues are still to be repeated, see recount.
	requeues []*enginev1.Requeue
	// greeted is set once the leader is ready. engineID is valid from then on.
	greeted  bool
	engineID engineID
	// afterClassic is set if the previous leader ran a classic queue. Such a leader answers every
	// request, and its answers determine what must be resent.
	afterClassic bool
	// afterLoss is set if that leader was lost. It may have kept this node's deliveries, and takes the
	// claim as the sign that all are named. So the claim is sent even if it is empty.
	afterLoss bool
	// adopted are the consumers that the previous leader passes on itself; see legacyLeader. noAck
	// are the no-ack consumers, whose deliveries in flight have already left the queue.
	adopted, noAck []*attachment
	// lingering holds the channels returned by attachment.linger.
	lingering []<-chan struct{}
	// attached is called when the transition is complete or obsolete. It may be nil.
	attached func()
	// void is the part of claims that can no longer be settled. taken is the part of void that
	// other consumers now hold.
	void, taken []queue.Range
}

// Lead sets the queue's leader, which may be the same node over a new link. attached is called,
// from any goroutine, once h has received this node's consumers, settlements and unanswered
// publications, or once h is lost or replaced.
func (q *Queue) Lead(h Leader, attached func()) {
	t := q.begin(h, 0)
	if t == nil {
		attached()
		return
	}
	t.attached = attached
	go t.run()
}

// renew greets the leader again after the engine that this handle knew has ended. Usually Lead is
// about to name another leader, but the queue may also have moved away and back.
func (q *Queue) renew(turn uint64) {
	q.mu.Lock()
	h, greets := q.leader.(Greeter)
	due := greets && q.phase == phaseOpen && q.turn == turn && (len(q.consumers) == 0 || q.consumerEnded)
	q.mu.Unlock()
	if !due {
		return
	}
	if t := q.begin(h, turn); t != nil {
		go t.run()
	}
}

func (t *transition) run() {
	if t.attached != nil {
		defer t.attached()
	}
	each(t.adopted, func(a *attachment) { a.to.(legacyLeader).Withdraw(&a.Consumer) })
	each(t.noAck, func(a *attachment) {
		a.to.Cancel(&a.Consumer) // returns once the deliveries in flight have arrived
		close(a.arrived)
	})
	t.awaitLingering()
	t.q.abandonReplaced()
	for !t.attach() {
		time.Sleep(attachPause) // until the leader answers, or is lost or replaced
	}
}

// awaitLingering waits up to lingerTime for the deliveries in flight from the previous leader.
func (t *transition) awaitLingering() {
	if len(t.lingering) == 0 {
		return
	}
	limit := time.NewTimer(lingerTime)
	defer limit.Stop()
	for _, last := range t.lingering {
		if !tasks.Await(last, limit.C) {
			return
		}
	}
}

// abandonReplaced ends the replaced attachments at their leaders. Usually their engines have ended. But
// a node with old metadata may have reached the engine of a later change, and returns to it.
func (q *Queue) abandonReplaced() {
	q.abandoning.Lock()
	defer q.abandoning.Unlock()
	q.mu.Lock()
	list := q.replaced
	q.replaced = nil
	q.mu.Unlock()
	for _, a := range list {
		a.abandon()
	}
}

// Lose reports that h is unreachable or no longer leads the queue. A nil h means the current
// leader. Lose returns the value to pass to Abandon, or 0 if it had no effect.
func (q *Queue) Lose(h Leader) (turn uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.phase.followsLeaders() || (h != nil && q.leader != h) {
		return 0
	}
	q.lose()
	q.senderSequence.noteWait()
	q.watch()
	return q.turn
}

// lose leaves the queue without a leader. mu is held.
func (q *Queue) lose() {
	q.former = 0
	if q.phase == phaseOpen && q.engineID.classic() {
		q.former = q.turn
	}
	if q.phase.hasLeader() { // a leader that is awaited or abandoned stays so
		q.phase = phaseLeaderless
	}
	q.leader, q.postponed = nil, nil
	q.local.Store(nil)
	q.direct.Store(false)
	q.turn++
	q.consumerEnded = false
	q.change.Wake()
}

const (
	// attachPause is the time between attempts to attach to the same leader.
	attachPause = 50 * time.Millisecond
	// lingerTime bounds the wait for deliveries from the previous leader, which may hang.
	lingerTime = 2 * time.Second
	// maxConcurrent is how many consumers are attached at a time.
	maxConcurrent = 32
)

// begin makes h the leader if turn is current or 0. It returns the transition to run, or nil if
// there is nothing to attach. From here on, consumers accept from an earlier leader only the
// deliveries that a classic queue has in flight.
func (q *Queue) begin(h Leader, turn uint64) *transition {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.phase.followsLeaders() || (turn != 0 && q.turn != turn) {
		return nil
	}
	before := q.leader // nil if it was lost
	q.lose()
	q.phase, q.leader = phaseAttaching, h
	t := &transition{q: q, to: h, turn: q.turn, afterClassic: q.engineID.classic()}
	t.afterLoss = t.afterClassic && before == nil && isRemote(h)
	for _, c := range q.consumers {
		c.mu.Lock()
		switch a := c.current.Load(); {
		case a == nil:
		case a.Stream != nil:
			go a.to.Cancel(&a.Consumer) // nothing depends on the answer of a leader that may hang
		case c.client.NoAck:
			a.arrived = make(chan struct{})
			c.before = a.arrived
			t.noAck = append(t.noAck, a)
		case a.to != h && isLegacy(a.to) && isLegacy(h):
			t.adopted = append(t.adopted, a)
		case a.to != h && a.to == before && t.afterClassic && !isLegacy(a.to):
			if last := a.linger(); last != nil {
				t.lingering = append(t.lingering, last)
			}
			fallthrough
		default:
			q.replaced = append(q.replaced, a)
		}
		c.current.Store(nil) // after linger: Reserve takes no lock
		c.mu.Unlock()
	}
	if len(q.consumers) > 0 || q.loose.Len() > 0 || len(q.settled.list) > 0 || q.senderSequence.off < len(q.senderSequence.open) {
		q.watch()
		return t
	}
	if _, greets := h.(Greeter); greets {
		q.phase, q.postponed = phaseDormant, t // the first request activates it
		return nil
	}
	t.opened()
	q.change.Wake()
	return nil
}

// gather collects the consumers and deliveries to attach. The previous leader has sent its last
// answer.
func (t *transition) gather() {
	q := t.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.turn != t.turn {
		return
	}
	q.former = 0
	var held offsets.Set
	for client, c := range q.consumers {
		c.mu.Lock()
		c.former.Store(nil)
		if c.cancelled {
			addAll(&q.loose, c.held.Take())
			q.forget(client)
		} else {
			t.waiting = append(t.waiting, c)
			c.from = c.held.All()
			addAll(&held, c.from)
		}
		c.mu.Unlock()
	}
	var claims offsets.Set
	for _, r := range q.loose.All() {
		claims.Add(r)
		held.Add(r)
	}
	for _, s := range q.settled.renew(&held) {
		if s.repeated {
			t.requeues = append(t.requeues, s.requeues...)
		} else {
			addAll(&claims, s.ranges)
		}
	}
	t.claims = claims.All()
}

// opened lets requests through to the leader. Queue.mu is held.
func (t *transition) opened() {
	q := t.q
	q.phase, q.engineID = phaseOpen, t.engineID
	if e, local := t.to.(*queue.Queue); local {
		q.engineID = engineID(e.EngineID())
		q.local.Store(e)
	}
	if q.sequencer && !q.engineID.classic() { // replicated, and led by this node
		q.engineID = engineID(t.turn)
	}
	q.updateDirect()
}

// greet waits until the previous leader has answered and the new one is ready.
func (t *transition) greet() error {
	q := t.q
	for {
		q.mu.Lock()
		over := q.turn != t.turn || !t.afterClassic || q.senderSequence.inFlight+q.settled.inFlight == 0
		change := q.change.Next()
		q.mu.Unlock()
		if over {
			break
		}
		<-change
	}
	if g, ok := t.to.(Greeter); ok {
		id, err := g.Greet()
		if err != nil {
			return err
		}
		t.engineID = engineID(id)
	}
	t.greeted = true
	t.gather()
	return nil
}

func (t *transition) over() bool {
	t.q.mu.Lock()
	defer t.q.mu.Unlock()
	return t.q.turn != t.turn
}

// attach sends the leader the requeues, consumers, claims, settlements and publications, in that
// order. It returns false if it must be retried.
func (t *transition) attach() (over bool) {
	q := t.q
	if t.over() {
		return true
	}
	if !t.greeted && t.greet() != nil || t.recount() != nil {
		return false
	}
	t.attachConsumers()
	if len(t.waiting) > 0 {
		return false
	}
	if !t.claimed && (len(t.claims) > 0 || t.afterLoss) {
		var err error
		if t.void, t.taken, err = t.to.Claim(t.claims); err != nil {
			return false
		}
	}
	t.claimed = true
	q.order.Lock()
	defer q.order.Unlock()
	q.mu.Lock()
	if q.turn != t.turn {
		q.mu.Unlock()
		return true
	}
	q.loose.Remove(t.void)
	t.opened() // new publications wait until order is released
	list := q.settleAgain(t)
	lost := q.senderSequence.lost(q.engineID)
	q.mu.Unlock()
	for _, p := range lost {
		p.refuse()
	}
	for _, s := range list {
		t.to.Settle(s)
	}
	q.send(t.to, true)
	q.mu.Lock()
	q.change.Wake()
	q.mu.Unlock()
	return true
}

// each calls do for every element of list, maxConcurrent at a time, and waits for the calls.
func each[T any](list []T, do func(T)) {
	var wait sync.WaitGroup
	slots := make(chan struct{}, maxConcurrent)
	for _, one := range list {
		slots <- struct{}{}
		wait.Go(func() {
			defer func() { <-slots }()
			do(one)
		})
	}
	wait.Wait()
}

// attachConsumers attaches the waiting consumers with their unsettled deliveries. Those that get no
// answer stay in t.waiting.
func (t *transition) attachConsumers() {
	var mu sync.Mutex
	var left []*consumer
	each(t.waiting, func(c *consumer) {
		if !c.attach(t) {
			mu.Lock()
			left = append(left, c)
			mu.Unlock()
		}
	})
	t.waiting = left
}

// attach attaches c to the leader of t. It returns false if the leader does not answer.
func (c *consumer) attach(t *transition) bool {
	c.awaitArrived()
	a := c.attachment(t.to)
	a.Returning = true
	c.q.mu.Lock()
	c.mu.Lock()
	// A cancelled no-ack consumer holds no deliveries, so it need not be attached.
	over := c.q.turn != t.turn || c.cancelled && c.client.NoAck
	attaching := make(chan struct{})
	if !over {
		a.Held, a.Served = c.from, c.served || c.client.Activity() == queue.SingleActive
		a.makeCurrent()
		c.attaching, c.early = attaching, offsets.Set{}
	}
	c.mu.Unlock()
	c.q.mu.Unlock()
	if over {
		return true
	}
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.attaching == attaching {
			c.attaching = nil
		}
		close(attaching)
	}()
	err := t.to.Consume(&a.Consumer)
	if err != nil {
		a.end()
	}
	switch {
	case err == nil:
		c.mu.Lock()
		if a.isCurrent() { // otherwise the next leader may restore what this one could not
			c.void = without(a.Void, &c.early) // a void message may have been redelivered to c
			c.held.Remove(c.void)
			a.represent() // only now is it known whether c is active
		}
		cancelled := c.cancelled
		c.mu.Unlock()
		if cancelled { // during Consume
			t.to.Cancel(&a.Consumer)
		}
		a.endIfReplaced()
	case isRefusal(err):
		a.fail(err)
	case errors.Is(err, queue.ErrExclusiveUse): // another consumer came first
		c.mu.Lock()
		tell := a.isCurrent() && !c.cancelled
		if a.isCurrent() {
			c.cancelled, c.void = true, c.from
			c.held.Remove(c.from)
		}
		c.mu.Unlock()
		if tell {
			c.client.Receiver.Cancelled(c.client)
		}
	default:
		return false
	}
	return true
}
