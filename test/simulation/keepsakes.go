package simulation

import (
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// keepsakes come with each passing fault. The lanes keep little for long, and so have little to lose.
const keepsakes part = "keepsakes"

// keepTime is their TTL and max-age, which only a wrong clock can reach.
const keepTime = 12 * time.Hour

// keptMessages fills queues of each type, and consumes them only after the last fault.
func (w *world) keptMessages(p part) workload {
	kinds := map[string]part{"quorum": quorum, "stream": stream}
	for i := range startNodes {
		kinds[fmt.Sprint(classic, i)] = classic
	}
	k := &contract.Kept{Deliveries: map[string]*[]*contract.Delivery{}}
	return workload{
		define: func(d definitions) {
			for _, name := range sorted(kinds) {
				arguments := object{"x-message-ttl": keepTime.Milliseconds(), "x-expires": keepTime.Milliseconds()}
				if kinds[name] == stream {
					arguments = object{"x-max-age": fmt.Sprintf("%ds", keepTime/time.Second)}
				}
				arguments["x-queue-type"] = kinds[name]
				d.queue(string(p), name, topicExchange, arguments)
				k.Deliveries[name] = new([]*contract.Delivery)
			}
		},
		start: func() {
			v := w.newVisitor(p, "sender")
			w.senders.Go(func() {
				v.roam(w.publishing, func(n *testcluster.Node) error {
					return v.connect(n, func(c visit) error { return v.sendKeepsakes(c, k) })
				})
			})
		},
		finish: func() {
			for name, kind := range kinds {
				v := w.newVisitor(p, name)
				v.arguments = given(kind == stream, amqp.Table{"x-stream-offset": "first"})
				v.collect(name, k.Deliveries[name], nil)
			}
			w.awaitUnless(k.Missing)
		},
		check: func() { w.CheckKept("kept", k) },
	}
}

// sendKeepsakes publishes a few messages, so that each node gets its turn to stamp some.
func (v *visitor) sendKeepsakes(c visit, k *contract.Kept) error {
	err := c.Confirm(false)
	for i := 0; i < 5 && err == nil && pause(v.publishing, upTo(v.rng, 600*time.Millisecond)); i++ {
		var p *contract.Publish
		p, err = v.send(c, topicExchange, keyPrefix+"keepsake")
		v.Locked(func() { k.Publishes = append(k.Publishes, p) })
	}
	return err
}
