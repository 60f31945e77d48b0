package node_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// once declares an exchange on node home that drops repetitions, and a queue for it on each node.
func (c *three) once(t *testing.T, home int, name, kind string, arguments amqp.Table) (queues [3]string) {
	t.Helper()
	all := amqp.Table{"x-message-deduplication": true}
	maps.Copy(all, arguments)
	c.channel(t, home).exchange(name, kind, all)
	for i := range queues {
		ch := c.channel(t, i)
		queues[i] = fmt.Sprint(name, ".", i)
		ch.declare(queues[i], nil)
		ch.bind(queues[i], "#", name)
	}
	return queues
}

// guardOf returns the node that leads the sequencer of an exchange.
func (c *three) guardOf(exchange string) string {
	return c.state().Exchange("/", exchange).Sequencer
}

func id(n any) amqp.Table { return amqp.Table{"x-deduplication-header": n} }

// sendID publishes a persistent message and returns whether it was confirmed.
func (c *channel) sendID(exchange string, n int) bool {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	d, err := c.PublishWithDeferredConfirmWithContext(ctx, exchange, "k", true, false,
		amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: id(n), Body: []byte(strconv.Itoa(n))})
	c.must(err)
	ok, err := d.WaitContext(ctx)
	c.must(err)
	return ok
}

// drain returns the bodies of the messages that are in a queue.
func (c *channel) drain(queue string) (list []string) {
	c.t.Helper()
	for {
		d, ok, err := c.Get(queue, true)
		c.must(err)
		if !ok {
			return list
		}
		list = append(list, string(d.Body))
	}
}

// expectIDs drains a queue, which must have the messages from 0 to n, each once.
func (c *three) expectIDs(t *testing.T, queue string, n int) {
	t.Helper()
	got := c.channel(t, 1).drain(queue)
	slices.SortFunc(got, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	for i := range max(n, len(got)) {
		if i >= len(got) || got[i] != strconv.Itoa(i) {
			t.Errorf("queue %s has %d messages, want %d; from %d on: %.20q", queue, len(got), n, i, got[min(i, len(got)):])
			return
		}
	}
}

// TestDeduplicationAcross publishes repetitions by way of all nodes to exchanges that drop them.
func TestDeduplicationAcross(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	onThree(t, "at once", (*three).repeatAtOnce)
	onThree(t, "kinds", (*three).repeatKinds)
	onThree(t, "order", (*three).orderPastSequencer)
	onThree(t, "restart", (*three).repeatAfterRestart)
	onThree(t, "drain", (*three).repeatWhileDraining)
	onThree(t, "removal", (*three).repeatAfterRemoval)
}

// repeatAtOnce has six publishers publish the same messages at the same time.
func (c *three) repeatAtOnce(t *testing.T) {
	const n = 2000
	queues := c.once(t, 0, "atonce", "topic", nil)
	var work sync.WaitGroup
	for p := range 6 {
		ch := c.channel(t, p%3)
		work.Go(func() {
			var all []*amqp.DeferredConfirmation
			for i := range n {
				d, err := ch.PublishWithDeferredConfirm("atonce", "k", true, false,
					amqp.Publishing{DeliveryMode: uint8(1 + i%2), Headers: id(i), Body: []byte(strconv.Itoa(i))})
				if err != nil {
					t.Error(err)
					return
				}
				all = append(all, d)
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			for i, d := range all {
				if ok, err := d.WaitContext(ctx); !ok || err != nil {
					t.Errorf("publisher %d: message %d confirmed %v, %v", p, i, ok, err)
					return
				}
			}
		})
	}
	work.Wait()
	for _, q := range queues {
		c.expectIDs(t, q, n)
	}
}

// repeatKinds has messages take all ways that there are.
func (c *three) repeatKinds(t *testing.T) {
	conn := c.dial(t, 2)
	far := newChannel(t, conn)
	body := func(queue string, want ...string) {
		t.Helper()
		testwait.Until(t, fmt.Sprintf("%d messages in queue %s", len(want), queue), func() bool { return ready(conn, queue) == len(want) })
		got := c.channel(t, 0).drain(queue)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("queue %s got %q, want %q", queue, got, want)
		}
	}
	all := func(exchange string, headers amqp.Table, text string) {
		t.Helper()
		for i := range 3 {
			c.channel(t, i).send(exchange, "k", headers, text)
		}
	}

	queues := c.once(t, 0, "later", "x-delayed-message", amqp.Table{"x-delayed-type": "topic"})
	all("later", amqp.Table{"x-delay": int32(200), "x-deduplication-header": "a"}, "delayed")
	all("later", id("b"), "prompt")
	all("later", nil, "many")
	for _, q := range queues {
		body(q, "delayed", "many", "many", "many", "prompt")
	}

	c.once(t, 1, "recent", "x-recent-history", nil)
	all("recent", id("a"), "once")
	far.declare("recent.late", nil)
	far.bind("recent.late", "", "recent")
	body("recent.late", "once")

	// Further routing keys, BCC among them, which is taken out; a message without a target comes
	// back and is not known.
	c.channel(t, 0).exchange("direct", "direct", amqp.Table{"x-message-deduplication": true, "alternate-exchange": "other"})
	for _, q := range []string{"to", "cc", "bcc"} {
		far.declare(q, amqp.Table{"x-max-priority": int32(5)})
		far.bind(q, q, "direct")
	}
	returns := far.NotifyReturn(make(chan amqp.Return, 1))
	far.must(far.PublishWithContext(t.Context(), "direct", "nowhere", true, false, amqp.Publishing{Headers: id("x")}))
	select {
	case r := <-returns:
		if r.ReplyCode != amqp.NoRoute {
			t.Errorf("returned with %d", r.ReplyCode)
		}
	case <-time.After(patience):
		t.Error("a message without a target did not come back")
	}
	headers := amqp.Table{"x-deduplication-header": "x", "CC": []any{"cc"}, "BCC": []any{"bcc"}}
	for range 2 {
		far.must(far.PublishWithContext(t.Context(), "direct", "to", true, false,
			amqp.Publishing{Headers: headers, Priority: 3, Expiration: "60000", Body: []byte("copied")}))
	}
	for _, q := range []string{"to", "cc", "bcc"} {
		testwait.Until(t, "copy in queue "+q, func() bool { return ready(conn, q) > 0 })
		m, _, err := far.Get(q, true)
		far.must(err)
		if _, ok := m.Headers["BCC"]; ok || m.Headers["CC"] == nil || m.Priority != 3 || m.Expiration != "60000" || m.RoutingKey != "to" {
			t.Errorf("queue %s: %+v", q, m)
		}
		if n := ready(conn, q); n != 0 {
			t.Errorf("queue %s has %d more messages", q, n)
		}
	}

	// What a transaction publishes is known when it is committed.
	tx, err := conn.Channel()
	far.must(err)
	far.must(tx.Tx())
	for _, commit := range []bool{false, true, true} {
		far.must(tx.PublishWithContext(t.Context(), "direct", "to", false, false, amqp.Publishing{Headers: id("tx"), Body: []byte("tx")}))
		if commit {
			far.must(tx.TxCommit())
		} else {
			far.must(tx.TxRollback())
		}
	}
	c.channel(t, 0).send("direct", "to", id("tx"), "tx")
	body("to", "tx")

	// A refused message is not known, and its publisher is told.
	far.declare("full", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	far.bind("full", "k", "direct")
	for i, want := range []bool{true, false, true, false} {
		if ok := far.sendID("direct", []int{1, 2, 1, 2}[i]); ok != want {
			t.Errorf("message %d to a full queue: confirmed %v, want %v", i, ok, want)
		}
	}
	body("full", "1")
	if !far.sendID("direct", 2) {
		t.Error("a message that was refused before is refused again")
	}
	body("full", "2")
}

// orderPastSequencer publishes to an exchange that drops repetitions from all nodes, and from its
// own alternately past it.
func (c *three) orderPastSequencer(t *testing.T) {
	const n = 200
	c.channel(t, 0).exchange("ordered", "direct", amqp.Table{"x-message-deduplication": true})
	for i := range 3 {
		ch := c.channel(t, i)
		q := fmt.Sprint("ordered.", i)
		ch.declare(q, nil)
		ch.bind(q, q, "ordered")
		for from, ways := range [][]string{{"ordered", ""}, {"ordered"}, {"ordered"}} {
			ch := c.channel(t, from)
			for m := range n {
				p := amqp.Publishing{Body: []byte(strconv.Itoa(m))}
				if m%3 > 0 {
					p.Headers = id(fmt.Sprint(from, q, m))
				}
				if m%50 == 7 {
					p.Body = append(p.Body, bytes.Repeat([]byte{' '}, 40<<10)...) // not part of a block
				}
				ch.must(ch.PublishWithContext(t.Context(), ways[m%len(ways)], q, false, false, p))
			}
			ch.send("ordered", q, nil, strconv.Itoa(n))
			got := ch.drain(q)
			for m := range max(n+1, len(got)) {
				if m >= len(got) || strings.TrimSpace(got[m]) != strconv.Itoa(m) {
					t.Errorf("from node %d: queue %s has %d messages, want %d; not in order from %d on", from, q, len(got), n+1, m)
					break
				}
			}
		}
	}
}

// repeatAfterRestart stops the node of the sequencer.
func (c *three) repeatAfterRestart(t *testing.T) {
	queues := c.once(t, 2, "lasting", "topic", nil)
	send := func(from, n int, want bool) {
		t.Helper()
		ch := c.channel(t, from)
		for i := range n {
			if ok := ch.sendID("lasting", i); ok != want {
				t.Fatalf("node %d: message %d confirmed %v, want %v", from, i, ok, want)
			}
		}
	}
	send(0, 10, true)
	c.stop(2)
	send(1, 1, false)
	c.start(2)
	c.AwaitLinks()
	send(1, 20, true)
	send(2, 20, true)
	for _, q := range queues {
		c.expectIDs(t, q, 20)
	}
}

// repeatWhileDraining takes the node of the sequencer out of service, while clients of the others
// publish the same messages.
func (c *three) repeatWhileDraining(t *testing.T) {
	queues := c.once(t, 1, "moving", "topic", nil)
	home := c.id(1)
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	var work sync.WaitGroup
	var sent [2]int
	stop := make(chan struct{})
	for p, from := range []int{0, 2} {
		ch := c.channel(t, from)
		work.Go(func() {
			for ; ; sent[p]++ {
				select {
				case <-stop:
					return
				default:
				}
				if !ch.sendID("moving", sent[p]) {
					t.Errorf("node %d: message %d was refused", from, sent[p])
					return
				}
			}
		})
	}
	err := c.node(1).Broker().Leaders().Drain(ctx)
	close(stop)
	work.Wait()
	if err != nil {
		t.Fatalf("drain: %v", err)
	}
	if g := c.guardOf("moving"); g == home || g == "" {
		t.Errorf("the sequencer is on node %q after the drain", g)
	}
	if err := c.node(1).Broker().Leaders().Resume(ctx); err != nil {
		t.Fatal(err)
	}
	n := max(sent[0], sent[1])
	for from := range 3 {
		ch := c.channel(t, from)
		for i := range n {
			if !ch.sendID("moving", i) {
				t.Fatalf("node %d: message %d was refused", from, i)
			}
		}
	}
	t.Logf("%d messages", n)
	for _, q := range queues {
		c.expectIDs(t, q, n)
	}
}

// repeatAfterRemoval removes the node of the sequencer for good: another one has it then, and
// remembers what comes from now on.
func (c *three) repeatAfterRemoval(t *testing.T) {
	c.channel(t, 2).exchange("orphan", "fanout", amqp.Table{"x-message-deduplication": true})
	ch := c.channel(t, 0)
	ch.declare("orphans", nil)
	ch.bind("orphans", "", "orphan")
	gone := c.id(2)
	c.stop(2)
	if _, err := c.node(0).Broker().Meta().Propose(t.Context(), meta.RemoveNode{Node: gone, Force: true}); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "sequencer on another node", func() bool { g := c.guardOf("orphan"); return g != gone && g != "" })
	send := func() {
		t.Helper()
		for from := range 2 {
			ch := c.channel(t, from)
			testwait.Until(t, "confirm", func() bool { return ch.sendID("orphan", 0) })
		}
	}
	send()
	heir := 0
	if c.guardOf("orphan") == c.id(1) {
		heir = 1
	}
	c.stop(heir)
	c.start(heir)
	testwait.Until(t, "link", func() bool {
		return c.node(0).Broker().Cluster().Reachable(c.id(1)) && c.node(1).Broker().Cluster().Reachable(c.id(0))
	})
	send()
	c.expectIDs(t, "orphans", 1)
}
