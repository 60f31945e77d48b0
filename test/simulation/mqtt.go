package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// topic returns the MQTT topic that has this routing key.
func (l *lane) topic(key string) string {
	topic := strings.ReplaceAll(key, ".", "/")
	if l.has(dottedTopics) {
		return strings.Replace(topic, "/", ".", 1)
	}
	return topic
}

// openMQTT connects. A client that resumes must find its session.
func (c *client) openMQTT(s *socket, vhost, id string, resumes bool, properties mq.Properties) (*testmqtt.Client, error) {
	persistent := c.kind != publishQoS1 && c.kind != mqttClean
	if persistent {
		properties = properties.AddNumber(mq.SessionExpiry, 86400)
	}
	conn, err := testmqtt.Connect(s, mq.Connect{Version: mq.V5, ClientID: []byte(id), User: []byte(vhost + ":" + user), Password: []byte(user), Properties: properties})
	if err == nil && persistent && resumes && !conn.Connack.SessionPresent {
		c.Violate("lost", "the session of %s at %v", c.name, c.Now())
	}
	return conn, inLogin(err)
}

var qos = map[part]uint8{publishQoS1: 1, publishQoS2: 2}

// packetID repeats soon, but not within a batch.
func packetID(m *contract.Publish) uint16 {
	if m.Serial <= backlogBatch {
		return uint16(m.Serial)
	}
	return uint16(1 + m.Serial%8)
}

func (p *publisher) dialMQTT(s *socket) (sender, error) {
	c, err := p.openMQTT(s, p.lane.source(), string(p.kind), p.connected, nil)
	if err != nil {
		return nil, err
	}
	p.connected = true
	for _, id := range sorted(p.unreleased) {
		err = cmp.Or(err, c.Send(mq.Ack{Type: mq.TypePubrel, ID: id}.Append(nil, c.Version)))
	}
	return func(batch []*contract.Publish, answer func(int, contract.Outcome)) error {
		var b []byte
		for _, m := range batch {
			properties := mq.Properties{}.Add(mq.Property{ID: mq.UserProperty, Name: []byte(dedupHeader), Data: []byte(m.ID)})
			properties = properties.Add(mq.Property{ID: mq.UserProperty, Name: []byte(noteHeader), Data: []byte(m.Properties[noteHeader])}).
				AddData(mq.ContentType, []byte(m.Properties[contentType])).AddData(mq.CorrelationData, []byte(m.Properties[correlationID]))
			if m.TTL > 0 {
				properties = properties.AddNumber(mq.MessageExpiry, uint32(m.TTL.Seconds()))
			}
			b = (&mq.Publish{ID: packetID(m), Dup: m.QoS == 2 && len(p.pending) > 0,
				Message: mq.Message{Topic: []byte(p.lane.topic(m.Key)), Payload: body(m.Message), QoS: m.QoS, Properties: properties}}).Append(b, c.Version)
		}
		return cmp.Or(c.Send(b), p.awaitMQTT(c, batch, answer))
	}, cmp.Or(err, p.awaitMQTT(c, nil, nil))
}

// awaitMQTT reads until the batch is answered and all packet ids are free.
func (p *publisher) awaitMQTT(c *testmqtt.Client, batch []*contract.Publish, answer func(int, contract.Outcome)) error {
	for left := len(batch); left > 0 || len(p.unreleased) > 0; {
		var a mq.Ack
		packet, err := c.Next()
		if err := cmp.Or(err, a.Parse(packet, c.Version)); err != nil {
			return err
		}
		if a.Type == mq.TypePubcomp {
			delete(p.unreleased, a.ID)
			continue
		}
		i := slices.IndexFunc(batch, func(m *contract.Publish) bool { return packetID(m) == a.ID })
		if left--; i < 0 {
			return fmt.Errorf("got %+v", a)
		}
		if answer(i, confirmedIf(!a.Reason.Failed())); a.Type == mq.TypePubrec && !a.Reason.Failed() {
			p.unreleased[a.ID] = true
			_ = c.Send(mq.Ack{Type: mq.TypePubrel, ID: a.ID}.Append(nil, c.Version)) // the next read fails too
		}
	}
	return nil
}

func (s *subscription) filter() string {
	switch filter := s.lane.topic(keyPrefix) + "+"; {
	case s.kind == mqttShared:
		return "$share/group/" + filter
	case s.lane.has(addedBinding):
		return "other"
	default:
		return filter
	}
}

func (s *subscription) receiveMQTT() error {
	c, err := s.openMQTT(s.socket, s.vhost, s.id, s.subscribed.Load(), mq.Properties{}.AddNumber(mq.ReceiveMaximum, uint32(s.record.Prefetch)))
	if err != nil {
		return err
	}
	if !c.Connack.SessionPresent {
		s.unreleased = map[uint16]bool{}
		request := mq.Subscribe{Type: mq.TypeSubscribe, ID: 1}
		request.Add(s.filter(), 2)
		err = c.Send(request.Append(nil, c.Version))
	}
	for err == nil {
		var p mq.Packet
		if p, err = c.Next(); err == nil {
			err = s.handleMQTT(c, p)
		}
	}
	return err
}

func (s *subscription) handleMQTT(c *testmqtt.Client, p mq.Packet) error {
	var m mq.Publish
	var a mq.Ack
	var granted mq.Suback
	switch {
	case p.Type == mq.TypeSuback && granted.Parse(p, c.Version) == nil:
		s.subscribed.Store(true)
		return testmqtt.Failure(mq.Reason(granted.Reasons[0]), granted.Properties)
	case p.Type == mq.TypePubrel && a.Parse(p, c.Version) == nil:
		delete(s.unreleased, a.ID)
		return c.Send(mq.Ack{Type: mq.TypePubcomp, ID: a.ID}.Append(nil, c.Version))
	case p.Type == mq.TypePublish && m.Parse(p, c.Version) == nil && m.QoS > 0:
		// An application sees no mark with QoS 2, and has a message as soon as it arrives.
		d := &contract.Delivery{Marked: m.Dup && m.QoS == 1, Properties: propertiesMQTT(m.Properties)}
		if !s.unreleased[m.ID] || m.QoS == 1 {
			s.note(m.Payload, d)
		}
		s.unreleased[m.ID] = m.QoS == 2
		s.hold(d, func(contract.Outcome) error {
			return c.Send(mq.Ack{Type: mq.TypePublish + mq.Type(m.QoS), ID: m.ID}.Append(nil, c.Version))
		})
		return nil
	}
	return fmt.Errorf("got %v %.60q", p.Type, p.Body)
}

func propertiesMQTT(list mq.Properties) map[string]string {
	found := map[string]string{contentType: "", correlationID: "", noteHeader: ""}
	for p := range list.All {
		name := cmp.Or(map[mq.PropertyID]string{mq.ContentType: contentType, mq.CorrelationData: correlationID}[p.ID], string(p.Name))
		if _, ok := found[name]; ok {
			found[name] = string(p.Data)
		}
	}
	return found
}
