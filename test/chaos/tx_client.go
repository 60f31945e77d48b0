//go:build linux

package chaos

import (
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// txClient publishes and acknowledges in transactions. Nothing is recorded of what it publishes and
// does not commit, because no client may ever get it.
type txClient struct {
	w   *workers
	s   *session
	rng *rand.Rand

	serial  int64 // of the last message on the channel
	returns <-chan amqp.Return
}

// Most operations of a transaction.
const (
	txPublishes = 8
	txGets      = 4
)

func (t *txClient) run() { t.w.onChannels(t.s, t.work) }

func (t *txClient) work(ch *amqp.Channel) {
	release := t.s.limitWait()
	err := ch.Tx()
	release()
	t.serial, t.returns = 0, ch.NotifyReturn(make(chan amqp.Return, txPublishes))
	for err == nil && t.w.going() {
		err = t.transact(ch)
		pause(t.w.ctx, time.Duration(t.rng.Int64N(int64(2*txPause))))
	}
}

// transact does one transaction. After an error the channel is of no more use.
func (t *txClient) transact(ch *amqp.Channel) error {
	queue := keptQueue(t.w.place(t.rng))
	if t.rng.IntN(2) == 0 {
		queue = agingQueue(t.w.place(t.rng))
	}
	taken, err := t.take(ch, queue, t.rng.IntN(txGets+1))
	var published []Op
	if err == nil {
		published, err = t.publish(ch, 1+t.rng.IntN(txPublishes))
	}
	if err != nil {
		record(t.s, queue, Dropped, nil, taken...)
		return err
	}
	release := t.s.limitWait()
	if t.rng.IntN(4) == 0 {
		err = ch.TxRollback()
		release()
		if len(taken) > 0 { // they are the channel's until it ends
			record(t.s, queue, Dropped, nil, taken...)
			return amqp.ErrClosed
		}
		return err
	}
	err = ch.TxCommit()
	release()
	record(t.s, queue, Committed, err, taken...)
	t.recordPublished(published, err)
	return err
}

// take gets and acknowledges up to n messages.
func (t *txClient) take(ch *amqp.Channel, queue string, n int) (taken []delivery, err error) {
	for range n {
		d, ok, err := fetch(t.s, ch, queue)
		if err != nil || !ok {
			return taken, err
		}
		taken = append(taken, d)
		if err := d.Ack(false); err != nil {
			return taken, err
		}
	}
	return taken, nil
}

func (t *txClient) publish(ch *amqp.Channel, n int) (published []Op, err error) {
	defer t.s.limitWait()()
	for range n {
		t.serial++
		op := t.w.message(t.rng)
		op.Client, op.Node, op.Kind, op.Message = t.s.client, t.s.node.index, Publish, messageID(t.s.client, t.serial)
		op.Start, op.Outcome = t.s.history.Now(), OK
		if err := ch.Publish("", op.Name, true, false, publishing(&op)); err != nil {
			return nil, err
		}
		published = append(published, op)
	}
	return published, nil
}

// recordPublished records messages whose commit was answered, or came to err: then any of them may
// have been taken. Those that no queue has were returned before the answer.
func (t *txClient) recordPublished(published []Op, err error) {
	returned := map[string]string{}
	for more := err == nil; more; {
		select {
		case r := <-t.returns:
			more = r.MessageId != ""
			returned[r.MessageId] = r.ReplyText
		default:
			more = false
		}
	}
	for _, op := range published {
		op.End = t.s.history.Now()
		if reason, ok := returned[op.Message]; ok {
			op.Outcome, op.Error = Absent, reason
		}
		if err != nil {
			op.Outcome, op.Error = Unknown, err.Error()
		}
		t.s.history.Add(op)
	}
}
