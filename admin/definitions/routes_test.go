package definitions

import (
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

const routedTopology = `
exchanges:
  - {name: orders, type: topic}
  - {name: own, type: direct, arguments: {alternate-exchange: amq.fanout}}
  - {name: by-header, type: headers}
  - {name: later, type: x-delayed-message, arguments: {x-delayed-type: direct}}
  - {name: any, type: x-random}
queues: [{name: a}, {name: b}, {name: rest}]
policies:
  - {name: p, pattern: ^(orders|own)$, definition: {alternate-exchange: by-header}}
x-to: &to {destination_type: queue}
bindings:
  - {<<: *to, source: orders, destination: a, routing_key: a.*}
  - {source: orders, destination: later, destination_type: exchange, routing_key: "*.b"}
  - {<<: *to, source: later, destination: b, routing_key: a.b}
  - {<<: *to, source: by-header, destination: b, arguments: {country: no, n: 1}}
  - {<<: *to, source: amq.fanout, destination: rest}
  - {<<: *to, source: any, destination: a}
  - {<<: *to, source: any, destination: b}
`

// TestRoutes asks both a cluster that has the topology, and the check that needs none.
func TestRoutes(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	parse := func(files []File) *Definitions {
		t.Helper()
		d, err := ParseFiles(t.Context(), files, false)
		if err == nil {
			d, err = d.In("/")
		}
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	mustApply(t, b, parse(filesOf(routedTopology)), ApplyOptions{})
	for _, c := range []struct{ route, want string }{
		{"exchange: orders, routing_key: a.x, queues: [a]", ""},
		{"exchange: orders, routing_key: a.b, queues: [b, a], headers: {x-delay: 1000}", ""},
		{"exchange: orders, routing_key: z, queues: []", ""},
		{"exchange: orders, routing_key: z, queues: [b], headers: {country: no, n: 1}", ""},
		{"exchange: orders, routing_key: z, queues: [a], headers: {CC: [a.1]}", ""},
		{"exchange: own, queues: [rest], headers: {country: no, n: 1}", ""},
		{"exchange: any, queues: [a, b]", ""},
		{`exchange: "", routing_key: rest, queues: [rest]`, ""},
		{"exchange: amq.default, routing_key: none, queues: []", ""},
		{"exchange: orders, routing_key: a.x, queues: [a, b]", `b.yaml:2:3: expected_routes[0]: a message to "orders" with the key "a.x" does not reach "b"`},
		{"exchange: orders, routing_key: a.b, queues: [a]", `reaches "b", which is not expected; it passes the exchanges "orders", "later"`},
		{`exchange: orders, queues: [b], headers: {country: no, n: "1"}`, `does not reach "b"`},
		{"exchange: oders, queues: []", `expected_routes[0].exchange = "oders": there is no such exchange`},
	} {
		files := filesOf(routedTopology, "expected_routes:\n- {"+c.route+"}")
		_, offline := CheckFiles(t.Context(), files, CheckOptions{})
		for _, err := range []error{offline, parse(files).CheckRoutes(b.State(), b.PolicyRules(b.State()))} {
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s: got %v, want %q", c.route, err, c.want)
			}
		}
	}

	client, err := b.Open(auth.Identity{Name: "u"}.Elevate(), "/", 1)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	d := parse(filesOf("expected_routes: [{exchange: orders, routing_key: a.x, queues: [a]}]"))
	for _, c := range []struct {
		queue  cluster.QueueSpec
		counts bool
	}{
		{cluster.QueueSpec{Name: "of a connection", Exclusive: true}, false},
		{cluster.QueueSpec{Name: meta.SessionQueue("device", 1), Durable: true}, false},
		{cluster.QueueSpec{Name: "of another team", Durable: true}, true},
	} {
		if _, err := client.DeclareQueue(c.queue); err != nil {
			t.Fatal(err)
		}
		if err := client.BindQueue(cluster.BindingSpec{Source: "orders", Destination: c.queue.Name, RoutingKey: "#"}); err != nil {
			t.Fatal(err)
		}
		if err := d.CheckRoutes(b.State(), b.PolicyRules(b.State())); (err != nil) != c.counts {
			t.Errorf("with the queue %s: %v", c.queue.Name, err)
		}
	}
}
