package simulation

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// broadcast sends large bodies to many queues, so that a node stores one body for several. Some queues
// are consumed at once, wholly or in part, which must not free what is delivered after the last fault.
const broadcast part = "broadcast"

const (
	broadcastCount = 32
	// sharedSize is the size from which a node stores a body once. From eight times that it has its own block.
	sharedSize = 4 << 10
)

func (w *world) broadcastBodies(p part) workload {
	k := &contract.Kept{Deliveries: map[string]*[]*contract.Delivery{}}
	kinds := parts{classic, classic, classic, classic, classic, classic, quorum, quorum, quorum}
	name := func(i int) string { return fmt.Sprint(kinds[i], i) }
	consume := func(early bool) {
		for i := range kinds {
			switch reader := w.newVisitor(p, name(i)); {
			case early == (i%4 == 0):
				reader.collect(name(i), k.Deliveries[name(i)], nil)
			case early && i%4 == 3:
				w.senders.Go(func() { reader.thinOut(name(i), k.Deliveries[name(i)]) })
			}
		}
	}
	v := w.newVisitor(p, "sender")
	send := func(n *testcluster.Node) error {
		if !pause(w.publishing, upTo(v.rng, 2*time.Second)) || v.count >= broadcastCount {
			return nil
		}
		v.size = sharedSize + v.rng.IntN(pick(v.rng, 2, 7, 24)*sharedSize)
		confirmed, err := v.deposit(n, topicExchange, keyPrefix+"all", 1+v.rng.IntN(3))
		k.Publishes = append(k.Publishes, confirmed...)
		return err
	}
	return workload{
		define: func(d definitions) {
			for i, kind := range kinds {
				d.queue(string(p), name(i), topicExchange, object{"x-queue-type": kind})
				k.Deliveries[name(i)] = new([]*contract.Delivery)
			}
		},
		start: func() {
			consume(true)
			w.senders.Go(func() { v.roam(w.publishing, send) })
		},
		finish: func() {
			consume(false)
			w.awaitUnless(k.Missing)
		},
		check: func() { w.CheckKept(string(p), k) }, // a damaged body has another id
	}
}

// thinOut acknowledges most messages, and holds the others until the faults end. It notes only the former,
// so that the others must come again, from blocks that the queue may have rewritten.
func (v *visitor) thinOut(queue string, into *[]*contract.Delivery) {
	v.roam(v.faulty, func(n *testcluster.Node) error {
		return v.connect(n, func(c visit) error {
			defer context.AfterFunc(v.faulty, c.socket.cancel)()
			deliveries, err := c.Consume(queue, "", false, false, false, false, nil)
			if err != nil {
				return err
			}
			for m := range deliveries {
				d := &contract.Delivery{Span: v.Begin(), ID: label(m.Body), By: c.by}
				if !strings.ContainsAny(d.ID[len(d.ID)-1:], "147") {
					v.Locked(func() { *into = append(*into, d) })
					_ = m.Ack(false) // a failure ends the deliveries
				}
			}
			return contract.ErrCancelled
		})
	})
}
