package handle

import (
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// The former leader has taken a requeue and given the message to another consumer, but its answer
// is lost. A transaction fails for that only if it was to remove the message.
func TestSettlementOfWhatOthersHave(t *testing.T) {
	for outcome, want := range map[queue.Outcome]bool{queue.Ack: true, queue.Drop: true, queue.Requeue: false} {
		q := Queue{opts: &Options{}}
		failed, held := false, []queue.Range{{First: 7, Last: 7}}
		q.settled.list = []settlement{{outcome: outcome, ranges: held, done: func() {}, failed: func(error) { failed = true }}}
		if q.settleAgain(&transition{void: held, taken: held}); failed != want {
			t.Errorf("outcome %v: failed is %v, want %v", outcome, failed, want)
		}
	}
}

// A message comes again while its ack is unconfirmed, because a link has lost that. The next leader
// gives it back once, and would count too few deliveries if it were settled twice.
func TestRedeliveredMessageIsSettledOnce(t *testing.T) {
	message := []queue.Range{{First: 5, Last: 5}}
	for _, second := range []queue.Outcome{queue.Ack, queue.Drop, queue.Requeue} {
		for _, fetched := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				o := &Options{Run: 1, Recounts: func() bool { return false }}
				o.SetDefaults()
				q := New(theQueue, o)
				defer q.Drop()
				first, c := leadScripted(q), &queue.Consumer{Receiver: &told{}}
				testmust.Succeed(t, q.Consume(c))
				deliver := func() { first.consumer.Receiver.Deliver(first.consumer, []queue.Piece{{First: 5, Count: 1}}) }
				deliver()
				q.Settle(&queue.Settlement{Consumer: c, Outcome: queue.Ack, Ranges: message})
				if fetched { // by a get that is settled after the change
					addAll(&q.loose, message)
				} else {
					deliver()
					q.Settle(&queue.Settlement{Consumer: c, Outcome: second, Ranges: message, Failed: func(error) {}, Done: func() {}})
				}

				next := &ledger{}
				q.Lead(next, func() {})
				synctest.Wait()
				if fetched {
					q.Settle(&queue.Settlement{Outcome: second, Ranges: message})
				}
				if len(next.settled) != 1 {
					t.Errorf("outcome %v, fetched %t: the next leader gets %d settlements", second, fetched, len(next.settled))
				}
			})
		}
	}
}
