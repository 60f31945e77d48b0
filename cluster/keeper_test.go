package cluster

import (
	"context"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestKeeperDecidesAboutAutoDelete(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	verdicts := map[string][]Verdict{"kept": {VerdictKeep}, "postponed": {VerdictWait, VerdictDelete}}
	n.SetKeeper(func(q *meta.Queue, _ bool) func(context.Context) Verdict {
		left := verdicts[q.Name]
		return func(context.Context) (v Verdict) {
			v, left = left[0], left[1:]
			return v
		}
	})
	for _, name := range []string{"kept", "postponed"} {
		_, err := a.DeclareQueue(QueueSpec{Name: name, AutoDelete: true})
		must(t, err)
		h, err := a.QueueForRead(name)
		must(t, err)
		c := &queue.Consumer{Tag: "a", Receiver: new(receiver)}
		must(t, h.Consume(c))
		h.Cancel(c)
	}
	testwait.Until(t, "the postponed deletion", func() bool { return n.State().Queue("/", "postponed") == nil })
	_, err := a.DeclareQueue(QueueSpec{Name: "kept", Passive: true})
	must(t, err)
}
