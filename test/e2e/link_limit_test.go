//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testsite"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const limitOfTwo = `{"pattern": "", "apply-to": "queues", "definition": {"delivery-limit": 2}}`

// shovelFrom defines a shovel from the queue "from" of a site to the local queue "to".
func shovelFrom(up, down *testsite.Site, protocol string) {
	source := `"src-queue": "from"`
	if protocol == "amqp10" {
		source = `"src-address": "/queues/from"`
	}
	down.API("PUT", "parameters/shovel/VHOST/s", fmt.Sprintf(`{"value": {"src-protocol": %q, "src-uri": %q, %s,
		"dest-uri": "amqp:///%s", "dest-queue": "to"}}`, protocol, up.URI, source, down.VHost), nil)
}

// TestLinksSpareTheDeliveryLimit restarts and kills links whose destination is full, more often than
// their source, a quorum queue of RabbitMQ or brokerd, takes a message back.
func TestLinksSpareTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	r := rabbit.Get(t)
	for broker, origin := range map[string]siteMaker{"rabbitmq": sitesAt(r.AMQP, r.HTTP), "brokerd": startSites(t)} {
		for _, kind := range []string{"amqp091", "amqp10", "federation"} {
			t.Run(broker+" "+kind, func(t *testing.T) {
				t.Parallel()
				g, http, vhost := newGroup(t, 1), testnet.FreeAddress(t), "limit-"+kind
				m := g.nodes[0]
				m.set("http.listen", http)
				g.start()
				up, down := origin(t, vhost), sitesAt(m.addr, http)(t, vhost)
				up.API("PUT", "policies/VHOST/limit", limitOfTwo, nil)
				down.API("PUT", "policies/VHOST/full", `{"pattern": "^to$", "apply-to": "queues",
					"definition": {"max-length": 0, "overflow": "reject-publish"}}`, nil)
				down.Queue("to", "classic", "from")
				bodies := testsite.Numbers(50)
				if kind == "federation" {
					down.Upstream("up", up.URI, `"queue-type": "quorum"`)
					down.Federate("federation-upstream", "up")
					down.AwaitLinks(1, "running")
					up.Send("fed", "from", bodies...)
				} else {
					up.Queue("from", "quorum")
					up.Send("", "from", bodies...)
					shovelFrom(up, down, kind)
				}
				last := m.awaitLinkState(adminv1.LinkState_LINK_STATE_BLOCKED, "full")
				for i := range 6 {
					if i%2 == 0 {
						m.kill()
						m.start()
					} else {
						conn, done := m.administrator()
						_, err := adminv1.NewLinkServiceClient(conn).RestartLink(t.Context(),
							&adminv1.RestartLinkRequest{Vhost: last.GetVhost(), Name: last.GetName()})
						done()
						testmust.Succeed(t, err)
					}
					before := last.GetSince().AsTime()
					testwait.Until(t, "blocked anew", func() bool {
						last = m.awaitLinkState(adminv1.LinkState_LINK_STATE_BLOCKED, "full")
						return last.GetSince().AsTime().After(before)
					})
				}
				down = sitesAt(m.addr, http)(t, vhost)
				if broker == "rabbitmq" && kind == "amqp091" {
					down.API("DELETE", "parameters/shovel/VHOST/s", "", nil)
					testwait.Until(t, "the doctor finds the parked messages", func() bool {
						out, _ := m.ctl("doctor") // it fails if it finds something
						return strings.Contains(out, "has parked messages")
					})
					shovelFrom(up, down, kind)
				}
				down.API("DELETE", "policies/VHOST/full", "", nil)
				// Messages on their way may overtake a refused one, and a kill may repeat some.
				in, seen := down.Inbox("to", 100), make(map[string]bool)
				for len(seen) < len(bodies) {
					seen[string(in.Next().Body)] = true
				}
			})
		}
	}
}

// TestLostNodeIsNoFailedDelivery drains and kills the node of a shovel that holds messages of its own
// cluster. Their queue would drop them at the first failed delivery.
func TestLostNodeIsNoFailedDelivery(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	asked := g.nodes[0]
	for name, limit := range map[string]int{"from": 0, "to": -1} {
		_, err := asked.channel().QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": limit})
		testmust.Succeed(t, err)
	}
	asked.publishAll("from", 30)
	asked.storeParameter("shovel", "s", shovelValue("amqp://", "from", "amqp://", `"dest-exchange": "amq.fanout"`))
	var owner *member
	moved := func() {
		testwait.Until(t, "another node holds the messages", func() bool {
			node := asked.awaitLinkState(adminv1.LinkState_LINK_STATE_BLOCKED, "to no queue").GetNode()
			i := slices.IndexFunc(g.nodes, func(m *member) bool { return m.name == node && m != owner })
			if i >= 0 {
				owner, asked = g.nodes[i], g.nodes[(i+1)%3]
			}
			return i >= 0
		})
	}
	moved()
	drained := owner
	_, err := drained.ctl("nodes", "drain", "--yes")
	testmust.Succeed(t, err)
	moved()
	_, err = drained.ctl("nodes", "resume")
	testmust.Succeed(t, err)
	owner.kill()
	moved()
	ch := drained.channel()
	testmust.Succeed(t, ch.QueueBind("to", "", "amq.fanout", false, nil))
	collect(t, ch, "to", "", true, nil).awaitShovelled(t, 30)
}

// TestShovelPassesWhatRabbitMQCannotConvert reads by AMQP 1.0 a queue with a decimal header in it.
func TestShovelPassesWhatRabbitMQCannotConvert(t *testing.T) {
	t.Parallel()
	r := rabbit.Get(t)
	up, down := sitesAt(r.AMQP, r.HTTP)(t, "decimal"), startSites(t)(t, "decimal")
	up.Queue("from", "quorum") // with the default delivery limit
	down.Queue("to", "classic")
	bodies, price := testsite.Numbers(20), amqp.Decimal{Scale: 2, Value: 1999}
	up.Send("", "from", bodies[:10]...)
	testmust.Succeed(t, up.Publish("", "from", false, false, amqp.Publishing{Headers: amqp.Table{"price": price}, Body: []byte("odd")}))
	up.Send("", "from", bodies[10:]...)
	shovelFrom(up, down, "amqp10")
	in, seen := down.Inbox("to", 100), make(map[string]bool)
	for len(seen) <= len(bodies) {
		d := in.Next()
		if seen[string(d.Body)] = true; string(d.Body) == "odd" && d.Headers["price"] != price {
			t.Errorf("got the headers %v", d.Headers)
		}
	}
}

// TestShovelReadsHeadersBeyondFrameMax has RabbitMQ send a larger frame than it has agreed to.
func TestShovelReadsHeadersBeyondFrameMax(t *testing.T) {
	t.Parallel()
	r := rabbit.Get(t)
	up, down := sitesAt(r.AMQP, r.HTTP)(t, "frame"), startSites(t)(t, "frame")
	up.Queue("from", "quorum")
	down.Queue("to", "classic")
	long := strings.Repeat("x", 20_000)
	testmust.Succeed(t, up.Publish("", "from", false, false, amqp.Publishing{Headers: amqp.Table{"long": long}}))
	up.URI += "?frame_max=8192"
	shovelFrom(up, down, "amqp091")
	if down.Inbox("to", 1).Next().Headers["long"] != long {
		t.Error("the header has changed")
	}
}
