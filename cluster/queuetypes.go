package cluster

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/tasks"
)

// policyQueueType is the policy key that sets the type of queues, whatever clients declare.
const policyQueueType = "queue-type"

const (
	// typesPause is how long changes are collected before queue types are checked against policies.
	typesPause = time.Second
	// typeTime is how long a conversion may take.
	typeTime = 10 * time.Minute
)

// followTypes converts the queues led here whose policies ask for another type, one at a time and
// smallest first. It is idle while nothing changes.
func (b *Broker) followTypes() {
	for b.awaitTypes() {
		for _, e := range b.needConversion(b.reviewed()) {
			q := e.def
			if b.types.waits(q.ID) {
				continue
			}
			if err := b.convertByPolicy(q); err != nil {
				b.types.fail(q.ID, time.Now())
				b.log.Warn("queue could not become what its policy says", "vhost", q.VHost, "queue", q.Name, "retry_in", typeRetry, "error", err)
			}
			if b.tasks.Staying().Err() != nil {
				return
			}
		}
	}
}

// awaitTypes returns when there may be queues to convert, and false when the node goes down.
func (b *Broker) awaitTypes() bool {
	var retry <-chan time.Time
	if at, ok := b.types.retry(); ok {
		retry = time.After(time.Until(at))
	}
	select {
	case <-b.types.changed:
	case <-retry:
	case <-b.tasks.Leaving():
		return false
	}
	return tasks.Sleep(b.tasks.Staying(), typesPause)
}

// reviewed returns the engines whose type needs to be checked.
func (b *Broker) reviewed() (list []*engine) {
	all, queues := b.types.take(time.Now())
	b.mu.Lock() // wait until the change that triggered the review is fully applied
	s := b.State()
	b.mu.Unlock()
	if !namesType(s) || !s.Serves() { // a standby takes the types of its primary
		return nil
	}
	if all {
		list = b.engines.all()
	}
	for _, id := range queues {
		if e := b.engines.get(id); e != nil {
			list = append(list, e)
		}
	}
	return list
}

// namesType reports whether any policy might set a queue type.
func namesType(s *meta.State) bool {
	for p := range s.Policies() {
		if bytes.Contains(p.Definition, []byte(policyQueueType)) {
			return true
		}
	}
	return false
}

// needConversion returns the engines whose policies ask for another type, smallest first.
func (b *Broker) needConversion(list []*engine) []*engine {
	sets := make(map[string]*policy.Set)
	list = slices.DeleteFunc(list, func(e *engine) bool {
		if sets[e.def.VHost] == nil {
			sets[e.def.VHost] = b.Policies(e.def.VHost)
		}
		return TypeByPolicy(sets[e.def.VHost], e.def) == e.def.StorageType()
	})
	size := func(e *engine) int { n := e.queue.Counters(); return n.Ready + n.Unacked + n.Delayed }
	slices.SortFunc(list, func(x, y *engine) int { return cmp.Or(cmp.Compare(size(x), size(y)), cmp.Compare(x.def.ID, y.def.ID)) })
	return list
}

// convertible reports whether q can be either a classic or a quorum queue.
func convertible(q *meta.Queue) bool {
	return q.Durable && !q.Exclusive && !q.AutoDelete && !q.IsStream() && q.Role() != meta.RoleMQTTStore
}

// TypeByPolicy returns the type that q should have. That is its current type if no policy sets one,
// if q is not convertible, or if another policy would convert it back.
func TypeByPolicy(set *policy.Set, q *meta.Queue) string {
	if !convertible(q) {
		return q.StorageType()
	}
	if exchange, store := q.StoreOf(); store {
		effective := set.ForExchange(exchange, "")
		wanted, _ := effective.Get(policyQueueType)
		return cmp.Or(wanted.Text, q.StorageType())
	}
	effective := set.ForQueue(q.Name, q.Type)
	wanted, ok := effective.Get(policyQueueType)
	if !ok || wanted.Text == q.Type {
		return q.Type
	}
	effective = set.ForQueue(q.Name, wanted.Text)
	if then, ok := effective.Get(policyQueueType); ok && then.Text != wanted.Text {
		return q.Type
	}
	return wanted.Text
}

func (b *Broker) convertByPolicy(q *meta.Queue) error {
	ctx, cancel := context.WithTimeout(b.tasks.Staying(), typeTime)
	defer cancel()
	now := b.State().QueueByID(q.ID)
	if now == nil { // deleted
		return nil
	}
	kind := TypeByPolicy(b.Policies(q.VHost), now)
	if kind == now.StorageType() {
		return nil
	}
	return b.Convert(ctx, now, kind)
}

// Convert gives a queue, or the store of an exchange, the type quorum or classic.
func (b *Broker) Convert(ctx context.Context, q *meta.Queue, kind string) error {
	a, err := b.Act(ctx, nil, q.VHost)
	if err != nil {
		return nil // the vhost is deleted
	}
	if q.Type == meta.TypeStore {
		return a.convertStore(ctx, q, kind)
	}
	return a.ConvertQueue(ctx, q.Name, kind)
}
