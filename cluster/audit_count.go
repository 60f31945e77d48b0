package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
)

// deletedCounts has the messages of the queues that a proposal deletes, by queue ID. The proposal's
// context takes it to auditProposal. The counts are immutable.
type deletedCounts map[uint64]*audit.Count

type deletedCountsKey struct{}

func (d deletedCounts) in(ctx context.Context) context.Context {
	if len(d) == 0 {
		return ctx
	}
	return context.WithValue(ctx, deletedCountsKey{}, d)
}

// sum returns nil if there are no queues.
func (d deletedCounts) sum() (all *audit.Count) {
	for _, c := range d {
		all = all.Plus(c)
	}
	return all
}

// uncounted returns those of the queues that hold messages for consumers, each without a number.
func uncounted(queues []*meta.Queue) deletedCounts {
	d := deletedCounts{}
	for _, q := range queues {
		if holdsForConsumers(q) {
			d[q.ID] = &audit.Count{Uncounted: true}
		}
	}
	return d
}

func holdsForConsumers(q *meta.Queue) bool {
	return !q.Hidden() && (!q.Role().IsStore() || q.Role() == meta.RoleDelay)
}

const (
	// countTime is how long a deletion waits for the next count. A queue that hangs must stay deletable.
	countTime = 2 * time.Second
	// countsAtOnce bounds the queues that one deletion asks at a time.
	countsAtOnce = 64
)

// count asks the leaders of queues for their messages.
func (rs *Records) count(queues ...*meta.Queue) deletedCounts {
	d := uncounted(queues)
	queues = slices.DeleteFunc(queues, func(q *meta.Queue) bool {
		return d[q.ID] == nil || (q.Group == 0 && !rs.cluster.Reachable(q.Leader))
	})
	for part := range slices.Chunk(queues, countsAtOnce) {
		answers := make(chan deletedCounts, len(part))
		for _, q := range part {
			h := rs.engines.handle(q)
			go func() { // the call has a time limit, or ends with the engine
				s, err := h.Status()
				answers <- deletedCounts{q.ID: {Messages: uint64(s.Held()), Uncounted: err != nil}}
			}()
		}
		answered := false
		for range part {
			select {
			case one := <-answers:
				maps.Copy(d, one)
				answered = answered || !one.sum().Uncounted
			case <-time.After(countTime):
				return d
			}
		}
		if !answered { // each further part would wait for a leader, too
			break
		}
	}
	return d
}

// Held returns what the deletion of queues would record, by queue ID. It lacks the hidden queues.
func (rs *Records) Held(queues []*meta.Queue) map[uint64]*audit.Count {
	return rs.count(slices.Clone(queues)...)
}

// countCascade counts the queues that c deletes without naming them: those of a vhost, and the
// stores of delaying exchanges, which may be auto-delete.
func (rs *Records) countCascade(c meta.Command) deletedCounts {
	s, cascades, named := rs.cluster.State(), false, uint64(0)
	autoDeletes := func(b *meta.Binding) bool {
		x := s.Exchange(b.VHost, b.Source)
		return x != nil && x.AutoDelete
	}
	switch c := c.(type) {
	case meta.DeleteVHost, meta.DeleteExchange:
		cascades = true
	case meta.Unbind:
		cascades = autoDeletes(&c.Binding)
	case meta.DeleteQueue:
		named = c.ID
		for b := range s.BindingsTo(c.VHost, meta.ToQueue, c.Name) {
			cascades = cascades || autoDeletes(b)
		}
	}
	if !cascades {
		return nil
	}
	return rs.count(slices.DeleteFunc(s.QueuesDeletedBy(c), func(q *meta.Queue) bool { return q.ID == named })...)
}

// prepareDelete is h.PrepareDelete, which counts only the ready messages, and none of a stream. held
// has all of them.
func (rs *Records) prepareDelete(ctx context.Context, q *meta.Queue, h queue.Handle, ifUnused, ifEmpty bool) (ready int, held *audit.Count, err error) {
	local := rs.engines.get(q.ID)
	if q.IsStream() {
		local = nil // its counters may lag behind its confirms
	}
	asks := local == nil && (q.Durable || audit.ActorOf(ctx).Request != nil) // only those leave an entry
	// The count is exact while the queue is paused. But one that has met a condition answers no more.
	if asks && (ifUnused || ifEmpty) {
		held = rs.count(q).sum()
	}
	ready, err = h.PrepareDelete(ifUnused, ifEmpty)
	switch {
	case err != nil:
	case local != nil && rs.engines.get(q.ID) == local:
		held = &audit.Count{Messages: uint64(local.meter().Counters().Held())}
	case asks && held == nil:
		held = rs.count(q).sum()
	}
	if held == nil {
		held = &audit.Count{Uncounted: true}
	}
	// The queue may have purged the ready messages already, to make room for its last dead letters.
	return ready, &audit.Count{Messages: max(held.Messages, uint64(ready)), Uncounted: held.Uncounted}, err
}

// deleting returns the context for the proposal c, whose queue holds these messages.
func (rs *Records) deleting(ctx context.Context, c meta.DeleteQueue, held *audit.Count) context.Context {
	d := deletedCounts{c.ID: held}
	maps.Copy(d, rs.countCascade(c))
	return d.in(ctx)
}
