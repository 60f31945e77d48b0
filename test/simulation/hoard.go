package simulation

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// A hoard is what a disaster must not cost: messages in each kind of queue, and in a delaying exchange.
type hoard struct {
	*visitor
	contract.Kept
}

const (
	hoardVHost = "hoard"
	hoardDelay = 20 * time.Second
)

// newHoard declares it through a node, which gets all that is not replicated.
func (w *world) newHoard(home *testcluster.Node) *hoard {
	h := &hoard{w.newVisitor(hoardVHost, "owner"), contract.Kept{Deliveries: map[string]*[]*contract.Delivery{}}}
	w.admitClients()
	h.admit()
	access, err := home.Broker().Act(w.call(), nil, h.vhost)
	w.require("setup", err)
	w.require("setup", failure(mqttsession.Of(access).DeclareMQTTSession(subscriberID, keepTime)))
	w.require("setup", h.connect(home, h.declare))
	return h
}

// admit lets clients into its virtual host.
func (h *hoard) admit() {
	d := definitions{}
	d.vhost(h.vhost)
	h.load(d)
}

func (h *hoard) declare(c visit) error {
	args := amqp.Table{"x-delayed-type": "fanout", "x-queue-type": string(pick(h.rng, queues...))}
	err := c.ExchangeDeclare(entryExchange, "x-delayed-message", true, false, false, false, args)
	for _, name := range []string{string(classic), string(quorum), string(stream), meta.SessionQueue(subscriberID, 1)} {
		if err == nil && sinks.has(part(name)) {
			_, err = c.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": name, "x-queue-leader-locator": "client-local"})
		}
		if err == nil {
			err = c.QueueBind(name, "", entryExchange, false, nil)
		}
		h.Deliveries[name] = new([]*contract.Delivery)
	}
	return err
}

// fill adds some messages to each queue, after a delay if one is given.
func (h *hoard) fill(n *testcluster.Node, delay time.Duration) {
	h.headers = given(delay > 0, amqp.Table{"x-delay": delay.Milliseconds()})
	confirmed, err := h.deposit(n, entryExchange, "", 2+h.rng.IntN(8))
	h.require("setup", err)
	h.Publishes = append(h.Publishes, confirmed...)
}

// count requires that the primary delivers all of it.
func (h *hoard) count(rule string) {
	for name, into := range h.Deliveries {
		v := h.newVisitor(part(h.vhost), name)
		v.arguments = given(part(name) == stream, amqp.Table{"x-stream-offset": "first"})
		v.collect(name, into, nil)
	}
	h.awaitUnless(h.Missing)
	h.endClients()
	h.CheckKept(rule, &h.Kept)
}
