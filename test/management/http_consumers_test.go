package management

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// pair starts a cluster of the nodes "one" and "two".
func pair(t *testing.T) [2]*httpRig {
	t.Helper()
	clustered := func(name string, join ...string) *httpRig {
		return startHTTP(t, func(c *config.Config) { c.Node.Name, c.Cluster.Listen, c.Cluster.Join = name, "127.0.0.1:0", join })
	}
	one := clustered("one")
	two := clustered("two", one.node.Broker().Cluster().Nodes()[0].Address)
	for _, r := range []*httpRig{one, two} {
		testwait.Until(t, "both nodes run", func() bool {
			return r.ask("", "GET", "/api/nodes?columns=name,running", "").body == `[{"name":"one","running":true},{"name":"two","running":true}]`
		})
	}
	return [2]*httpRig{one, two}
}

func (r *httpRig) channel() *amqp.Channel {
	r.t.Helper()
	conn, err := amqp.Dial("amqp://guest:guest@" + r.node.Addrs()[0])
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		r.t.Fatal(err)
	}
	return ch
}

// activity is what a node says of the consumers of a queue, and whom it names with the queue.
func (r *httpRig) activity(queue string) string {
	r.t.Helper()
	q := r.get("/api/queues/%2F/" + queue).(map[string]any)
	show := func(list []any) string {
		var rows []string
		for _, one := range list {
			if c := one.(map[string]any); c["queue"].(map[string]any)["name"] == queue {
				rows = append(rows, fmt.Sprint(c["consumer_tag"], " ", c["active"], " ", c["activity_status"]))
			}
		}
		slices.Sort(rows)
		return strings.Join(rows, ", ")
	}
	rows := show(q["consumer_details"].([]any))
	if all := show(r.get("/api/consumers").([]any)); all != rows { // which may be as things change
		return fmt.Sprintf("the queue has %s, and /api/consumers %s", rows, all)
	}
	single := q["single_active_consumer_tag"]
	if ctag, quorum := q["single_active_consumer_ctag"]; quorum && ctag != single {
		return fmt.Sprintf("single_active_consumer_ctag is %v, and single_active_consumer_tag %v", ctag, single)
	}
	return fmt.Sprintf("%s; single active %v, exclusive %v", rows, single, q["exclusive_consumer_tag"])
}

// TestActivity asks two nodes for the consumers of queues that the first one leads at first;
// clients are at both.
func TestActivity(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	nodes := pair(t)
	consume := func(r *httpRig, queue, tag string, exclusive bool) *amqp.Channel {
		t.Helper()
		ch := r.channel()
		if _, err := ch.Consume(queue, tag, false, exclusive, false, false, nil); err != nil {
			t.Fatal(err)
		}
		return ch
	}
	expect := func(queue, want string) {
		t.Helper()
		for _, r := range nodes {
			testwait.Until(t, queue+": "+want, func() bool { return r.activity(queue) == want })
		}
	}
	declare := func(name string, arguments amqp.Table) {
		t.Helper()
		if _, err := nodes[0].channel().QueueDeclare(name, true, false, false, false, arguments); err != nil {
			t.Fatal(err)
		}
	}
	for _, kind := range []string{"classic", "quorum"} {
		single, shared, owned := "single-"+kind, "shared-"+kind, "owned-"+kind
		declare(single, amqp.Table{"x-queue-type": kind, "x-single-active-consumer": true})
		declare(shared, amqp.Table{"x-queue-type": kind})
		declare(owned, amqp.Table{"x-queue-type": kind})
		consume(nodes[0], shared, "a", false)
		consume(nodes[1], shared, "b", false)
		expect(shared, "a true up, b true up; single active <nil>, exclusive <nil>")
		owner := consume(nodes[1], owned, "a", true)
		expect(owned, "a true up; single active <nil>, exclusive a")
		if err := owner.Close(); err != nil {
			t.Fatal(err)
		}
		expect(owned, "; single active <nil>, exclusive <nil>")

		first := consume(nodes[1], single, "a", false)
		second := consume(nodes[0], single, "b", false)
		consume(nodes[1], single, "c", false)
		expect(single, "a true single_active, b false waiting, c false waiting; single active a, exclusive <nil>")
		if err := first.Cancel("a", false); err != nil {
			t.Fatal(err)
		}
		expect(single, "b true single_active, c false waiting; single active b, exclusive <nil>")
		var err error
		if leaders := nodes[0].node.Broker().Leaders(); kind == "classic" {
			err = leaders.MoveQueue(t.Context(), "/", single, "two")
		} else {
			err = leaders.Replicas().HandOver(t.Context(), nodes[0].node.Broker().State().Queue("/", single).Group, nodes[1].node.Broker().NodeID())
		}
		if err != nil {
			t.Fatal(err)
		}
		expect(single, "b true single_active, c false waiting; single active b, exclusive <nil>")
		if err := second.Cancel("b", false); err != nil {
			t.Fatal(err)
		}
		expect(single, "c true single_active; single active c, exclusive <nil>")
	}
	consume(nodes[1], "owned-classic", "z", true)
	for by, want := range map[string]string{"single_active_consumer_tag": "single-", "exclusive_consumer_tag": "owned-classic"} {
		page := nodes[1].get("/api/queues?page=1&page_size=1&sort_reverse=true&sort=" + by).(map[string]any)
		if first := page["items"].([]any)[0].(map[string]any); !strings.HasPrefix(first["name"].(string), want) || first[by] == nil {
			t.Errorf("the first queue by %s is %v with %v", by, first["name"], first[by])
		}
	}
}
