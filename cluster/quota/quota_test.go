package quota

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// cluster simulates three nodes. All sleeps are on the clock of synctest.
type cluster struct {
	t      *testing.T
	nodes  [3]Ledger
	down   [3]atomic.Bool
	stored atomic.Int64 // on node 0
}

var shop = Owner{Name: "shop"}

func simulate(t *testing.T, run func(c *cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t}
		for i := range c.nodes {
			go func() {
				for tasks.Sleep(t.Context(), Interval+time.Duration(i)*time.Millisecond) && !c.down[i].Load() {
					stored := c.nodes[i].ToMeasure()
					if i == 0 {
						stored[shop.Name] = c.stored.Load()
					}
					m := c.nodes[i].Tick(len(c.nodes), stored, nil)
					c.nodes[(i+1)%3].Receive(fmt.Sprint(i), m)
					c.nodes[(i+2)%3].Receive(fmt.Sprint(i), m)
				}
			}()
		}
		run(c)
	})
}

func (c *cluster) set(o Owner, kind Kind, n int64) {
	limits := [kinds]int64{-1, -1, -1}
	limits[kind] = n
	for i := range c.nodes {
		c.nodes[i].Set(o, func(k Kind) int64 { return limits[k] })
	}
}

type publisher struct {
	sent atomic.Int64
	stop func()
}

// publish sends loads that cost n of every kind, with a pause after each.
func (c *cluster) publish(node int, user string, n uint64, pause time.Duration) *publisher {
	ctx, stop := context.WithCancel(c.t.Context())
	p := &publisher{stop: stop}
	go func() {
		var client Client
		for l := new(Load); ctx.Err() == nil; {
			l.Cost = [kinds]uint64{n, n, n}
			if w := client.Admit(c.nodes[node].Tenant(shop.Name, user), l, func() bool { return user == "worker" }); w.Over != nil {
				select {
				case <-w.Over:
				case <-ctx.Done():
					l.Withdraw()
				}
				continue
			}
			l = new(Load)
			p.sent.Add(int64(n))
			c.stored.Add(int64(n))
			tasks.Sleep(ctx, pause)
		}
	}()
	return p
}

func (c *cluster) near(what string, got, want float64) {
	c.t.Helper()
	if math.Abs(got-want) > 0.05*want {
		c.t.Errorf("%s: got %.1f, want %.1f within 5%%", what, got, want)
	}
}

type rates map[*publisher]float64

// expect lets the shares settle, and then measures for some seconds.
func (c *cluster) expect(what string, seconds int, want rates) {
	c.t.Helper()
	time.Sleep(4 * time.Second) // on the fake clock
	for p := range want {
		p.sent.Store(0)
	}
	time.Sleep(time.Duration(seconds) * time.Second) // on the fake clock
	for p, rate := range want {
		c.near(what, float64(p.sent.Load())/float64(seconds), rate)
	}
}

const instant = 50 * time.Microsecond

func TestSharesFollowDemand(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.set(shop, Messages, 10_000)
		a := c.publish(0, "u", 100, instant)
		c.expect("alone", 3, rates{a: 10_000})
		light := c.publish(1, "u", 10, 10*time.Millisecond)
		c.expect("beside a light one", 3, rates{a: 9000, light: 1000})
		b, d := c.publish(2, "u", 100, instant), c.publish(2, "u", 20, instant)
		c.expect("three busy ones", 3, rates{a: 3000, b: 3000, d: 3000, light: 1000})
		s := c.nodes[1].Of(shop)[0]
		if c.near("status", float64(s.Used), 10_000); !s.Reached {
			c.t.Error("the quota is not shown as reached")
		}
		c.down[2].Store(true)
		c.expect("after the loss of a node", 3, rates{a: 9000, light: 1000})
		light.stop()
		c.set(shop, Messages, 0)
		c.expect("at a limit of 0", 1, rates{a: 0})
		c.set(shop, Messages, 2000)
		c.expect("at a new limit", 3, rates{a: 2000})
	})
}

func TestOneAtATimeGetsItsShare(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.set(shop, Messages, 4000)
		c.expect("rate", 2, rates{c.publish(0, "u", 40, instant): 2000, c.publish(0, "u", 1, 2*instant): 2000})
	})
}

func TestUserWithinVHost(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.set(shop, Messages, 1000)
		c.set(Owner{true, "ann"}, Bytes, 200)
		c.expect("rate", 5, rates{c.publish(0, "ann", 2, instant): 100, c.publish(1, "ann", 2, instant): 100, c.publish(2, "bob", 10, instant): 800})
	})
}

func TestLoadsAboveTheRate(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.set(shop, Bytes, 1000)
		c.expect("rate", 200, rates{c.publish(0, "u", 3000, instant): 500, c.publish(1, "u", 3000, instant): 500})
	})
}

func TestStoredBytes(t *testing.T) {
	simulate(t, func(c *cluster) {
		settles := func(what string, want float64) {
			time.Sleep(10 * time.Second) // on the fake clock
			c.near(what, float64(c.stored.Load()), want)
		}
		c.set(shop, Stored, 100_000)
		for node := range 3 {
			c.publish(node, "u", 1000, instant)
		}
		settles("flooded", 100_000)
		c.stored.Store(0)
		settles("purged and flooded again", 100_000)
		c.publish(1, "worker", 1000, instant)
		settles("with the reserve", 112_000)
		c.set(shop, Stored, 90_000)
		settles("with the reserve of a lowered limit", 121_000)
	})
}

func TestLentQuotaOutlastsItsDebt(t *testing.T) {
	simulate(t, func(c *cluster) {
		l := &c.nodes[1]
		l.Lend(shop, func(k Kind) int64 { return [kinds]int64{1, -1, -1}[k] })
		new(Client).Admit(l.Tenant(shop.Name, ""), &Load{Cost: [kinds]uint64{30}}, nil)
		if tasks.Sleep(c.t.Context(), 29*time.Second); !l.Active() {
			c.t.Error("the debt is forgotten")
		}
		if tasks.Sleep(c.t.Context(), 2*lentLife); l.Active() || len(l.lent) > 0 {
			c.t.Error("an idle quota stays")
		}
	})
}
