//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"sync"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
)

// client10 is a publisher or a consumer that speaks AMQP 1.0. It shares the queues with the other
// clients, and the same rules judge it: accepted is a confirm, and a delivery is marked as
// redelivered unless first-acquirer is set.
type client10 struct {
	w   *workers
	s   *session // for its socket and its name in the history
	rng *rand.Rand
}

// start10 starts a node's publisher, and a consumer of a queue in each place.
func (w *workers) start10(n *node) {
	start := func(name string, stream int, work func(*client10, *amqp10.Session)) {
		c := &client10{w: w, s: w.session(amqp10Prefix+name, n), rng: w.rng(uint64(10_000 + 100*n.index + stream))}
		w.done.Go(func() {
			for pause(w.ctx, retryPause) {
				c.connect(work)
			}
		})
	}
	start("publisher", 0, (*client10).publish)
	for i, p := range places(w.quorumOnly) {
		queue := consumedQueue(p)
		start(queue, i+1, func(c *client10, s *amqp10.Session) { c.consume(s, queue) })
	}
}

// connect runs work on a new connection, if one opens.
func (c *client10) connect(work func(*client10, *amqp10.Session)) {
	s := c.s
	raw, err := s.dial("tcp", s.node.amqp)
	if err != nil {
		return
	}
	defer raw.Close()
	ctx, cancel := context.WithTimeout(c.w.ctx, dialTimeout)
	defer cancel()
	conn, err := amqp10.NewConn(ctx, raw, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest"), IdleTimeout: 3 * heartbeat})
	if err != nil {
		return
	}
	session, err := conn.NewSession(ctx, nil)
	if err == nil {
		s.opened++
		s.client = fmt.Sprintf("%s.%d", s.name, s.opened)
		work(c, session)
	}
	defer s.limitWait()()
	conn.Close()
}

func address10(queue string) string { return "/queues/" + url.PathEscape(queue) }

// publish sends bursts to all queues over an anonymous link, until that fails.
func (c *client10) publish(session *amqp10.Session) {
	s := c.s
	sender, err := session.NewSender(c.w.ctx, "", nil)
	var outcomes sync.WaitGroup
	defer outcomes.Wait()
	for serial := int64(1); err == nil && c.w.going(); serial++ {
		op := c.w.message(c.rng)
		op.Client, op.Node, op.Kind, op.Message = s.client, s.node.index, Publish, messageID(s.client, serial)
		op.Start, op.Outcome = s.history.Now(), Unknown
		release := s.limitWait()
		receipt, failure := sender.SendWithReceipt(context.Background(), &amqp10.Message{Data: [][]byte{bodyOf(op.Message)},
			Header:     &amqp10.MessageHeader{Durable: !op.Transient, Priority: op.Priority},
			Properties: &amqp10.MessageProperties{MessageID: op.Message, To: new(address10(op.Name))}}, nil)
		err = failure
		outcomes.Go(func() {
			defer release()
			if failure == nil {
				op.Outcome, op.Error = outcome10(receipt.Wait(context.Background()))
			}
			op.End = s.history.Now()
			s.history.Add(op)
		})
		if c.rng.IntN(publishBurst/2) == 0 {
			pause(c.w.ctx, time.Duration(c.rng.Int64N(int64(4*publishPause))))
		}
	}
}

func outcome10(state amqp10.DeliveryState, err error) (Outcome, string) {
	switch state := state.(type) {
	case *amqp10.StateAccepted:
		return OK, ""
	case *amqp10.StateReleased:
		return Absent, ""
	case *amqp10.StateRejected:
		return Fail, fmt.Sprint(state.Error)
	}
	return Unknown, fmt.Sprint(err)
}

// consume accepts most messages and releases some. Now and then it leaves with one unsettled.
func (c *client10) consume(session *amqp10.Session, queue string) {
	s, ctx := c.s, c.w.ctx
	r, err := session.NewReceiver(ctx, address10(queue), &amqp10.ReceiverOptions{Credit: 1 + c.rng.Int32N(maxPrefetch)})
	for settled := Acked; err == nil && settled != Dropped; {
		var m *amqp10.Message
		if m, err = r.Receive(ctx, nil); err != nil {
			break
		}
		d := delivery{Delivery: amqp.Delivery{Body: m.GetData(), Redelivered: m.Header != nil && !m.Header.FirstAcquirer}, came: s.history.Now()}
		if m.Properties != nil {
			d.MessageId = fmt.Sprint(m.Properties.MessageID)
		}
		switch n := c.rng.IntN(200); {
		case n == 0:
			settled = Dropped
		case n < 10:
			settled, err = Requeued, r.ReleaseMessage(ctx, m)
		default:
			settled, err = Acked, r.AcceptMessage(ctx, m)
		}
		record(s, queue, settled, err, d)
	}
	if e, ok := errors.AsType[*amqp10.LinkError](err); ok && e.RemoteErr != nil {
		s.recordInterrupt(queue, err.Error())
	}
}
