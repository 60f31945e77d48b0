package frontend

import (
	"cmp"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/routing"
)

// A message for a silent node can wait for a minute. During such an outage, the confirms of later
// messages overtake it if the protocol allows that.

// Outages tells which nodes are silent. *membership.Cluster implements it.
type Outages interface {
	// InOutage reports whether Awaits may be true for any node. It is cheap.
	InOutage() bool
	Awaits(node string) bool
}

// Overtaker is a Confirmer whose client accepts confirms in any order.
type Overtaker interface {
	// ConfirmAhead is like Confirm while earlier messages are unanswered. Confirm skips its messages.
	ConfirmAhead(first, last uint64, refused []uint64)
}

// overtakePoll is how often batches that wait behind another check for an outage.
const overtakePoll = 500 * time.Millisecond

// overtake handles b, which is complete while an earlier batch is not. mu is held.
func (f *confirms) overtake(b *queue.Batch) {
	switch {
	case f.outages == nil:
	case f.outages.InOutage():
		i, _ := slices.BinarySearchFunc(f.batches[f.off:], b.First, func(a awaited, first uint64) int { return cmp.Compare(a.First, first) })
		f.answerAhead(f.off + i)
	case !f.polling:
		f.polling = true
		time.AfterFunc(overtakePoll, f.poll)
	}
}

func (f *confirms) poll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.polling = false
	if i := slices.IndexFunc(f.batches[f.off:], func(a awaited) bool { return a.Completed }); i >= 0 {
		f.overtake(f.batches[f.off+i].Batch)
	}
}

// answerAhead confirms and removes the complete batches from an index on. mu is held.
func (f *confirms) answerAhead(from int) {
	f.out.Lock()
	defer f.out.UnlockAndWrite()
	left := slices.DeleteFunc(f.batches[from:], func(b awaited) bool {
		if b.Completed {
			f.to.(Overtaker).ConfirmAhead(b.First, b.Last, f.count(b.First, b.Last, slices.Clone(b.Refused())))
		}
		return b.Completed
	})
	f.batches = f.batches[:from+len(left)]
}

// inOutage reports whether confirms overtake each other at present. f may be nil.
func (f *confirms) inOutage() bool { return f != nil && f.outages != nil && f.outages.InOutage() }

// changesPace reports whether either this message or the one before goes to a silent node, but not
// both. They must not share a batch then.
func (p *Publisher) changesPace() bool {
	was := p.delayed
	p.delayed = slices.ContainsFunc(p.route.to, func(q *routing.Queue) bool {
		return q.Def != nil && q.Def.Group == 0 && p.confirms.outages.Awaits(q.Def.Leader)
	})
	return p.delayed != was
}
