package membership

import (
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// An inquiry ends a doubt about this node's metadata (currency.go). The node asks each other node
// for its applied index. That one answers only if it waits for the asker from now on, so its index
// covers all changes for which it did not. The inquiry is over when the asker has applied the highest
// answer. It needs neither a leader nor a majority.
//
// Waits are counted in polls and not in time, so that a process that is paused or short of CPU time
// does not use them up.

const (
	inquiryPoll = 100 * time.Millisecond
	// answerPolls is how long an inquiry waits for a node that does not answer, and returnPolls the
	// same after a withdrawal, when changes are likely to have been missed.
	answerPolls, returnPolls = 20, 100
	// laggingPolls is the length of an inquiry from which the node is not ready.
	laggingPolls = 30
	// stuckPolls is how long the node may apply nothing, although it is behind, before it withdraws.
	stuckPolls = 100
	// noAnswer is Applied.Answer in a notice that answers no inquiry.
	noAnswer = 1
)

var errStuck = errors.New("its metadata is behind that of the other nodes, and it applies no changes")

// inquirer carries out the inquiries. The goroutine of run owns it.
type inquirer struct {
	*currency
	nodes *nodes
	// stuckAt is the applied index at which the node last withdrew for errStuck.
	stuckAt uint64
	// strict is set if the current inquiry began under an excuse.
	strict bool
}

// start begins to watch the metadata. Until its links are up, no other node waits for this one.
func (k *currency) start() {
	q := &inquirer{currency: k, nodes: k.cluster.nodes}
	k.update(func() { k.doubt = k.doubt || !k.cluster.Alone() })
	k.cluster.tasks.Spawn(q.run)
}

func (q *inquirer) run() {
	defer q.update(func() { q.watching = false })
	tick := clock.NewTicker(q.pause / 2)
	defer tick.Stop()
	for q.cluster.tasks.Staying().Err() == nil {
		if q.look() && !q.cluster.withdrawn.Load() {
			q.inquire()
			continue
		}
		select {
		case <-tick.C():
		case <-q.wake:
		case <-q.cluster.tasks.Leaving():
		}
	}
}

// look records that the process runs, and reports whether the metadata is in doubt.
func (q *inquirer) look() (doubt bool) {
	others := !q.cluster.Alone()
	q.update(func() { q.looked, q.watching, doubt = q.now(), others, q.doubt || q.excuseOverdue() })
	return doubt
}

// inquire carries out one inquiry. It leaves the doubt if the node withdraws or stops meanwhile.
func (q *inquirer) inquire() {
	patience := answerPolls
	var number uint64
	q.update(func() {
		q.strict = q.excuse.holds()
		if q.returning {
			patience = returnPolls
		}
		if q.excuseEnds() {
			q.excuse.number.Add(1)
		}
		q.begun++
		q.doubt, number = false, noAnswer+q.begun
	})
	q.nodes.beginInquiry(number, patience == returnPolls)
	if !q.catchUp(number, patience) {
		q.update(func() { q.doubt = true })
		return
	}
	known := q.nodes.highestApplied()
	q.update(func() {
		// Forget what only nodes have reported that are gone: it may never arrive.
		for i := range q.ahead {
			q.ahead[i].index = min(q.ahead[i].index, known)
		}
		q.ahead = slices.DeleteFunc(q.ahead, func(s sighting) bool { return s.index <= q.applied })
		q.finished, q.returning = q.begun, q.returning && q.doubt
	})
	if q.lagging.Swap(false) {
		q.cluster.log.Info("the metadata of this node has caught up")
	}
}

// catchUp asks the other nodes, and waits until this one has applied what they have.
func (q *inquirer) catchUp(number uint64, patience int) bool {
	c, n := q.cluster, q.nodes
	poll := time.NewTicker(inquiryPoll)
	defer poll.Stop()
	n.ask(number)
	answered, target := false, uint64(0)
	for polls, idle, last := 0, 0, uint64(0); !c.withdrawn.Load(); {
		n.mu.Lock()
		moved := n.moved
		n.mu.Unlock()
		if !answered {
			answered, target = n.answered(number, polls >= patience, q.strict && polls < returnPolls), n.highestApplied()
		}
		q.mu.Lock()
		applied := q.applied
		changed := q.changed.Next()
		q.mu.Unlock()
		// The target outlasts the nodes that named it, or waiting messages would take routes that are
		// known to be old. But the wait must end if stepBack will not end it.
		if applied == q.stuckAt || n.diskFull() {
			target = min(target, n.highestApplied())
		}
		if answered && applied >= target {
			return true
		}
		select {
		case <-moved:
			continue
		case <-changed:
			continue
		case <-c.tasks.Leaving():
			return false
		case <-poll.C:
		}
		q.look()
		if !answered {
			n.ask(number)
		}
		if polls, idle = polls+1, idle+1; applied != last || applied >= target {
			idle, last = 0, applied
		}
		switch {
		case n.diskFull(): // consumers must be able to connect
			q.lagging.Store(false)
		case idle >= stuckPolls && applied != q.stuckAt:
			q.stuckAt = applied
			q.stepBack()
			return false
		case polls >= laggingPolls && !q.lagging.Swap(true):
			c.log.Warn("clients of this node wait, because its metadata is behind", "applied", applied, "others", target)
		}
	}
	return false
}

// stepBack withdraws the node for as long as the others need to take over all that it leads. It must
// return afterwards, because it cannot catch up without them.
func (q *inquirer) stepBack() {
	c := q.cluster
	c.SetUnfit(CauseBehind, errStuck)
	tasks.Sleep(c.tasks.Staying(), c.opts.NodeTimeout+2*c.ElectionTimeout())
	c.SetUnfit(CauseBehind, nil)
}

// beginInquiry makes number the current inquiry. With anew, it waits even for nodes that were absent.
func (n *nodes) beginInquiry(number uint64, anew bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.inquiry = number
	for _, o := range n.others {
		o.absent = o.absent && !anew
	}
}

// ask sends an inquiry to the nodes that have not answered it.
func (n *nodes) ask(number uint64) {
	var to []string
	n.mu.Lock()
	for name, o := range n.others {
		if o.up && o.answer != number {
			to = append(to, name)
		}
	}
	n.mu.Unlock()
	for _, name := range to {
		n.sendApplied(name, &peerv1.Applied{Ask: number, Greets: true}) // earlier releases answer Greets
	}
}

// answer replies to an inquiry, if changes wait for the asker from now on.
func (n *nodes) answer(node string, number uint64) {
	n.mu.Lock()
	o := n.others[node]
	waits := o != nil && o.answers()
	if waits {
		o.stuck, o.advance = false, time.Now()
	}
	n.mu.Unlock()
	if waits {
		n.sendApplied(node, &peerv1.Applied{Answer: number})
	}
}

// answered reports whether all nodes that may have answered a change have replied to an inquiry. With
// giveUp it marks the others as absent, so that later inquiries do not wait for them either. With
// strict it gives up on no node that it hears.
func (n *nodes) answered(number uint64, giveUp, strict bool) bool {
	state := n.cluster.State()
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, o := range n.others {
		if strict && o.answer != number && o.answers() && mayServe(state, name) {
			return false
		}
		if o.answer == number || o.absent || !o.answers() && !mayServe(state, name) {
			continue
		}
		if !giveUp {
			return false
		}
		o.absent = true
	}
	return true
}

// highestApplied returns the highest index that a node has reported which still answers.
func (n *nodes) highestApplied() (index uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, o := range n.others {
		if o.answers() {
			index = max(index, o.applied)
		}
	}
	return index
}

// reviewContact raises a doubt when a node answers again while the others could form a majority
// without this one. mu is held.
func (n *nodes) reviewContact() {
	answering := 0
	for _, o := range n.others {
		if o.answers() {
			answering++
		}
	}
	if answering > n.answering && 2*(n.answering+1) <= len(n.others) {
		for _, o := range n.others {
			o.absent = false
		}
		k := n.cluster.currency
		k.update(func() { k.doubt = true })
		k.rouse()
	}
	n.answering = answering
}

// diskFull reports whether this node has a disk alarm.
func (n *nodes) diskFull() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Contains(n.own, diskAlarm)
}
