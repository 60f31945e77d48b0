package simulation

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// lastWords has a classic queue confirm a message just before its node loses power. The store writes
// it in one group with an acknowledgement, which needs no sync. The lanes rarely lose such a message,
// since the next sync comes soon, and a consumer even sooner.
const lastWords part = "last-words"

// lastWordsTime is how long a power cut waits for them.
const lastWordsTime = time.Second

func (w *world) lastMessages(p part) workload {
	v := w.newVisitor(p, "sender")
	var all []*contract.Kept
	var chores []string
	w.beforePowerCut = func(n *testcluster.Node) {
		_ = v.connect(n, func(c visit) error { // another fault may be in the way
			defer time.AfterFunc(lastWordsTime, c.socket.cancel).Stop()
			ledger, chore := v.newID(), v.newID()
			for _, name := range []string{ledger, chore} {
				if _, err := c.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-leader-locator": "client-local"}); err != nil {
					return err
				}
			}
			k := &contract.Kept{Deliveries: map[string]*[]*contract.Delivery{ledger: new([]*contract.Delivery)}}
			all, chores = append(all, k), append(chores, chore)
			return v.sendInMixedGroup(c, ledger, chore, k)
		})
	}
	return workload{
		start: func() {},
		finish: func() {
			for i, k := range all {
				w.newVisitor(p, chores[i]).collect(chores[i], new([]*contract.Delivery), nil)
				for name, into := range k.Deliveries {
					w.newVisitor(p, name).collect(name, into, nil)
				}
				w.awaitUnless(k.Missing)
			}
		},
		check: func() {
			for _, k := range all {
				w.CheckKept("kept", k)
			}
		},
	}
}

// sendInMixedGroup keeps the disk busy with one message for the ledger. Meanwhile it publishes another,
// and then acknowledges the only chore, whose block the queue deletes at once.
func (v *visitor) sendInMixedGroup(c visit, ledger, chores string, k *contract.Kept) error {
	const step = 50 * time.Microsecond // the fastest disk takes four
	if err := c.Confirm(false); err != nil {
		return err
	}
	if _, err := v.send(c, "", chores); err != nil {
		return err
	}
	earlier, ok, err := c.Get(chores, false)
	if !ok {
		return err
	}
	if err := c.Publish("", ledger, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}); err != nil {
		return err
	}
	time.Sleep(step)
	time.AfterFunc(step, func() { _ = earlier.Ack(false) }) // it fails only with the publish
	last, err := v.send(c, "", ledger)
	k.Publishes = append(k.Publishes, last)
	return err
}
