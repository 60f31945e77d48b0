package mqtt

import (
	"bytes"
	"errors"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
)

const (
	// maxFilterLevels bounds the levels of a filter, each of which takes memory on every node.
	maxFilterLevels = 200
	// cleanOutput is how many bytes a clean session lets wait in the outbox. Messages cost less in
	// the backlog, where subscribers share them.
	cleanOutput = transport.ChunkSize
)

// claim returns once the former holder of the client id has released it. evict is called on a
// goroutine of its own.
func (c *conn) claim(evict func(cleanStart bool)) (*pubsub.Claim, error) {
	claim, err := c.Hub().Claim(c.VHost, c.clientID, c.cleanStart, evict, c.Ending())
	switch {
	case errors.Is(err, pubsub.ErrTakenOver): // a CONNACK has no code for that
		return nil, wiremqtt.Errorf(wiremqtt.ServerUnavailable, "%v", err)
	case err != nil:
		return nil, c.Cause()
	}
	return claim, nil
}

// cleanSession implements session and pubsub.Receiver. It exists only in its node's memory.
type cleanSession struct {
	receipts
	subscriber *pubsub.Subscriber
	closed     bool   // guarded by the outbox's lock
	sent, qos0 uint64 // deliveries since the last Flush
	waived     bool   // since the last Flush; see waiveOwed
}

// newCleanSession returns a session that ends with its connection.
func newCleanSession(c *conn) (session, error) {
	s := &cleanSession{receipts: receipts{c}}
	s.subscriber = c.Hub().NewSubscriber(pubsub.Exchange{VHost: c.VHost, Name: c.protocol.opts.Exchange}, s)
	return s, nil
}

func (*cleanSession) start() error                    { return nil }
func (*cleanSession) acknowledged(wiremqtt.Ack) error { return nil }
func (*cleanSession) flush()                          {}

func (s *cleanSession) subscribe(list []*subscription) {
	filters := make([]pubsub.Filter, 0, len(list))
	for _, sub := range list {
		if strings.Count(sub.filter, "/") >= maxFilterLevels {
			sub.err = wiremqtt.Errorf(wiremqtt.FilterInvalid, "a topic filter may have %d levels", maxFilterLevels)
		} else {
			filters = append(filters, pubsub.Filter{Topic: sub.filter, Reliable: sub.options.QoS() > 0})
		}
	}
	if s.subscriber.Subscribe(filters, s.conn.Ending()) != nil {
		for _, sub := range list {
			sub.err = frontend.ErrEnding
		}
	}
	s.conn.SetSubscribed(s.subscriber.Subscribed())
}

func (s *cleanSession) unsubscribe(list []*subscription) error {
	filters := make([]string, len(list))
	for i, sub := range list {
		filters[i] = sub.filter
	}
	s.subscriber.Unsubscribe(filters...)
	s.conn.SetSubscribed(s.subscriber.Subscribed())
	return nil
}

func (s *cleanSession) close() {
	s.subscriber.Close()
	s.conn.Out.Lock()
	s.closed = true
	s.conn.Out.UnlockAndWrite()
}

// Deliver implements pubsub.Receiver. A record that differs from the one before only in its body is
// neither converted nor matched again.
func (s *cleanSession) Deliver(records, tail []byte) (rest []byte) {
	c := s.conn
	c.Out.Lock()
	defer c.Out.UnlockForFlush()
	c.window.contested = false
	defer s.waiveOwed()
	if s.closed || !c.admit(s.subscriber) || !c.Out.AdmitUpTo(cleanOutput, s.subscriber) {
		return records
	}
	const lengthLen = 4
	var (
		m      convert.MQTTMessage
		d      delivery
		wanted bool
		head   []byte // of the previous record, between its length and its payload
	)
	for len(records) > 0 {
		n := min(block.RecordLen(records), len(records))
		if head != nil && bytes.HasPrefix(records[lengthLen:], head) {
			m.Payload = records[lengthLen+len(head) : n]
		} else {
			var r block.Record
			_, _ = block.Parse(records, tail, &r) // the hub has checked it
			c.message(&r, &m)
			d, wanted = c.match(&r, &m)
			if head = nil; tail == nil && m.Origin != 0 { // other protocols' bodies may need unwrapping
				head = records[lengthLen : n-len(r.Body)]
			}
		}
		if wanted {
			// Subscription identifiers can make a packet far larger than its record.
			if !c.Out.AdmitUpTo(4*cleanOutput, s.subscriber) {
				break
			}
			if !c.deliver(&m, d, s.subscriber) {
				c.window.contested = true
				break
			}
			if s.sent++; d.qos == 0 {
				s.qos0++
			}
		}
		records = records[n:]
	}
	return records
}

// waiveOwed gives up the places that the feed keeps free, unless the session still waits for one.
func (s *cleanSession) waiveOwed() {
	if w := &s.conn.window; !w.contested && w.owed > 0 {
		w.owed, s.waived = 0, true
	}
}

// Flush implements pubsub.Receiver.
func (s *cleanSession) Flush() {
	s.conn.CountDirect(msgstat.Counts{msgstat.Delivered: s.sent - s.qos0, msgstat.DeliveredNoAck: s.qos0})
	s.sent, s.qos0 = 0, 0
	if s.waived {
		s.waived = false
		s.conn.wake()
	}
	s.conn.Out.Flush(true)
}

// End implements pubsub.Receiver.
func (s *cleanSession) End(cause error) {
	reason := wiremqtt.ImplementationError
	if errors.Is(cause, pubsub.ErrTooSlow) {
		reason = wiremqtt.QuotaExceeded
	}
	s.conn.End(wiremqtt.Errorf(reason, "%v", cause))
}
