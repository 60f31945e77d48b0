package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// noted says whether anything waits to be looked at, and forgets it.
func (r *typeReview) noted() bool {
	select {
	case <-r.changed:
		return true
	default:
		return false
	}
}

func TestTypeReview(t *testing.T) {
	now := time.Now()
	r := newTypeReview()
	take := func(want string) {
		t.Helper()
		if all, queues := r.take(now); fmt.Sprint(all, queues) != want {
			t.Errorf("to look at: %v %v, want %s", all, queues, want)
		}
	}
	if r.noted() {
		t.Error("something has changed in the beginning")
	}
	take("false []")
	r.led(1)
	r.led(2)
	if !r.noted() || r.noted() {
		t.Error("two queues do not count as one change")
	}
	take("false [1 2]")
	take("false []")
	r.led(3)
	r.policiesChanged()
	r.led(4)
	take("true []")
	for id := range uint64(maxReviewed + 1) {
		r.led(id)
	}
	take("true []")
	r.noted()

	if _, ok := r.retry(); ok {
		t.Error("a queue is to be tried again that has not failed")
	}
	r.fail(6, now.Add(time.Second))
	r.fail(5, now)
	if at, ok := r.retry(); !ok || !at.Equal(now.Add(typeRetry)) {
		t.Errorf("the next attempt is at %v, want %v", at, now.Add(typeRetry))
	}
	now = now.Add(typeRetry - 1)
	take("false []")
	if !r.waits(5) {
		t.Error("a queue that has failed is tried again at once")
	}
	now = now.Add(1)
	take("false [5]")
	if r.waits(5) || !r.waits(6) {
		t.Error("not just the queue whose time has come is tried again")
	}
}

// TestTypesWithoutChange has a node with a policy on types look at no queue when nothing changes
// that matters to that.
func TestTypesWithoutChange(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := startNode(t)
	must(t, n.putPolicy(meta.Policy{VHost: "/", Name: "type", Pattern: "^copied", ApplyTo: "queues", Definition: []byte(`{"queue-type":"quorum"}`)}))
	a := n.connect()
	_, err := a.DeclareQueue(QueueSpec{Name: "copied", Durable: true}) // after the policy
	must(t, err)
	testwait.Until(t, "the new queue to be a quorum queue", func() bool { return n.queue("copied").Type == "quorum" })
	waiting := func() bool {
		n.types.mu.Lock()
		defer n.types.mu.Unlock()
		return n.types.all || len(n.types.queues) > 0
	}
	testwait.Until(t, "all to be looked at", func() bool { return n.engines.get(n.queue("copied").ID) != nil && !waiting() })

	_, err = a.DeclareQueue(QueueSpec{Name: "reply", Exclusive: true})
	must(t, err)
	must(t, a.BindQueue(BindingSpec{Source: "amq.fanout", Destination: "copied"}))
	n.propose(meta.PutVHost{VHost: meta.VHost{Name: "v"}})
	if waiting() {
		t.Error("queues are looked at again though neither they nor policies have changed")
	}
}
