package peer

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	"github.com/brokerd/brokerd/internal/tasks"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// The clients of a node outlive its link. A classic queue therefore keeps their consumers attached and
// their deliveries unsettled while the node is awaited. Over its next link the node sends, for each
// queue:
//
//  1. The requeues that it repeats. They are postponed to the end.
//  2. Its consumers. Each takes the place of its predecessor and keeps the deliveries that it names.
//     It receives nothing yet, because earlier messages may have been lost with the link.
//  3. A claim for all other deliveries, such as those that clients have acknowledged meanwhile.
//
// The claim ends the absence: what the node has not named by then is requeued. A node sends none if it
// has no client of the queue left, and release 0.5.0 sends no empty one. The absence then ends when
// the node has stopped re-attaching.

const (
	// absencePoll is how often the state of an absent node is checked. The waits below are counted in
	// polls, so that a pause of this process does not use them up.
	absencePoll = 50 * time.Millisecond
	// relinkTime is how long a node that answers gets to open a link. reattachTime is the longest
	// pause between its calls while it re-attaches its clients.
	relinkTime, reattachTime = 10 * time.Second, 3 * time.Second
)

// absentNode holds what the lost links of one node have left at this node's classic queues.
type absentNode struct {
	svc  *Service
	node string

	// mu guards the rest. It is held while an engine takes over a part of an absence, so that the end
	// of a link finds each delivery in exactly one place. It is locked before serverLink.mu.
	mu      tasks.Mutex
	queues  map[*queue.Queue]*absence
	watched bool          // watch is running
	idle    time.Duration // for which the node has answered without re-attaching anything
}

// absence is what one engine keeps for the clients of one node.
type absence struct {
	consumers map[consumerTraits][]*queue.Consumer // that have not returned; no list is empty
	unclaimed offsets.Set
	requeues  []*enginev1.Requeue
	returned  []*subscription // suspended until the absence ends
	age       time.Duration   // since a link last left something here
}

// consumerTraits is what a consumer keeps from link to link. Consumers of different channels can be
// alike, and then differ only in whether they are active.
type consumerTraits struct {
	tag              string
	priority         int32
	noAck, exclusive bool
}

func traitsOf(c *queue.Consumer) consumerTraits {
	return consumerTraits{c.Tag, c.Priority, c.NoAck, c.Exclusive}
}

func (a *absence) addConsumer(c *queue.Consumer) {
	a.consumers[traitsOf(c)] = append(a.consumers[traitsOf(c)], c)
}

func (a *absence) addDeliveries(ranges []queue.Range) {
	for _, r := range ranges {
		a.unclaimed.Add(r)
	}
}

// takeFormer removes and returns the predecessor of a returning consumer, or nil.
func (a *absence) takeFormer(c *queue.Consumer) *queue.Consumer {
	key := traitsOf(c)
	alike := a.consumers[key]
	if len(alike) == 0 {
		return nil
	}
	otherRole := queue.SingleActive
	if c.Served {
		otherRole = queue.Waiting
	}
	i := max(slices.IndexFunc(alike, func(f *queue.Consumer) bool { return f.Activity() != otherRole }), 0)
	former := alike[i]
	alike[i] = alike[0]
	a.consumers[key] = alike[1:]
	if len(alike) == 1 {
		delete(a.consumers, key)
	}
	return former
}

// classic returns h if it is the engine of a classic queue, and otherwise nil.
func classic(h queue.Handle) *queue.Queue {
	if e, ok := h.(*queue.Queue); ok && e.EngineID() != 0 {
		return e
	}
	return nil
}

// leftovers are the clients that an ended link has at one queue.
type leftovers struct {
	subs []*subscription
	gets []queue.Range
}

// giveBack cancels the consumers and requeues the deliveries.
func (l leftovers) giveBack(h queue.Handle) {
	for _, sub := range l.subs {
		sub.end()
	}
	if len(l.gets) > 0 {
		h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Cut, Ranges: l.gets})
	}
}

// keep adds to the absence at h what can wait for the node, and returns the rest.
func (n *absentNode) keep(h queue.Handle, l leftovers) (rest leftovers) {
	e := classic(h)
	if e == nil || n.clientsGone() {
		return l
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var waiting []*subscription
	for _, sub := range l.subs {
		if sub.suspend() {
			waiting = append(waiting, sub)
		} else {
			rest.subs = append(rest.subs, sub)
		}
	}
	unsettled := l.gets
	collect := func() []queue.Range {
		for _, sub := range waiting {
			unsettled = append(unsettled, sub.takeUnsettled()...)
		}
		return unsettled
	}
	if len(waiting)+len(unsettled) == 0 || !queue.KeepAbsent(e, collect) {
		return l
	}
	a := n.queues[e]
	if a == nil {
		a = &absence{consumers: make(map[consumerTraits][]*queue.Consumer)}
		n.queues[e] = a
	}
	a.returned, a.age, n.idle = nil, 0, 0
	a.addDeliveries(unsettled)
	for _, sub := range waiting {
		if sub.wanted() {
			a.addConsumer(&sub.c)
		}
	}
	if !n.watched {
		n.watched = true
		n.svc.work.Go(n.watch)
	}
	return rest
}

// clientsGone reports whether there is no reason to wait for the node's clients.
func (n *absentNode) clientsGone() bool {
	o := n.svc.opts.Outages
	return o == nil || n.svc.ctx.Err() != nil || !o.KeepsClients(n.node) || n.svc.bars(n.node)
}

// InDoubt implements queue.DoubtingReceiver.
func (b *subscription) InDoubt() bool {
	o := b.s.svc.opts.Outages
	return o != nil && (b.s.ctx.Err() != nil || o.InDoubt(b.s.node))
}

// watch ends the absences that no claim ends. It returns when none is left.
func (n *absentNode) watch() {
	for left := true; left; {
		tasks.Sleep(n.svc.ctx, absencePoll)
		left = n.poll()
	}
}

func (n *absentNode) poll() (left bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.idle += absencePoll
	if n.svc.opts.Outages.Awaits(n.node) {
		n.idle = 0
	}
	limit := relinkTime
	if n.svc.Serves(n.node) {
		limit = reattachTime
	}
	over := n.idle > limit || n.clientsGone()
	for e, a := range n.queues {
		a.age += absencePoll
		if over || a.age > n.svc.opts.ReturnTimeout { // links may come and go without end
			n.end(e)
		}
	}
	n.watched = len(n.queues) > 0
	return n.watched
}

// linking restarts the wait for the node's calls, because it is opening a link.
func (n *absentNode) linking() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.idle = 0
}

// end gives up what is left of the absence at e, and resumes the consumers that are back. mu is held.
func (n *absentNode) end(e *queue.Queue) {
	a := n.queues[e]
	delete(n.queues, e)
	var gone []*queue.Consumer
	for _, alike := range a.consumers {
		gone = append(gone, alike...)
	}
	queue.ReleaseAbsent(e, a.unclaimed.Take(), a.requeues, gone)
	for _, sub := range a.returned {
		sub.resume()
	}
}

// reattach runs step, with absentNode.mu held, if the link's node has an absence at h. The absence
// ends if step returns true. A late call of an ended link finds none.
func (s *serverLink) reattach(h queue.Handle, step func(*absence) (complete bool)) (found bool) {
	n, e := s.absentNode, classic(h)
	if e == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	a := n.queues[e]
	if a == nil || s.ctx.Err() != nil {
		return false
	}
	n.idle = 0
	if step(a) {
		n.end(e)
	}
	return true
}

// postpone takes the requeues that a returning node repeats. It returns false if there is no absence.
func (s *serverLink) postpone(h queue.Handle, requeues []*enginev1.Requeue) bool {
	return s.reattach(h, func(a *absence) bool {
		a.requeues = append(a.requeues, requeues...)
		return false
	})
}

// succeed attaches a returning consumer with what the absence has kept for it.
func (a *absence) succeed(sub *subscription) error {
	c := &sub.c
	heritage := &queue.Succession{Former: a.takeFormer(c), Kept: a.unclaimed.Remove(c.Held)}
	held := c.Held
	c.Succeeds, c.Held = heritage, without(held, heritage.Kept)
	sub.suspended = true // no other goroutine knows sub yet
	if err := sub.attach(held); err != nil {
		a.addDeliveries(heritage.Kept)
		if heritage.Former != nil {
			a.addConsumer(heritage.Former)
		}
		return err
	}
	a.returned = append(a.returned, sub)
	return nil
}

// empty reports whether the node has taken back all that it had.
func (a *absence) empty() bool { return len(a.consumers) == 0 && a.unclaimed.Len() == 0 }

// endAbsence assigns the claimed deliveries that were kept for the node to this link, and gives up the
// rest.
func (s *serverLink) endAbsence(h queue.Handle, claimed []queue.Range) {
	s.reattach(h, func(a *absence) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.ended {
			return false
		}
		for _, r := range a.unclaimed.Remove(claimed) {
			s.fetchedOf(h.ID(), h).Add(r)
		}
		return true
	})
}
