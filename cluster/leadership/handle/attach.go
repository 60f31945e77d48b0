package handle

import (
	"errors"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
)

// transition is the way to a new leader, or over a new link to the same one.
type transition struct {
	q    *Queue
	to   Leader
	turn uint64
	// waiting are the consumers that are not attached yet.
	waiting []*consumer
	// claims are deliveries that belong to none of them: loose ones, and those that were settled before, which is told again.
	claims  []queue.Range
	claimed bool
	// greeted says that the leader is ready, which has this lineage.
	greeted  bool
	engineID uint64
	// answers says that the leader before is classic: it answers everything, and until then nobody knows what is to be sent again.
	answers bool
	// adopted are consumers that the leader before has this one adopt, see Bequeather; behind are those that need no acknowledgement: what that has given
	// them has left the queue.
	adopted, behind []*attachment
	// lingering are closed when other consumers have all that a classic leader before has sent them.
	lingering []<-chan struct{}
	// attached is called when the leader has everything.
	attached func()
	// void is what of claims cannot be settled any more, taken what of that others have.
	void, taken []queue.Range
}

// Lead gives the queue its leader, or the same one again after the link to it was lost. attached is called, from any goroutine, when that has
// everything that clients of this node have of the queue, or another one has taken its place.
func (q *Queue) Lead(h Leader, attached func()) {
	t := q.begin(h, 0)
	if t == nil {
		attached()
		return
	}
	t.attached = attached
	go t.run()
}

// renew greets a leader again that does not have the engine any more which this node knows. Mostly there is another leader, of which this node hears in a
// moment. But the queue may have been elsewhere, and be back.
func (q *Queue) renew(turn uint64) {
	q.mu.Lock()
	h, greets := q.leader.(Greeter)
	due := greets && q.open && q.turn == turn && (len(q.consumers) == 0 || q.cut)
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
	each(t.behind, func(a *attachment) {
		a.to.Cancel(&a.Consumer) // which returns when everything is here
		close(a.arrived)
	})
	t.awaitLingering()
	for !t.attach() {
		time.Sleep(attachPause) // until it answers, or Lead or Lose say otherwise
	}
}

// awaitLingering waits for the deliveries that are on their way from the leader before.
func (t *transition) awaitLingering() {
	if len(t.lingering) == 0 {
		return
	}
	limit := time.NewTimer(lingerTime)
	defer limit.Stop()
	for _, last := range t.lingering {
		select {
		case <-last:
		case <-limit.C:
			return
		}
	}
}

// Lose says that h, or whoever leads the queue if that is nil, cannot be reached, or does not lead it any more. It returns what Abandon needs.
func (q *Queue) Lose(h Leader) (turn uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if h != nil && q.leader != h || q.ended != nil || q.turning {
		return 0
	}
	q.lose()
	q.watch()
	return q.turn
}

// lose leaves the queue without a leader. mu is held.
func (q *Queue) lose() {
	if q.former = 0; q.open && q.engineID != 0 {
		q.former = q.turn
	}
	q.leader, q.open, q.dormant = nil, false, nil
	q.here.Store(nil)
	q.straight.Store(false)
	q.turn++
	q.cut = false
	q.signal()
}

const (
	// attachPause is the time between attempts to attach to the same leader.
	attachPause = 50 * time.Millisecond
	// lingerTime is how long deliveries from the leader before are waited for. That may hang.
	lingerTime = 2 * time.Second
	// together is how many consumers are attached at a time.
	together = 32
)

// begin makes h the leader, if the turn is still this one; 0 stands for any. It returns nil if there is nothing to be given to it. From here on consumers
// get nothing from a former leader but what is on its way from a classic one.
func (q *Queue) begin(h Leader, turn uint64) *transition {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended != nil || q.turning || turn != 0 && q.turn != turn {
		return nil
	}
	before := q.leader // nil if it was lost
	q.lose()
	q.leader, q.away = h, false
	t := &transition{q: q, to: h, turn: q.turn, answers: q.engineID != 0}
	for _, c := range q.consumers {
		c.mu.Lock()
		switch a := c.current.Load(); {
		case a == nil:
		case c.client.NoAck:
			a.arrived = make(chan struct{})
			c.before = a.arrived
			t.behind = append(t.behind, a)
		case a.to != h && isLegacy(a.to) && isLegacy(h):
			t.adopted = append(t.adopted, a)
		case a.to != h && a.to == before && t.answers && !isLegacy(a.to):
			if last := a.linger(); last != nil {
				t.lingering = append(t.lingering, last)
			}
		}
		c.current.Store(nil) // after linger: Reserve takes no lock
		c.mu.Unlock()
	}
	if len(q.consumers) > 0 || q.loose.Len() > 0 || len(q.settled.list) > 0 || q.senderSequence.off < len(q.senderSequence.open) {
		q.watch()
		return t
	}
	if _, greets := h.(Greeter); greets {
		q.dormant = t // who waits for it stirs it
		return nil
	}
	t.opened()
	q.signal()
	return nil
}

// gather finds out what clients have of the queue: the leader before has said all that it will.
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
			for _, r := range c.held.Take() {
				q.loose.Add(r)
			}
			q.forget(client)
		} else {
			t.waiting = append(t.waiting, c)
			c.from = c.held.All()
			for _, r := range c.from {
				held.Add(r)
			}
		}
		c.mu.Unlock()
	}
	var claims offsets.Set
	for _, r := range q.loose.All() {
		claims.Add(r)
		held.Add(r)
	}
	for _, s := range q.settled.renew(&held) {
		for _, r := range s.ranges {
			claims.Add(r)
		}
	}
	t.claims = claims.All()
}

// opened has the leader be used. mu is held.
func (t *transition) opened() {
	q := t.q
	q.open, q.engineID = true, t.engineID
	if e, here := t.to.(*queue.Queue); here {
		q.engineID = e.EngineID()
		q.here.Store(e)
	}
	if q.forwards && q.engineID == 0 { // replicated, and led by this node
		q.engineID = t.turn
	}
	q.straighten()
}

// greet returns when the leader is ready, and the one before has answered.
func (t *transition) greet() error {
	q := t.q
	for {
		q.mu.Lock()
		over := q.turn != t.turn || !t.answers || q.senderSequence.onWay+q.settled.onWay == 0
		change := q.changed()
		q.mu.Unlock()
		if over {
			break
		}
		<-change
	}
	var err error
	if g, ok := t.to.(Greeter); ok {
		t.engineID, err = g.Greet()
	}
	if err == nil {
		t.greeted = true
		t.gather()
	}
	return err
}

func (t *transition) over() bool {
	t.q.mu.Lock()
	defer t.q.mu.Unlock()
	return t.q.turn != t.turn
}

// attach gives the leader everything that clients have of the queue. It returns false if that is to be tried again.
func (t *transition) attach() (over bool) {
	q := t.q
	if t.over() {
		return true
	}
	if !t.greeted && t.greet() != nil {
		return false
	}
	t.attachConsumers()
	if len(t.waiting) > 0 {
		return false
	}
	if !t.claimed && len(t.claims) > 0 {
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
	t.opened() // nobody else publishes before order is released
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
	q.signal()
	q.mu.Unlock()
	return true
}

// each calls do for all of list, some at a time.
func each[T any](list []T, do func(T)) {
	var wait sync.WaitGroup
	slots := make(chan struct{}, together)
	for _, one := range list {
		slots <- struct{}{}
		wait.Go(func() {
			defer func() { <-slots }()
			do(one)
		})
	}
	wait.Wait()
}

// attachConsumers attaches consumers with what they hold. Those that the leader does not answer for are waiting afterwards.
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

// attach attaches c at a leader. It returns false if that does not answer.
func (c *consumer) attach(t *transition) bool {
	c.awaitArrived()
	a := c.attachment(t.to)
	a.Returning = true
	c.q.mu.Lock()
	c.mu.Lock()
	over := c.q.turn != t.turn || c.cancelled && c.client.NoAck // that has nothing to bring along
	attaching := make(chan struct{})
	if !over {
		a.Held, a.Served = c.from, c.served || c.client.Activity() == queue.SingleActive
		c.current.Store(a)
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
		if a.present() { // otherwise the next leader may give back what this one could not
			c.void = without(a.Void, &c.early) // what others had may have come since
			c.held.Remove(c.void)
			c.client.AttachedAs(&a.Consumer) // not before the leader has said whether it is active
		}
		cancelled := c.cancelled
		c.mu.Unlock()
		if cancelled { // meanwhile
			t.to.Cancel(&a.Consumer)
		}
	case errors.Is(err, queue.ErrExclusiveUse): // somebody else has the queue
		c.mu.Lock()
		tell := a.present() && !c.cancelled
		if a.present() {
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
