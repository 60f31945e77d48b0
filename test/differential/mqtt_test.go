//go:build e2e

package differential

import (
	"cmp"
	"fmt"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// session is an MQTT client. All its subscriptions have one QoS, so RabbitMQ gives it one queue.
type session struct {
	id      string
	version wiremqtt.Version
	clean   bool
	qos     wiremqtt.Options
	filter  string
}

func (s *side) dialMQTT(m session) *testmqtt.Client {
	connect := wiremqtt.Connect{Version: m.version, CleanStart: m.clean, ClientID: []byte(m.id), User: []byte(s.vhost + ":guest"), Password: []byte("guest")}
	if !m.clean && m.version == wiremqtt.V5 {
		connect.Properties = connect.Properties.AddNumber(wiremqtt.SessionExpiry, 3600)
	}
	return must(testmqtt.Connect(s.dial(s.mqtt), connect))
}

var propertyNames = map[wiremqtt.PropertyID]string{wiremqtt.PayloadFormat: "format", wiremqtt.MessageExpiry: "hours",
	wiremqtt.ContentType: "content-type", wiremqtt.ResponseTopic: "response-topic", wiremqtt.CorrelationData: "correlation", wiremqtt.UserProperty: "user."}

func receivedMQTT(m wiremqtt.Publish) received {
	o := object{"topic": string(m.Topic), "qos": int(m.QoS), "retain": m.Retain, "dup": m.Dup, "payload": string(m.Payload)}
	for p := range m.Properties.All {
		switch name := cmp.Or(propertyNames[p.ID], fmt.Sprint(p.ID)) + string(p.Name); {
		case p.ID == wiremqtt.MessageExpiry: // it counts down
			o[name] = int(p.Number+1800) / 3600
		case p.Number > 0:
			o[name] = int(p.Number)
		default:
			o[name] = string(p.Data)
		}
	}
	return received{string(m.Payload), o}
}

// publishMQTT sends messages to one topic. The last has QoS 1, and its PUBACK stands for all.
func (g *generator) publishMQTT(topic string, n int) {
	publisher := session{id: g.newName("publisher"), version: pick(g, wiremqtt.V311, wiremqtt.V5, wiremqtt.V5), clean: true}
	text, packets, acks := fmt.Sprint("publish over mqtt at level ", publisher.version), []byte{}, uint16(0)
	for i := range n {
		m := wiremqtt.Publish{Message: wiremqtt.Message{Topic: []byte(topic), Payload: g.body("mqtt")}}
		if i == n-1 || g.oneIn(2) {
			acks++
			m.QoS, m.ID = 1, acks
		}
		for _, p := range []wiremqtt.Property{{ID: wiremqtt.PayloadFormat, Number: 1}, {ID: wiremqtt.MessageExpiry, Number: 36000},
			{ID: wiremqtt.ContentType, Data: []byte("text/plain")}, {ID: wiremqtt.ResponseTopic, Data: []byte("answers/1")},
			{ID: wiremqtt.CorrelationData, Data: []byte(pick(g, "c1", "\x00\xff", urn))},
			{ID: wiremqtt.UserProperty, Name: []byte("colour"), Data: []byte("red")}, {ID: wiremqtt.UserProperty, Name: []byte("x-text"), Data: []byte("é")}} {
			if publisher.version == wiremqtt.V5 && g.oneIn(3) {
				m.Properties = m.Properties.Add(p)
			}
		}
		text, packets = text+"\n"+show(receivedMQTT(m).fields), m.Append(packets, publisher.version)
	}
	g.add(text, func(s *side) {
		c := s.dialMQTT(publisher)
		defer c.Close()
		check(c.Send(packets))
		for range acks {
			a := must(c.Await(wiremqtt.TypePuback))
			s.facts.note(fmt.Sprintf("mqtt puback[%d]", a.ID), int(a.Reason))
		}
	})
}

func (m session) queue() string { return fmt.Sprintf("mqtt-subscription-%sqos%d", m.id, m.qos) }

// subscribe starts a session. It also subscribes to its own id, for the marker of readMQTT.
func (g *generator) subscribe(filter string) session {
	m := session{g.newName("device"), pick(g, wiremqtt.V311, wiremqtt.V5, wiremqtt.V5), g.oneIn(2), pick[wiremqtt.Options](g, 0, 1, 1), filter}
	g.add(fmt.Sprintf("subscribe over mqtt as %+v", m), func(s *side) {
		s.later(func(s *side) { _ = s.dialMQTT(session{id: m.id, version: m.version, clean: true}).Close() })
		s.sessions[m.id] = s.dialMQTT(m)
		s.facts.note("mqtt suback", must(s.sessions[m.id].Request(wiremqtt.Subscribe{Type: wiremqtt.TypeSubscribe}, m.qos, filter, m.id)).Reasons)
	})
	return m
}

func (s *side) receiveMQTT(m session, r reading) {
	var list []received
	for c := s.sessions[m.id]; r.wantsMore(list); {
		p := must(c.Receive())
		if list = append(list, receivedMQTT(p)); p.QoS > 0 {
			check(c.Send(wiremqtt.Ack{Type: wiremqtt.TypePuback, ID: p.ID}.Append(nil, m.version)))
		}
	}
	s.facts.noteMessages("mqtt session", list)
}

func (g *generator) readMQTT(m session) {
	r := g.mark(target{"amq.topic", m.id})
	g.add("read "+m.id+" over mqtt", func(s *side) { s.receiveMQTT(m, r) })
}
