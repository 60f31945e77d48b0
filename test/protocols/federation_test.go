package protocols

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testsite"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// broker is a cluster of one node. All have the same default name.
type broker struct {
	*node.Node
	t *testing.T
}

func startFederated(t *testing.T) broker {
	return broker{testcluster.StartOne(t, func(c *config.Config) {
		c.Node.Name, c.HTTP.Listen, c.Cluster.Listen, c.Memory.Limit = "host", "127.0.0.1:0", "", 4<<30
	}).Node(), t}
}

func (b broker) site(vhost string) *testsite.Site {
	return testsite.New(b.t, b.Addrs()[0], b.HTTPAddr(), vhost)
}

func TestExchangesAndQueues(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"socket", "local"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				b := startFederated(t)
				for _, kind := range []string{"exchange", "classic", "quorum"} {
					up, down := b.site("up-"+kind), b.site(kind)
					if way == "local" {
						up.URI = "amqp:///" + up.VHost
					}
					if kind == "exchange" {
						testsite.Exchange(t, up, down, exchange.Upstream)
					} else {
						testsite.Queue(t, up, down, kind)
					}
				}
			})
		})
	}
}

func TestClustersOfOneName(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		a, b, c := startFederated(t), startFederated(t), startFederated(t)
		for _, hops := range []int{1, 2, 9} {
			vhost := fmt.Sprint(hops)
			testsite.Ring(t, hops, a.site(vhost), b.site(vhost), c.site(vhost))
		}
		up, downs := a.site("v"), []*testsite.Site{b.site("v"), c.site("v")}
		for _, down := range downs {
			down.Queue("in", "classic", "k")
			down.Upstream("up", strings.TrimSuffix(up.URI, "/v")) // the vhost defaults to the downstream's
			down.Federate("federation-upstream", "up")
			down.AwaitLinks(1, "running")
		}
		up.Send("fed", "k", "1", "2")
		for _, down := range downs {
			down.Inbox("in", 9).Expect("1", "2") // each has its own buffer
		}
	})
}

func TestBufferOutlivesTheLink(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startFederated(t)
		up, down, proxy := b.site("up"), b.site("down"), testnet.NewProxy(t, b.Addrs()[0])
		uri := "amqp://guest:guest@" + proxy.Address() + "/up"
		const buffer = "federation: fed -> C:down:fed"
		down.API("PUT", "cluster-name", `{"name": "C"}`, nil)
		down.Queue("in", "classic", "k", "stale")
		down.Upstream("up", uri)
		down.Federate("federation-upstream", "up")
		down.AwaitLinks(1, "running")
		in := down.Inbox("in", 9)
		for _, c := range []struct {
			name, gate string
			change     func()
		}{
			{"unbound", " A", func() { testmust.Succeed(t, down.QueueUnbind("in", "stale", "fed", nil)) }},
			{"switch interrupted", " B", func() {
				testmust.Succeed(t, up.ExchangeDeclare(buffer+" B", "fanout", true, true, true, false, nil))
				testmust.Succeed(t, up.ExchangeBind(buffer+" B", "stale", "fed", false, nil))
			}},
			{"other arguments", " A", func() {
				down.Upstream("up", uri, `"queue-type": "quorum"`, `"expires": 600000`, `"message-ttl": 500000`)
			}},
		} {
			proxy.Cut()
			if l := down.AwaitLinks(1, "error")[0]; l.Error == "" || strings.Contains(l.Error, "guest") {
				t.Errorf("status %+v", l)
			}
			up.AwaitQueue(buffer, 0, 0)
			up.Send("fed", "k", c.name)
			c.change()
			proxy.Mend()
			in.Expect(c.name)
			testwait.Until(t, "the message has left the buffer", func() bool {
				q := b.Broker().State().Queue("up", buffer)
				if q == nil || c.name == "other arguments" && q.Type != "quorum" {
					return false
				}
				stats, _ := b.Broker().QueueStats(q.ID)
				return stats.Unacked == 0 && stats.Consumers == 1
			})
			if got := up.AwaitMirrored("k")[0].Destination; got != buffer+c.gate {
				t.Errorf("%s: the gate is %q, want%s", c.name, got, c.gate)
			}
		}
		_, err := up.QueueDeclare(buffer, true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-expires": 600000, "x-message-ttl": 500000})
		testmust.Succeed(t, err)
	})
}

func TestBufferIsReplacedWithoutAGap(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	b := startFederated(t)
	testsite.ReplaceBuffer(t, b.site("up"), b.site("down"))
}

func TestRenameKeepsTheBacklog(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startFederated(t)
		up, down := b.site("up"), b.site("down")
		down.API("PUT", "cluster-name", `{"name": "C"}`, nil)
		down.API("PUT", "policies/VHOST/full", `{"pattern": "^in", "definition": {"max-length": 1, "overflow": "reject-publish"}}`, nil)
		down.Queue("in", "classic", "k")
		down.Upstream("up", up.URI, `"prefetch-count": 1`)
		down.Federate("federation-upstream", "up")
		down.AwaitLinks(1, "running")
		up.Send("fed", "k", "0", "1", "2")
		down.AwaitLinks(1, "blocked")
		down.API("PUT", "cluster-name", `{"name": "D"}`, nil)
		testwait.Until(t, "a second buffer", func() bool {
			var queues []struct{}
			up.API("GET", "queues/VHOST", "", &queues)
			return len(queues) == 2
		})
		up.Send("fed", "k", "3")
		up.AwaitQueue("federation: fed -> C:down:fed", 2, 0)
	})
}

func TestInterruptedReplacement(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startFederated(t)
		up, down := b.site("up"), b.site("down")
		const buffer = "federation: fed -> C:down:fed"
		down.API("PUT", "cluster-name", `{"name": "C"}`, nil)
		down.API("PUT", "policies/VHOST/full", `{"pattern": "^in", "definition": {"max-length": 1, "overflow": "reject-publish"}}`, nil)
		down.Queue("in", "classic", "k")
		down.Upstream("up", up.URI, `"prefetch-count": 1`)
		down.Federate("federation-upstream", "up")
		down.AwaitLinks(1, "running")
		up.Send("fed", "k", "0", "1")
		down.AwaitLinks(1, "blocked")
		// The link is stuck in the old buffer twice, and then in the spare queue twice.
		for i, body := range []string{"2", "3", "4", "5"} {
			if i == 2 {
				_, _, err := down.Get("in", true)
				testmust.Succeed(t, err)
				up.AwaitQueue(buffer+" S", 1, 1)
			}
			down.Upstream("up", up.URI, `"prefetch-count": 1, "expires": 600000, "consumer-tag": "`+body+`"`)
			down.AwaitLinks(1, "blocked")
			up.Send("fed", "k", body)
		}
		down.Inbox("in", 9).Expect("1", "2", "3", "4", "5")
	})
}

func TestBindingsAreRepeated(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startFederated(t)
		up, down := b.site("up"), b.site("down")
		down.Queue("in", "classic", "k")
		down.Upstream("up", up.URI)
		down.Federate("federation-upstream", "up")
		down.AwaitLinks(1, "running")
		testmust.Succeed(t, up.ExchangeDelete("fed", false, false))
		testmust.Succeed(t, up.ExchangeDeclare("fed", "topic", true, false, false, false, nil))
		time.Sleep(30 * time.Second) // until the link repeats its bindings
		up.AwaitMirrored("k")
		up.Send("fed", "k", "again")
		down.Inbox("in", 9).Expect("again")
	})
}

func TestIdleLinkLetsItsUpstreamExpire(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startFederated(t)
		up, down := b.site("up"), b.site("down")
		up.Queue("fedq", "classic")
		up.Send("", "fedq", "waiting")
		_, err := down.QueueDeclare("fedq", true, false, false, false, amqp.Table{"x-expires": 600000})
		testmust.Succeed(t, err)
		down.Upstream("up", up.URI)
		down.Federate("federation-upstream", "up")
		down.AwaitLinks(1, "running")
		// The time is longer than the interval at which a link asks for a backlog.
		up.API("PUT", "policies/VHOST/expire", `{"pattern": "", "definition": {"expires": 2300}}`, nil)
		testwait.Until(t, "the queue has expired", func() bool { return b.Broker().State().Queue("up", "fedq") == nil })
	})
}

func TestSets(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startFederated(t)
		up, down := b.site("up"), b.site("down")
		long := strings.Repeat("x", 255)
		down.Queue("in", "classic", "k")
		down.Upstream("up", up.URI, `"ack-mode": "no-ack"`)
		down.Upstream("unused", up.URI)
		down.API("PUT", "parameters/federation-upstream-set/VHOST/s", `{"value": [{"upstream": "missing"}, {"upstream": "up"}, {"upstream": "up"},
		{"upstream": "up", "exchange": "`+long+`", "ack-mode": "on-publish", "resource-cleanup-mode": "never"}]}`, nil)
		down.Federate("federation-upstream-set", "s")
		down.AwaitLinks(2, "running")
		in := down.Inbox("in", 9)
		for _, name := range []string{"fed", long} {
			up.Send(name, "k", name)
			in.Expect(name)
		}
		testmust.Succeed(t, down.ExchangeDelete("fed", false, false))
		testwait.Until(t, "the links have disconnected", func() bool { return b.Broker().VHostUsage("up").Connections == 1 })
		if left := slices.Collect(b.Broker().State().QueuesIn("up")); len(left) != 1 || !strings.Contains(left[0].Name, "xxx") {
			t.Errorf("upstream has %+v, want only the buffer that is never cleaned up", left)
		}
	})
}

func TestMessagesFollowTheConsumer(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startFederated(t)
		sites := []*testsite.Site{b.site("a"), b.site("b")}
		for i, s := range sites {
			s.Queue("fedq", "classic")
			s.Queue("copy", "classic")
			s.Upstream("other", sites[1-i].URI)
			s.Federate("federation-upstream", "other")
			s.AwaitLinks(1, "running")
		}
		sites[1].API("POST", "brokerd/queues/VHOST/fedq/convert", `{"type": "quorum"}`, nil)
		message := amqp.Publishing{Headers: amqp.Table{"CC": []any{"copy"}}}
		for turn := range 4 {
			from, to := sites[turn%2], sites[1-turn%2]
			testmust.Succeed(t, from.Publish("", "fedq", false, false, message))
			d := to.Inbox("fedq", 9).Next()
			trail, _ := d.Headers["x-received-from"].([]any)
			if len(trail) != min(turn+1, 2) || testsite.Hop(d)["visit-count"] != int64(1+turn/2) || d.Headers["x-original-cc"] == nil {
				t.Errorf("turn %d: headers %v", turn, d.Headers)
			}
			message.Headers = d.Headers
			testmust.Succeed(t, to.Cancel("fedq", false))
			from.AwaitQueue("fedq", 0, 0)
		}
		sites[1].AwaitQueue("copy", 0, 0)
	})
}

func TestLinksThatMustNotRun(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		b := startFederated(t)
		s := b.site("v")
		s.Queue("fedq", "classic", "k")
		_, err := b.Broker().Admin().PutParameter(cluster.HoldBack(t.Context()),
			meta.Parameter{VHost: "v", Component: "federation-upstream", Name: "old", Value: []byte(`{"uri": "amqp://"}`)})
		testmust.Succeed(t, err)
		s.Federate("federation-upstream", "old")
		if l := s.AwaitLinks(2, "disabled")[0]; !strings.Contains(l.Error, "brokerctl federation enable") {
			t.Errorf("status %+v, want the command", l)
		}
		s.Upstream("old", s.URI)
		if l := s.AwaitLinks(2, "error")[0]; !strings.Contains(l.Error, "its own upstream") {
			t.Errorf("status %+v, want the cause", l)
		}
	})
}

func TestInvalidParameters(t *testing.T) {
	t.Parallel()
	b := startFederated(t).Broker()
	_, err := b.Admin().PutVHost(t.Context(), meta.VHost{Name: "closed"})
	testmust.Succeed(t, err)
	for _, c := range []struct{ suffix, value, want string }{
		{"", `{}`, "uri"},
		{"", `[]`, "object"},
		{"", `{"uri": []}`, "uri"},
		{"", `{"uri": "http://me:secret@"}`, "amqp://"},
		{"", `{"uri": "amqp:///closed"}`, "closed"},
		{"", `{"uri": "amqp://", "max-hop": 1}`, "max-hop"},
		{"", `{"uri": "amqp://", "max-hops": 0}`, "max-hops"},
		{"", `{"uri": "amqp://", "queue-type": "stream"}`, "quorum"},
		{"-set", `{"upstream": "u"}`, "list"},
		{"-set", `[{"exchange": "x"}]`, "name of an upstream"},
		{"-set", `[{"upstream": "u", "uri": "amqp:///closed"}]`, "uri"},
	} {
		_, err := b.Admin().PutParameter(cluster.WithAuthor(t.Context(), meta.Author{Name: "guest"}),
			meta.Parameter{VHost: "/", Component: "federation-upstream" + c.suffix, Name: "n", Value: []byte(c.value)})
		if _, ok := errors.AsType[*cluster.ArgumentError](err); !ok || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want a refusal with %q", c.value, err, c.want)
		}
	}
}
