package stream

import (
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	engine "github.com/brokerd/brokerd/amqp/stream"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
)

// member is a subscription's place in a group with a single active consumer. The stream's leader
// chooses the active member, and each change goes to the client as a ConsumerUpdate. An activated
// client answers with the place to start from. A deactivated one stores its offset and then
// answers, and only then does the leader activate the next.
//
// member implements queue.ActivityReceiver. The reader owns its fields.
type member struct {
	sub      *subscription
	consumer queue.Consumer // receives no messages
	release  func()         // ends the checks of the read permission
	asked    uint32         // correlation id of the last update
	timeout  *time.Timer    // nil unless that update is unanswered
}

// join enters the group that the properties name. s is not visible to other goroutines yet.
func (s *subscription) join() error {
	name := s.Properties["name"]
	if name == "" {
		return invalid("a single active consumer needs the property 'name'")
	}
	if super := s.Properties["super-stream"]; super != "" {
		streams, err := s.conn.partitions(super)
		if err != nil && codeOf(err) != ws.NoStream {
			return err
		}
		s.Partition = slices.Index(streams, s.Stream)
	}
	s.Activity, s.reading.Group, s.reading.Member = queue.Waiting, name, engine.NewMember()
	s.member = &member{sub: s}
	s.member.consumer = queue.Consumer{Tag: s.tag, NoAck: true, Patient: true, Receiver: s.member,
		Stream: &queue.Reading{Group: name, Member: s.reading.Member, Join: true, Partition: max(0, s.Partition)}}
	if err := s.stream.Consume(&s.member.consumer); err != nil {
		return err
	}
	s.member.release = s.conn.Require(func() error { return s.conn.Cluster.CheckRead(s.Stream) }, func(error) { s.later(s.drop) })
	return nil
}

func (m *member) leave() {
	m.release()
	m.stopTimeout()
	m.sub.stream.Cancel(&m.consumer)
}

func (m *member) stopTimeout() {
	if m.timeout != nil {
		m.timeout.Stop()
		m.timeout = nil
	}
}

// update tells the client of a change. The answer to an earlier update no longer counts.
func (m *member) update(now queue.Activity) {
	s, c := m.sub, m.sub.conn
	if now == s.Activity || now == queue.Up {
		return
	}
	c.channel.Deliveries.Cancel(s.tag)
	c.mu.Lock()
	s.Activity = now
	c.mu.Unlock()
	c.updates++
	m.asked = c.updates
	if limit := c.protocol.opts.UpdateTimeout; m.timeout == nil {
		m.timeout = time.AfterFunc(limit, func() {
			c.End(fmt.Errorf("no answer to the consumer update for stream '%s' within %v", s.Stream, limit))
		})
	}
	c.send(ws.ConsumerUpdate, m.asked, s.ID, now == queue.SingleActive)
}

// updateAnswered handles the response to a ConsumerUpdate. Like RabbitMQ, it ignores the code.
func (c *conn) updateAnswered(f *ws.Frame) {
	id, _, start := f.Uint32(), f.Uint16(), f.Start()
	for _, s := range c.subscriptions {
		if m := s.member; f.Err == nil && m != nil && m.timeout != nil && m.asked == id {
			if err := m.answered(start); err != nil {
				c.warn("single active consumer ended", err)
				s.drop()
			}
		}
	}
}

func (m *member) answered(start ws.Start) error {
	m.stopTimeout()
	s := m.sub
	switch {
	case s.Activity != queue.SingleActive:
		s.conn.offsets.wait()
		_, err := s.stream.Call(engine.Request{Op: engine.OpSteppedDown, Name: s.reading.Group, Member: s.reading.Member})
		return err
	case start.Kind == ws.AsSubscribed:
		return s.read(s.reading.From)
	}
	return s.read(positionOf(start))
}

func (m *member) ActivityChanged(_ *queue.Consumer, now queue.Activity) {
	m.sub.later(func() { m.update(now) })
}

func (m *member) Cancelled(*queue.Consumer) { m.sub.later(m.sub.drop) }

func (*member) Reserve(*queue.Consumer, int) int       { return 0 }
func (*member) Unreserve(*queue.Consumer, int)         {}
func (*member) Deliver(*queue.Consumer, []queue.Piece) {}
func (*member) Flush(*queue.Consumer, bool)            {}
