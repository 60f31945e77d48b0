package testsite

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func expectFields(t *testing.T, got, want amqp.Table) {
	t.Helper()
	for name, value := range want {
		if got[name] != value {
			t.Errorf("%s is %#v in %v, want %#v", name, got[name], got, value)
		}
	}
}

func (s *Site) publicURI() string { return strings.Replace(s.URI, "guest:guest@", "", 1) }

// Exchange federates an exchange, changes its bindings, and ends the federation. gateType is the
// type that the link's own exchange must have upstream.
func Exchange(t *testing.T, up, down *Site, gateType string) {
	down.Queue("in", "classic", "a.*")
	down.Queue("other", "classic", "a.*")
	down.Upstream("up", up.URI)
	down.Federate("federation-upstream", "up")
	down.AwaitLinks(1, "running")
	var gate, cluster struct{ Name, Type string }
	up.API("GET", "exchanges/VHOST/"+up.AwaitMirrored("a.*")[0].Destination, "", &gate)
	if gate.Type != gateType {
		t.Errorf("the gate is %+v, want the type %s", gate, gateType)
	}
	in := down.Inbox("in", 100)
	up.Send("fed", "b", "unwanted")
	up.Send("fed", "a.1", Numbers(200)...)
	d := in.Expect(Numbers(200)...)
	if d.Exchange != "fed" || d.RoutingKey != "a.1" || d.UserId != "" || d.DeliveryMode != amqp.Persistent {
		t.Errorf("delivered as %+v", d)
	}
	up.API("GET", "cluster-name", "", &cluster)
	expectFields(t, Hop(d), amqp.Table{"uri": up.publicURI(), "exchange": "fed", "redelivered": false, "cluster-name": cluster.Name, "vhost": up.VHost})

	testmust.Succeed(t, down.QueueUnbind("in", "a.*", "fed", nil))
	down.Queue("in", "classic", "b")
	up.AwaitMirrored("a.*", "b")
	testmust.Succeed(t, down.QueueUnbind("other", "a.*", "fed", nil))
	up.AwaitMirrored("b")
	up.Send("fed", "b", "wanted")
	in.Expect("wanted")

	down.API("DELETE", "policies/VHOST/federate", "", nil)
	down.AwaitLinks(0, "")
	up.AwaitMirrored()
	var queues []struct{ Name string }
	up.await("the buffer is deleted", &queues, func() bool {
		up.API("GET", "queues/VHOST", "", &queues)
		return len(queues) == 0
	})
}

// Queue federates a queue of a type. Messages move only for a consumer with room.
func Queue(t *testing.T, up, down *Site, kind string) {
	down.Queue("fedq", kind)
	down.Upstream("up", up.URI, `"prefetch-count": 10`, `"trust-user-id": true`)
	down.Federate("federation-upstream-set", "all")
	down.AwaitLinks(1, "running")
	up.Queue("fedq", kind, "k")
	up.Send("fed", "k", Numbers(200)...)
	up.AwaitQueue("fedq", 200, 0)

	in := down.Inbox("fedq", 3)
	d := in.Expect("0")
	if d.Exchange != "" || d.RoutingKey != "fedq" || d.UserId != "guest" {
		t.Errorf("delivered as %+v", d)
	}
	expectFields(t, d.Headers, amqp.Table{"x-original-exchange": "fed", "x-original-routing-key": "k"})
	expectFields(t, Hop(d), amqp.Table{"uri": up.publicURI(), "queue": "fedq", "redelivered": false, "visit-count": int64(1)})
	var q amqp.Queue
	up.await("the link pauses for the busy consumer", &q, func() bool {
		q, _ = up.QueueDeclarePassive("fedq", true, false, false, false, nil) // the next call would fail too
		return q.Consumers == 0
	})
	in.Expect(Numbers(200)[1:]...)

	up.AwaitQueue("fedq", 0, 1)
	own := up.Inbox("fedq", 100)
	up.Send("", "fedq", Numbers(10)...)
	own.Expect(Numbers(10)...) // the upstream's consumers go first
	testmust.Succeed(t, down.Cancel("fedq", false))
	up.AwaitQueue("fedq", 0, 1)
}

// Ring makes each site the upstream of the next. A message must reach the sites within maxHops
// exactly once, and no other.
func Ring(t *testing.T, maxHops int, sites ...*Site) {
	n, reach := len(sites), min(maxHops, len(sites)-1)
	var inboxes []Inbox
	for i, s := range sites {
		s.Queue("in", "classic", "all", fmt.Sprint(i))
		s.Upstream("previous", sites[(i+n-1)%n].URI, fmt.Sprint(`"max-hops": `, maxHops))
		s.Federate("federation-upstream-pattern", "^prev")
		inboxes = append(inboxes, s.Inbox("in", 100))
	}
	for i, s := range sites {
		var keys []string
		for hops := 1; hops <= reach; hops++ {
			keys = append(keys, "all", fmt.Sprint((i+hops)%n))
		}
		slices.Sort(keys)
		s.AwaitMirrored(keys...)
	}
	// A stray copy would arrive ahead of a message of the second round.
	for turn := range 2 * n {
		sites[turn%n].Send("fed", "all", fmt.Sprint(turn))
		for hops := range reach + 1 {
			d := inboxes[(turn+hops)%n].Expect(fmt.Sprint(turn))
			if trail, _ := d.Headers["x-received-from"].([]any); len(trail) != hops {
				t.Errorf("after %d hops: %v", hops, trail)
			}
		}
	}
	sites[0].Send("fed", fmt.Sprint(reach), "only the farthest wants it")
	inboxes[reach].Expect("only the farthest wants it")
}

// ReplaceBuffer changes the arguments of an exchange link's buffer under traffic. down is brokerd.
func ReplaceBuffer(t *testing.T, up, down *Site) {
	down.Queue("in", "classic", "k")
	down.Upstream("up", up.URI)
	down.Federate("federation-upstream", "up")
	down.AwaitLinks(1, "running")
	in := down.Inbox("in", 100)
	for _, change := range []string{`"queue-type": "quorum"`, `"message-ttl": 600000`} {
		gate, sent := up.AwaitMirrored("k")[0], 0
		down.Upstream("up", up.URI, change)
		up.await("the link has a new gate", &sent, func() bool {
			for range 40 {
				up.Send("fed", "k", fmt.Sprint(sent))
				sent++
			}
			return up.AwaitMirrored("k")[0] != gate
		})
		up.Send("fed", "k", "end")
		in.Expect(append(Numbers(sent), "end")...)
	}
	var all []struct{ Name string }
	up.API("GET", "exchanges/VHOST", "", &all)
	if strings.Count(fmt.Sprint(all), "federation: ") != 1 {
		t.Errorf("the upstream has %v, want only the gate of the link", all)
	}
}
