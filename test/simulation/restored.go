package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

const (
	twinVHost = "twin"
	twinLanes = 6
	// briefTTL is over before the next change of the policies, so no deadline is near when the two
	// clusters are compared.
	briefTTL = 5 * time.Second
)

// twins gives some queues a past under changing policies. What they deliver after a restart is the
// model for a cluster that is restored from their backup.
type twins struct {
	*visitor
	queues []string
}

// checkRestoredCluster compares the two. All clients must have ended.
func (w *world) checkRestoredCluster() {
	w.admitClients()
	defer w.endClients()
	tw := &twins{visitor: w.newVisitor(twinVHost, "owner")}
	tw.declare()
	for range 3 {
		w.require("setup", tw.connect(pick(tw.rng, w.members()...), tw.use))
		tw.changePolicies()
		time.Sleep(briefTTL + time.Second)
	}
	dir := w.t.TempDir()
	w.require("restored", failure(backup.Create(w.call(), w.admin(), dir, backup.CreateOptions{})))
	saved, err := backup.Open(dir)
	w.require("restored", err)

	for _, n := range w.members() {
		w.require("process", n.Stop())
	}
	w.require("process", w.cluster.StartAll(w.members()...))
	w.await("health", w.healthy)
	restarted := tw.drain(w.members()[0])

	other := testcluster.Start(w.t, pick(tw.rng, 1, startNodes), w.mode()).Nodes[0]
	w.require("restored", failure(saved.Restore(w.call(), other.Admin(), backup.RestoreOptions{})))
	for name, got := range tw.drain(other) {
		w.Judge("restored", slices.Equal(got, restarted[name]), false, "queue %s delivers %v after a restore, and %v after a restart",
			name, got, restarted[name])
	}
}

func (tw *twins) declare() {
	d := definitions{}
	d.vhost(tw.vhost)
	for i := range twinLanes {
		name := fmt.Sprint(queues[i%len(queues)], i)
		d.queue(tw.vhost, name, topicExchange, object{"x-queue-type": queues[i%len(queues)]})
		tw.queues = append(tw.queues, name)
	}
	d.queue(tw.vhost, letterQueue, "amq.fanout", object{})
	tw.load(d)
}

// use publishes to all queues, and settles a few of their messages in different ways.
func (tw *twins) use(c visit) error {
	if err := c.Confirm(false); err != nil {
		return err
	}
	for range 4 + tw.rng.IntN(4) {
		if _, err := tw.send(c, topicExchange, keyPrefix+"twin"); err != nil { // a full queue may refuse it
			return err
		}
	}
	for range 2 * twinLanes {
		m, ok, err := c.Get(pick(tw.rng, tw.queues...), false)
		if ok {
			err = m.Reject(tw.rng.IntN(3) > 0)
		}
		if err != nil {
			return err
		}
	}
	return c.Close()
}

func (tw *twins) changePolicies() {
	d := definitions{}
	for _, name := range tw.queues {
		keys := object{
			"message-ttl":    pick(tw.rng, briefTTL, keepTime).Milliseconds(),
			"max-length":     pick(tw.rng, 3, 8, 100),
			"overflow":       pick(tw.rng, dropHead, rejectPublish),
			"delivery-limit": pick(tw.rng, 1, 5),
		}
		if tw.rng.IntN(2) == 0 {
			keys["dead-letter-exchange"] = "amq.fanout"
		}
		if tw.RabbitMode && tw.rng.IntN(2) == 0 { // with it, no limit applies to a classic queue
			delete(keys, "delivery-limit")
		}
		d.add("policies", tw.vhost, name, object{"pattern": "^" + name + "$", "apply-to": "queues", "definition": keys})
	}
	tw.load(d)
}

// drain returns what each queue of a cluster delivers, once a brief TTL would have run out.
func (tw *twins) drain(n *testcluster.Node) map[string][]string {
	time.Sleep(briefTTL + time.Second)
	got := map[string][]string{}
	tw.require("restored", tw.connect(n, func(c visit) error {
		for _, name := range append(slices.Clone(tw.queues), letterQueue) {
			var list []amqp.Delivery
			for {
				m, ok, err := c.Get(name, true)
				if err != nil {
					return err
				}
				if !ok {
					break
				}
				list = append(list, m)
			}
			// Letters from different queues that expire together have no order.
			slices.SortStableFunc(list, func(a, b amqp.Delivery) int { return strings.Compare(sourceOf(a), sourceOf(b)) })
			got[name] = nil
			for _, m := range list {
				got[name] = append(got[name], pastOf(m))
			}
		}
		return nil
	}))
	return got
}

// pastOf leaves out the redelivered flag, which a restart may also set on other messages.
func pastOf(m amqp.Delivery) string {
	count, _ := m.Headers["x-delivery-count"].(int64)
	reason, _ := m.Headers["x-last-death-reason"].(string)
	return fmt.Sprintf("%s/%d/%s/%s", label(m.Body), count, reason, sourceOf(m))
}

// sourceOf returns the queue that a dead letter comes from.
func sourceOf(m amqp.Delivery) string {
	source, _ := m.Headers["x-last-death-queue"].(string)
	return source
}
