package node_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// useVHost publishes n messages to the queue q and n to no queue, and lets some time pass.
func (c *three) useVHost(n int, pause time.Duration) {
	ch := c.channel(c.t, 0)
	ch.declare("q", nil)
	for range n {
		ch.must(ch.Publish("", "q", false, false, amqp.Publishing{MessageId: "1"}))
		ch.must(ch.Publish("amq.direct", "", false, false, amqp.Publishing{MessageId: "1"}))
	}
	time.Sleep(pause)
}

// recreateVHost leaves no time for a sample.
func (c *three) recreateVHost() {
	testmust.Succeed(c.t, c.node(0).Broker().Admin().DeleteVHost(c.t.Context(), "/"))
	c.createVHost()
}

func (c *three) createVHost() {
	c.commit(meta.PutVHost{VHost: meta.VHost{Name: "/"}})
	c.commit(meta.SetPermission{Permission: meta.Permission{User: "guest", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}})
}

// wantTimeline and wantRates expect no more and no less than one useVHost(n) leaves.
func (c *three) wantTimeline(n int) {
	c.t.Helper()
	for in, want := range map[*adminv1.GetTimelineRequest][2]int{{}: {n, 2 * n}, {Queue: "q"}: {n, n}, {Exchange: new("amq.direct")}: {0, n}} {
		in.Vhost, in.StepSeconds = "/", 60
		ready, published := 0, 0.5
		for _, p := range orPanic(c.Nodes[0].Admin().GetTimeline(c.t.Context(), in)).GetPoints() {
			ready, published = max(ready, int(p.GetMessagesReady())), published+p.GetPublished()*float64(p.GetKnownSeconds())
		}
		if got := [2]int{ready, int(published)}; got != want {
			c.t.Errorf("timeline of %v: %v ready and published, want %v", in, got, want)
		}
	}
}

func (c *three) wantRates(n uint64) {
	c.t.Helper()
	admin := c.Nodes[0].Admin()
	v := orPanic(admin.GetVHost(c.t.Context(), &adminv1.GetVHostRequest{Name: "/", WithHistory: true}))
	x := orPanic(admin.GetExchange(c.t.Context(), &adminv1.GetExchangeRequest{Vhost: "/", Name: "amq.direct", WithHistory: true}))
	most := func(list []*adminv1.History) (n uint64) {
		for _, h := range list {
			for _, s := range h.GetSamples() {
				n = max(n, s.GetMessages().GetPublished())
			}
		}
		return n
	}
	got := [3]uint64{v.GetVhost().GetMessages().GetPublished(), most(v.GetHistories()), most(x.GetHistories())}
	if want := [3]uint64{2 * n, 2 * n, n}; got != want {
		c.t.Errorf("published by the vhost's count, its samples and an exchange's: %v, want %v", got, want)
	}
}

func TestNewVHostHasNoPast(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	const sampled, stored = 16 * time.Second, 3 * time.Minute
	run := func(name string, nodes int, f func(*three)) {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) { f(&three{testcluster.Start(t, nodes), t}) })
		})
	}
	run("no records yet", 1, func(c *three) {
		c.useVHost(9, sampled)
		c.wantRates(9)
		c.recreateVHost()
		c.wantRates(0)
		c.wantTimeline(0)
		c.useVHost(2, stored)
		c.wantRates(2)
		c.wantTimeline(2)
	})
	run("the leader dies", 1, func(c *three) {
		for _, n := range []int{9, 2} {
			c.keepHistory("q", "1h") // also matches amq.direct
			c.useVHost(n, stored)
			c.wantTimeline(n)
			if events := c.story(0, "1").GetEvents(); len(events) != 3*n {
				c.t.Errorf("history of %d messages and as many unroutable ones: %v", n, events)
			}
			c.Nodes[0].SlowDisk(100 * time.Millisecond) // nothing is stored after the deletion
			c.commit(meta.DeleteVHost{Name: "/"})
			c.Nodes[0].Kill()
			c.Nodes[0].MendDisk()
			c.start(0)
			c.createVHost()
		}
	})
	run("records are unreadable", 2, func(c *three) {
		c.keepHistory("q", "1h")
		c.useVHost(9, sampled)
		c.recreateVHost()
		time.Sleep(time.Second)
		c.Nodes[1].Kill()
		time.Sleep(sampled)
		c.wantTimeline(0)
	})
	run("unfinished upgrade", 0, func(c *three) {
		n := orPanic(c.Add(testcluster.UpgradedFrom(c.t, meta.Release03)))
		c.useVHost(9, time.Minute+sampled)
		c.recreateVHost()
		if n.Broker().State().MayStore(meta.FeatureVHostIDs) {
			c.t.Fatal("an older node cannot load the metadata")
		}
		if err := n.FinishUpgrade(false); err != nil {
			c.t.Fatal(err)
		}
		time.Sleep(sampled)
		c.useVHost(2, stored)
		c.wantTimeline(2)
	})
}
