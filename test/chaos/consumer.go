//go:build linux

package chaos

import (
	"math/rand/v2"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// consumer consumes a queue from a node. Most of what it gets it acknowledges; some it gives back,
// in one way or another.
type consumer struct {
	w     *workers
	s     *session
	rng   *rand.Rand
	queue string
	slow  bool // see startGroups

	ch       *amqp.Channel
	commits  bool // each settlement is a transaction
	prefetch int
	held     []delivery // to be acknowledged together with a later one
}

// delivery is what a client has got, and when.
type delivery struct {
	amqp.Delivery
	came   int64
	worked int64 // see Op.Worked
}

func (c *consumer) run() { c.w.onChannels(c.s, c.work) }

func (c *consumer) work(ch *amqp.Channel) {
	defer func() {
		settle(c.s, c.queue, Dropped, c.held...)
		c.held = nil
	}()
	c.ch, c.commits = ch, c.rng.IntN(4) == 0
	release := c.s.limitWait()
	cancels := ch.NotifyCancel(make(chan string, 1))
	closes := ch.NotifyClose(make(chan *amqp.Error, 1))
	defer func() {
		select {
		case err, ok := <-closes:
			if ok {
				c.s.recordRefusal(c.queue, err)
			}
		default:
		}
	}()
	if c.prefetch = 1 + c.rng.IntN(maxPrefetch); c.slow {
		c.prefetch = 1
	}
	// The node of the queue does not know of a limit for the channel: what is too much is returned
	// by that of the client.
	err := ch.Qos(c.prefetch, 0, c.rng.IntN(3) == 0)
	if err == nil && c.commits {
		err = ch.Tx()
	}
	release()
	for err == nil && c.consume(ch, cancels) {
	}
}

// consume consumes until the channel is of no more use, or until the client has cancelled its
// consumer. Then it returns true: the channel may go on, and has yet to settle what it holds.
func (c *consumer) consume(ch *amqp.Channel, cancels <-chan string) bool {
	const tag = "consumer"
	start := c.s.history.Now()
	release := c.s.limitWait()
	deliveries, err := ch.Consume(c.queue, tag, false, false, false, false, nil)
	release()
	if err != nil {
		c.s.recordAbsent(Op{Client: c.s.client, Node: c.s.node.index, Start: start, End: c.s.history.Now(), Outcome: Fail, Error: err.Error()})
		return false
	}
	came := c.stamp(deliveries)
	for cancelled := false; ; {
		select {
		case d, ok := <-came:
			if !ok {
				return cancelled
			}
			if !c.take(d) {
				return false
			}
		case _, ok := <-cancels:
			if ok {
				c.s.recordInterrupt(c.queue, "basic.cancel")
			}
			return false
		case <-c.w.ctx.Done():
			return false
		}
		// Who comes back to a queue with a single active consumer would look like a second one.
		if !cancelled && c.rng.IntN(200) == 0 && !strings.HasPrefix(c.queue, singlePrefix) {
			release := c.s.limitWait()
			err := ch.Cancel(tag, false)
			release()
			if err != nil {
				return false
			}
			cancelled = true
		}
	}
}

// maxPrefetch bounds what a consumer has.
const maxPrefetch = 50

// stamp notes when deliveries come. The client may take them much later, when a commit has waited
// for another leader.
func (c *consumer) stamp(deliveries <-chan amqp.Delivery) <-chan delivery {
	came := make(chan delivery, maxPrefetch)
	go func() {
		defer close(came)
		for d := range deliveries {
			select {
			case came <- delivery{Delivery: d, came: c.s.history.Now()}:
			case <-c.w.ctx.Done(): // nobody takes them any more: the client must not get, and acknowledge, one behind
				return
			}
		}
	}()
	return came
}

// take settles a delivery and records it, or holds it for a while. It returns false when the
// channel is to end.
func (c *consumer) take(d delivery) bool {
	if strings.HasPrefix(c.queue, groupedPrefix) {
		return c.takeGrouped(d)
	}
	settled := Acked
	switch n := c.rng.IntN(300); {
	case n < 5:
		settled = Requeued
	case n == 5:
		settled = Dropped
	case n < 150 && strings.HasPrefix(c.queue, letteredPrefix):
		settled = Rejected
	case n >= 250 && len(c.held)+1 < c.prefetch:
		c.held = append(c.held, d)
		return true
	}
	held := c.held
	c.held = nil
	if settled == Acked {
		return c.settle(Acked, append(held, d)...)
	}
	return c.settle(Acked, held...) && c.settle(settled, d) && settled != Dropped
}

// settle is the function of that name, and commits if the consumer does.
func (c *consumer) settle(settled Settled, deliveries ...delivery) bool {
	if !c.commits || settled == Dropped || len(deliveries) == 0 {
		return settle(c.s, c.queue, settled, deliveries...)
	}
	release := c.s.limitWait()
	err := answer(settled, deliveries)
	if err == nil {
		err = c.ch.TxCommit()
	}
	release()
	if settled == Acked {
		settled = Committed
	}
	record(c.s, c.queue, settled, err, deliveries...)
	return err == nil
}

// settle does with deliveries, which follow each other, what is asked, and records it. It returns
// false when that could not be sent.
func settle(s *session, queue string, settled Settled, deliveries ...delivery) bool {
	if len(deliveries) == 0 {
		return true
	}
	release := s.limitWait()
	err := answer(settled, deliveries)
	release()
	record(s, queue, settled, err, deliveries...)
	return err == nil
}

// answer tells the broker what becomes of deliveries.
func answer(settled Settled, deliveries []delivery) error {
	last, several := deliveries[len(deliveries)-1], len(deliveries) > 1
	switch settled {
	case Acked:
		return last.Ack(several)
	case Requeued, Rejected:
		return last.Nack(several, settled == Requeued)
	}
	return nil
}

// record records that deliveries were settled, or that err came of it.
func record(s *session, queue string, settled Settled, err error, deliveries ...delivery) {
	for _, d := range deliveries {
		op := Op{
			Client: s.client, Node: s.node.index, Kind: Deliver, Name: queue, Message: identify(&d.Delivery),
			Redelivered: d.Redelivered, Settled: settled, Start: d.came, Worked: d.worked, End: s.history.Now(), Outcome: OK,
		}
		if err != nil {
			op.Outcome, op.Error = Unknown, err.Error()
		}
		s.history.Add(op)
	}
}

// get takes one message, if there is one, and settles it.
func get(s *session, queue string, settled Settled) (bool, error) {
	ch, err := s.channel()
	if err != nil {
		return false, err
	}
	d, ok, err := fetch(s, ch, queue)
	if err != nil || !ok {
		return false, err
	}
	if !settle(s, queue, settled, d) {
		return false, amqp.ErrClosed
	}
	return true, nil
}

// fetch takes one message, if there is one.
func fetch(s *session, ch *amqp.Channel, queue string) (delivery, bool, error) {
	release := s.limitWait()
	start := s.history.Now()
	d, ok, err := ch.Get(queue, false)
	release()
	if err != nil {
		s.recordAbsent(Op{Client: s.client, Node: s.node.index, Start: start, End: s.history.Now(), Outcome: Fail, Error: err.Error()})
		s.recordRefusal(queue, err)
	}
	return delivery{Delivery: d, came: s.history.Now()}, ok, err
}

// getter takes messages one by one from queues that others consume, and from those where they do
// not stay for long.
type getter struct {
	w   *workers
	s   *session
	rng *rand.Rand
}

func (g *getter) run() {
	defer g.s.finish()
	for g.w.going() {
		settled := Acked
		switch g.rng.IntN(20) {
		case 0:
			settled = Requeued
		case 1:
			settled = Dropped
		}
		queue := consumedQueue(g.w.place(g.rng))
		if g.rng.IntN(3) == 0 {
			queue = agingQueue(g.w.place(g.rng))
		}
		if _, err := get(g.s, queue, settled); err != nil || settled == Dropped {
			g.s.dropChannel()
			pause(g.w.ctx, retryPause)
		}
		pause(g.w.ctx, time.Duration(g.rng.Int64N(int64(2*getPause))))
	}
}
