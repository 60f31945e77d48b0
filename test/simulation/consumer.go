package simulation

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/test/contract"
)

// A consumer reads a queue through one node after the other. Until the faults end, one of the main
// queue also stalls, requeues, rejects, and leaves with what it holds.
type consumer struct {
	client
	vhost, queue string
	into         *[]*contract.Delivery
	next         int64 // the offset at which it resumes in a stream

	// The state of an MQTT session.
	id         string
	subscribed atomic.Bool
	unreleased map[uint16]bool
}

// A subscription is a consumer's connection.
type subscription struct {
	*consumer
	socket *socket
	record *contract.Connection
	held   chan heldDelivery
}

type heldDelivery struct {
	*contract.Delivery
	settle func(contract.Outcome) error
}

const maxPrefetch = 8

func (c *consumer) run() {
	c.reconnect(c.serving, func(nc *socket, record *contract.Connection) error {
		s := &subscription{c, nc, record, make(chan heldDelivery, maxPrefetch)}
		c.Locked(func() { record.Prefetch = 1 + c.rng.IntN(maxPrefetch) })
		receive := map[part]func() error{
			consume091: s.receive091, consumeTx: s.receive091, consumeGet: s.get091, consume10: s.receive10, consumeSTOMP: s.receiveSTOMP,
			consumeStream: s.receiveStream, mqttSession: s.receiveMQTT, mqttShared: s.receiveMQTT, mqttClean: s.receiveMQTT,
		}[c.kind]
		ended := make(chan error, 2)
		var both sync.WaitGroup
		both.Go(func() { ended <- receive(); nc.cancel() })
		both.Go(func() {
			if err := s.work(); err != nil {
				ended <- err
				nc.cancel()
			}
		})
		both.Wait()
		return <-ended
	})
}

// note records a delivery.
func (s *subscription) note(body []byte, d *contract.Delivery) {
	d.ID, d.By, d.Span, s.next = identify(body), s.record, s.Begin(), d.Offset+1
	s.Locked(func() { *s.into = append(*s.into, d) })
}

// hold passes a delivery to the worker, which calls settle.
func (s *subscription) hold(d *contract.Delivery, settle func(contract.Outcome) error) {
	select {
	case s.held <- heldDelivery{d, settle}:
	case <-s.socket.ctx.Done():
	}
}

// work settles the deliveries in order.
func (s *subscription) work() error {
	for {
		select {
		case <-s.socket.ctx.Done():
			return nil
		case d := <-s.held:
			wait, o := s.decide()
			if wait > 0 && !pause(s.socket.ctx, wait) {
				return nil
			}
			if o == contract.Open {
				return errLeft
			}
			s.Locked(func() { d.To, d.Outcome = s.Now(), o })
			if err := d.settle(o); err != nil {
				return err
			}
		}
	}
}

// decide returns how long the consumer works on a delivery, and what it does then.
func (s *subscription) decide() (wait time.Duration, _ contract.Outcome) {
	if s.into != &s.lane.Deliveries || s.faulty.Err() != nil || s.kind == mqttClean {
		return 0, contract.Acked
	}
	if wait = upTo(s.rng, 100*time.Millisecond); s.rng.IntN(25) == 0 {
		wait = upTo(s.rng, 4*time.Second)
	}
	switch n := s.rng.IntN(60); {
	case n == 0:
		return wait, contract.Open
	case !s.lane.has(queues...):
	case n <= 3:
		return wait, contract.Rejected
	case n <= 8, n <= 24 && s.lane.has(deliveryLimit):
		return wait, contract.Requeued
	}
	return wait, contract.Acked
}
