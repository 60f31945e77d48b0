package handle

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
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
