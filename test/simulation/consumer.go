package simulation

import (
	"strings"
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
	failedOver   bool  // it has connected to a site that was promoted by force
	prompt       bool  // see promptReader
	stalled      bool  // see stallsAfterFaults; the workers own it

	// The state of an MQTT session.
	subscribed atomic.Bool
	unreleased map[uint16]bool
}

// A subscription is a consumer's connection.
type subscription struct {
	*consumer
	socket *socket
	record *contract.Connection
	held   chan heldDelivery
	// done has what the next acknowledgement settles too. The worker owns it.
	done []heldDelivery
}

type heldDelivery struct {
	*contract.Delivery
	settle func(contract.Outcome) error
}

const maxPrefetch = 8

// lettersWait is how long dead letters that must not be lost find their queue full.
const lettersWait = 8 * time.Second

func (c *consumer) run() {
	if c.into == &c.lane.Letters && c.lane.has(atLeastOnce) {
		pause(c.faulty, lettersWait)
	}
	c.reconnect(c.serving, func(nc *socket, record *contract.Connection) error {
		// What a queue has taken back no longer counts for the prefetch, and must not keep the client from reading.
		room := maxPrefetch * (1 + given(c.lane.has(queues...), 3))
		s := &subscription{c, nc, record, make(chan heldDelivery, room), nil}
		c.Locked(func() {
			record.Prefetch, record.Aside = 1+c.rng.IntN(maxPrefetch), c.queue == letterQueue || c.vhost != c.lane.vhost
			if !c.failedOver && c.Promotion.Succeeds(record.Node, record.From) { // it must have the whole stream, and gives packet ids again
				c.failedOver, c.next, c.unreleased = true, 0, map[uint16]bool{}
			}
		})
		receive := map[part]func() error{
			consume091: s.receive091, consumeTx: s.receive091, consumeAuto: s.receiveAuto,
			consumeGet: s.get091, consume10: s.receive10, consumeSTOMP: s.receiveSTOMP,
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
			wait, o := s.decide(d.ID)
			if wait > 0 && !pause(s.socket.ctx, wait) {
				return nil
			}
			if o == contract.Open {
				return errLeft
			}
			if err := s.finish(d, o); err != nil {
				return err
			}
		}
	}
}

// finish settles d, or leaves its acknowledgement to that of a delivery that is waiting.
func (s *subscription) finish(d heldDelivery, o contract.Outcome) error {
	if o != contract.Acked {
		if err := s.settle(contract.Acked); err != nil {
			return err
		}
	}
	s.done = append(s.done, d)
	if o == contract.Acked && len(s.held) > 0 && s.lane.has(multipleAcks) && (s.kind == consume091 || s.kind == consumeTx) {
		return nil
	}
	return s.settle(o)
}

// settle gives the deliveries that are done one outcome.
func (s *subscription) settle(o contract.Outcome) error {
	done := s.done
	if s.done = nil; len(done) == 0 {
		return nil
	}
	s.Locked(func() {
		for _, d := range done {
			d.To, d.Outcome = s.Now(), o
		}
	})
	err := done[len(done)-1].settle(o)
	for _, d := range done {
		if err == nil && s.kind == consumeTx {
			s.Locked(func() { d.Committed = s.Now() })
		}
	}
	if s.into == &s.lane.Deliveries {
		s.cue(s.lane, o)
	}
	return err
}

// decide returns how long the consumer works on a delivery, and what it does then.
func (s *subscription) decide(id string) (wait time.Duration, _ contract.Outcome) {
	if s.faulty.Err() != nil && s.into == &s.lane.Deliveries && s.lane.failsAfterFaults(id) {
		return 0, contract.Requeued
	}
	if s.stallsAfterFaults() {
		return lateStall, contract.Acked
	}
	if s.outlastsDefaultLimit(id) {
		return upTo(s.rng, 50*time.Millisecond), contract.Requeued
	}
	if s.into != &s.watched.Deliveries || s.faulty.Err() != nil || s.kind == mqttClean || s.prompt {
		return 0, contract.Acked
	}
	if wait = upTo(s.rng, 100*time.Millisecond); s.rng.IntN(25) == 0 {
		wait = upTo(s.rng, 4*time.Second)
	}
	var sour bool
	s.Locked(func() { sour = s.Now() < s.lane.sourEnd })
	switch n := s.rng.IntN(60); {
	case n == 0:
		return wait, contract.Open
	case !s.lane.has(queues...), s.watched == s.lane.second:
	case s.lane.has(deliveryLimit) && strings.HasSuffix(id, "7"): // it fails every time
		return wait, contract.Requeued
	case sour:
		return wait, pick(s.rng, contract.Acked, contract.Requeued, contract.Rejected)
	case n <= 3, n >= 45 && s.lane.has(atLeastOnce):
		return wait, contract.Rejected
	case n <= 8, n <= 16 && s.lane.has(deliveryLimit):
		return wait, contract.Requeued
	}
	return wait, contract.Acked
}
