//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
	"github.com/brokerd/brokerd/test/kit/testsite"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// siteMaker opens a vhost of one broker.
type siteMaker func(t *testing.T, vhost string) *testsite.Site

func sitesAt(amqp, http string) siteMaker {
	return func(t *testing.T, vhost string) *testsite.Site { return testsite.New(t, amqp, http, "fed-"+vhost) }
}

func startSites(t *testing.T) siteMaker {
	http := testnet.FreeAddress(t)
	return sitesAt(startBroker(t, "--http-listen", http).addr, http)
}

func TestFederationWithRabbitMQ(t *testing.T) {
	t.Parallel()
	r := rabbit.Get(t)
	ours, theirs := startSites(t), sitesAt(r.AMQP, r.HTTP)
	for way, ends := range map[string][2]siteMaker{"from": {theirs, ours}, "to": {ours, theirs}} {
		t.Run("exchange "+way, func(t *testing.T) { testsite.Exchange(t, ends[0](t, way), ends[1](t, way), exchange.Upstream) })
		for _, kind := range []string{"classic", "quorum"} {
			t.Run(kind+" queue "+way, func(t *testing.T) { testsite.Queue(t, ends[0](t, way+kind), ends[1](t, way+kind), kind) })
		}
	}
	t.Run("new buffer", func(t *testing.T) { testsite.ReplaceBuffer(t, theirs(t, "buffer"), ours(t, "buffer")) })
	for _, hops := range []int{1, 2, 9} {
		t.Run(fmt.Sprint("ring with max-hops ", hops), func(t *testing.T) {
			a, b := fmt.Sprint("a", hops), fmt.Sprint("b", hops)
			testsite.Ring(t, hops, ours(t, a), theirs(t, a), ours(t, b), theirs(t, b))
		})
	}
}

// TestFederationWithoutPlugin has an upstream that does not know x-federation-upstream.
func TestFederationWithoutPlugin(t *testing.T) {
	t.Parallel()
	for _, version := range size([]testrabbit.Version{testrabbit.V3}, []testrabbit.Version{testrabbit.V3, testrabbit.V4}) {
		r := testrabbit.New(t, testrabbit.Options{Version: version})
		testsite.Exchange(t, sitesAt(r.AMQP, r.HTTP)(t, "v"), startSites(t)(t, "v"), exchange.Fanout)
	}
}

// TestFederationSurvivesItsNode kills the node of each kind of link while messages travel.
func TestFederationSurvivesItsNode(t *testing.T) {
	t.Parallel()
	origin, g := startSites(t), newGroup(t, 3)
	var nodes []siteMaker
	for _, m := range g.nodes {
		http := testnet.FreeAddress(t)
		m.set("http.listen", http)
		nodes = append(nodes, sitesAt(m.addr, http))
	}
	g.start()
	for _, c := range []struct{ queue, exchange string }{{"in", "fed"}, {"fedq", ""}} {
		up, down := origin(t, c.queue), nodes[0](t, c.queue)
		if down.Queue(c.queue, "quorum"); c.exchange != "" {
			down.Queue(c.queue, "quorum", c.queue)
		}
		down.Upstream("up", up.URI, `"prefetch-count": 20`)
		down.Federate("federation-upstream", "up")
		link := down.AwaitLinks(1, "running")[0]
		victim := slices.IndexFunc(g.nodes, func(m *member) bool { return m.name == link.Node })
		down = nodes[(victim+1)%3](t, c.queue)
		down.API("DELETE", "federation-links/vhost/VHOST/"+link.ID+"/"+link.Node+"/restart", "", nil)
		down.AwaitLinks(1, "running")

		bodies, in := testsite.Numbers(2000), down.Inbox(c.queue, 100)
		up.Send(c.exchange, c.queue, bodies[:1500]...)
		in.Expect("0")
		g.nodes[victim].kill()
		up.Send(c.exchange, c.queue, bodies[1500:]...)
		for next := 1; next < len(bodies); {
			d := in.Next()
			if n, _ := strconv.Atoi(string(d.Body)); n == next {
				next++
			} else if n > next || !d.Redelivered && testsite.Hop(d)["redelivered"] != true {
				t.Fatalf("queue %s: got %d with %v, want %d or a marked repeat", c.queue, n, d.Headers, next)
			}
		}
		testwait.Until(t, "another node has the link", func() bool { return down.AwaitLinks(1, "running")[0].Node != link.Node })
		g.nodes[victim].start()
		g.awaitLinks()
	}
}
