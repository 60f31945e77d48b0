package management

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// withoutCopy checks that the standby catches up after an event with a small part of a backlog's bytes.
func withoutCopy(a, b *site, backlog int64, event string, f func()) {
	a.t.Helper()
	if n := traffic(a, b, func() { f(); a.awaitCopy(); b.awaitCopy() }); n > backlog/10 {
		a.t.Errorf("%s cost %d bytes, with a backlog of %d", event, n, backlog)
	}
	a.equal(event+" has a queue copied again", strings.Contains(a.Log()+b.Log(), "a queue is copied again"), false)
}

func TestBacklogIsCopiedOnce(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const backlog = 30 << 20
		a, b := startSource(t, 1), startSite(t, 1)
		bodies := []string{noise(0, 5<<20)} // more than a gRPC message holds by default
		for i := range 160 {
			bodies = append(bodies, noise(1+i, 32<<10))
		}
		for _, kind := range []string{"classic", "quorum", "stream"} {
			a.declare(kind, kind, nil)
			a.put(kind, bodies...)
		}
		if n := traffic(a, b, func() { b.follow(a) }); n < backlog || n > backlog*5/4 {
			t.Errorf("the first copy cost %d bytes, want about %d", n, backlog)
		}
		withoutCopy(a, b, backlog, "a restart of the primary", func() { a.must(a.Nodes[0].Stop()); a.must(a.StartAll()) })
		withoutCopy(a, b, backlog, "a restart of the standby", func() { b.must(b.Nodes[0].Stop()); b.must(b.StartAll()) })
		withoutCopy(a, b, backlog, "a switchover", func() { b.takeOver(a) })
		for _, kind := range queueTypes {
			b.expect(kind, bodies...)
		}
		b.equal("the end of the stream", b.queue("stream").GetStream().GetNextOffset(), len(bodies))
	})
}

// A round has room for only some of the queues, so they must advance in step.
func TestStandbyGetsFewCopiesOfASharedBody(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const queues, messages, size = 40, 16, 128 << 10
		// With more memory a node reads several queues at a time, and the count depends on the scheduler.
		oneReader := func(c *config.Config) { c.Memory.Limit = 400 << 20 }
		a, b := startSource(t, 3, oneReader), startSite(t, 1)
		for i := range queues {
			a.declare(fmt.Sprint(i), "classic", amqp.Table{"x-queue-leader-locator": "client-local"})
			a.must(a.channel().QueueBind(fmt.Sprint(i), "", "amq.fanout", false, nil))
		}
		var bodies []string
		for i := range messages {
			bodies = append(bodies, noise(i, size))
			a.publish("amq.fanout", "", bodies[i], amqp.Publishing{})
		}
		// The copies of a body fill more than one round, and the first rounds are smaller.
		copies := float64(traffic(a, b, func() { b.follow(a) })) / (messages * size)
		t.Logf("each body was sent %.1f times", copies)
		if copies > 3 {
			t.Error("want at most 3")
		}
		b.takeOver(a)
		for i := range queues {
			b.expect(fmt.Sprint(i), bodies...)
		}
	})
}

func TestCrashesCopyNothingAgain(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const backlog = 4 << 20
		a, b := startSource(t, 3), startSite(t, 3)
		bodies := []string{noise(0, backlog/4), noise(1, backlog/4)}
		for _, kind := range queueTypes {
			a.declare(kind, kind, nil)
			a.put(kind, bodies...)
		}
		b.follow(a)
		for i, s := range []*site{a, b} {
			for _, n := range s.Nodes {
				event := fmt.Sprintf("a crash of %s in cluster %d", n.Name, i)
				bodies = append(bodies, event)
				withoutCopy(a, b, backlog, event, func() {
					n.Kill()
					time.Sleep(5 * time.Second) // for the failover
					s.must(n.Start())
					s.AwaitLinks()
					for _, kind := range queueTypes {
						a.put(kind, event)
					}
				})
			}
		}
		b.takeOver(a)
		for _, kind := range queueTypes {
			b.expect(kind, bodies...)
		}
	})
}

func TestIdleQueuesCauseNoTraffic(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const queues, rounds = 150, 20
		a, b := startPair(t)
		idle := func() int64 {
			b.awaitCopy()
			time.Sleep(5 * time.Second)
			return traffic(a, b, func() { time.Sleep(rounds * time.Second) })
		}
		few := idle()
		for i := range queues {
			name := fmt.Sprint("idle-", i)
			a.declare(name, []string{"classic", "quorum", "stream"}[i%3], nil)
			a.put(name, "m")
		}
		// The periods may differ by a round, but not by a byte for each queue and round.
		if many := idle(); few == 0 || many >= few+few/rounds+queues*rounds {
			t.Errorf("%d idle seconds cost %d bytes with one queue, and %d with %d more", rounds, few, many, queues)
		}
	})
}

// The link breaks more often than one of the messages takes.
func TestCopyAdvancesOverBreakingLink(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const rate, size = 500_000, 3 << 20
		a, b := startSource(t, 3), startSite(t, 1)
		b.follow(a)
		between(a, b, (*testnet.Proxy).Cut)
		for _, kind := range []string{"classic", "stream"} {
			a.declare(kind, kind, nil)
			a.put(kind, noise(0, size))
		}
		between(a, b, func(p *testnet.Proxy) { p.Throttle(rate) })
		for i, begin := 0, time.Now(); !b.status().GetCompleteUntil().AsTime().After(begin); i++ {
			if i == 15 {
				t.Fatalf("the copy does not advance: %v", b.status())
			}
			way := a.proxies[i%len(a.proxies)] // each time to another node
			way.Mend()
			time.Sleep(3 * time.Second)
			way.Cut()
		}
		b.promote()
		b.expect("classic", noise(0, size))
		b.equal("the stream is whole", slices.Equal(b.read("stream"), []string{"0=" + noise(0, size)}), true)
	})
}

// Each message exceeds the room of a round, so that the nodes take turns.
func TestRoundCarriesOneHugeMessage(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const size = 3 << 20
		a, b := startSource(t, 3), startSite(t, 1, func(c *config.Config) { c.Memory.Limit = 128 << 20 })
		for i, n := range a.Nodes {
			a.declare(n.Name, "classic", nil)
			if i > 0 {
				a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: n.Name, Node: n.Name}))
			}
			a.put(n.Name, noise(i, size))
		}
		a.declare("s", "stream", nil)
		a.put("s", noise(0, size))
		between(a, b, func(p *testnet.Proxy) { p.Throttle(size) })
		b.must(b.tryFollow(a.url()))
		for left := uint32(3); left > 0; left-- {
			b.await(fmt.Sprint(left, " lagging queues"), func(st *adminv1.Standby) bool { return st.GetLaggingCount() == left })
		}
		b.awaitCopy()
	})
}
