package protocols

import (
	"slices"
	"testing"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestReadersOfBindingsKnowAllSubscriptions(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	nodes := startMQTTCluster(t, func(c *config.Config) { c.HTTP.Listen = "127.0.0.1:0" })
	s := nodes[0]
	s.request("guest", "PUT /api/vhosts/up", "{}", "^20")
	s.request("guest", "PUT /api/permissions/up/guest", `{"configure":".*","write":".*","read":".*"}`, "^20")
	s.request("guest", "PUT /api/parameters/federation-upstream/%2F/up", `{"value":{"uri":"amqp://guest:guest@`+s.Addrs()[0]+`/up"}}`, "^20")
	s.request("guest", "PUT /api/policies/%2F/f", `{"pattern":"^amq.topic$","definition":{"federation-upstream":"up"}}`, "^20")
	mirrored := func(want ...string) {
		testwait.Until(t, "the mirrored bindings", func() bool {
			var keys []string
			for b := range s.Broker().State().BindingsFrom("up", "amq.topic") {
				keys = append(keys, b.RoutingKey)
			}
			slices.Sort(keys)
			return slices.Equal(keys, want)
		})
	}
	kept := s.dial("kept", resuming).subscribe(0, "v1.0/a")
	mirrored("v1.0.a", "v1/0.a")
	b, c := nodes[1].dial("b").subscribe(0, "b/+"), nodes[2].dial("c").subscribe(0, "v2.0/#")
	mirrored("b.*", "v1.0.a", "v1/0.a", "v2.0.#")
	p := s.dial("p", credentials("up:guest", "guest"))
	for _, topic := range []string{"v1.0/a", "b/1", "v2.0/c"} {
		p.publish(message(topic, "m", 1))
	}
	kept.expect("v1/0/a", "m", 0)
	b.expect("b/1", "m", 0)
	c.expect("v2/0/c", "m", 0)

	s.request("guest", "GET /api/brokerd/topology/%2F?exchange=amq.topic", "", `"destination":"amq.mqtt@[^}]*"routing_key":"b\.\*".*"type":"mqtt"`)
	for key, binding := range map[string]string{"v2.0.c": "v2.0.#", "v1.0.a": "v1/0.a"} {
		s.request("guest", "POST /api/brokerd/explain/%2F", `{"exchange":"amq.topic","routing_key":"`+key+`"}`,
			`"routing_key":"`+binding+`","arguments":{[^m]*(mqtt[^m]*)*"matched":true`)
	}
	c.disconnect()
	mirrored("b.*", "v1.0.a", "v1/0.a")
}
