package chaos

import (
	"slices"

	"github.com/brokerd/brokerd/test/contract"
)

// Operations of MQTT clients. Op.Client is the client id, which outlasts connections. Op.Name is
// the audience of a subscriber: those with the same share the messages.
const (
	MQTTSubscribe Kind = "mqtt-subscribe" // before the first message; Op.QoS is the granted one
	MQTTResume    Kind = "mqtt-resume"    // Absent if the session was gone
	MQTTPublish   Kind = "mqtt-publish"   // OK once it is acknowledged
	MQTTDeliver   Kind = "mqtt-deliver"   // to the application, after the client's own deduplication
	MQTTRetained  Kind = "mqtt-retained"  // what a new subscriber gets in the end; Op.Name is the publisher
	MQTTTakeover  Kind = "mqtt-takeover"  // Fail if the earlier connection still answered afterwards
)

// addSessions adds a queue for each audience. All subscribe to all messages.
func (t *translation) addSessions(ops []Op) {
	var published []*contract.Publish
	qos, granted := map[string]uint8{}, map[string]uint8{} // by message, and by audience
	for i := range ops {
		switch op := &ops[i]; op.Kind {
		case MQTTPublish:
			p := t.publish(op)
			if published, qos[op.Message] = append(published, p), op.QoS; op.Outcome != OK {
				p.Outcome = contract.Open
			}
		case MQTTSubscribe:
			granted[op.Name] = op.QoS
		}
	}
	for name := range granted {
		q, audience := t.queue(name), &contract.Connection{Name: name, Protocol: contract.MQTT}
		q.Type, q.Publishes = contract.MQTTSession, slices.Clone(published)
		for i := range ops {
			if op := &ops[i]; op.Kind == MQTTDeliver && op.Name == name { // QoS 1 may repeat any message
				q.Deliveries = append(q.Deliveries, &contract.Delivery{Span: op.span(), ID: op.Message, By: audience, Marked: min(qos[op.Message], granted[name]) < 2})
			}
		}
	}
}

// checkSessions judges what MQTT promises beside the delivery of messages.
func (c *checker) checkSessions(h *contract.History) {
	newest := map[string]string{}
	for i := range c.ops {
		switch op := &c.ops[i]; op.Kind {
		case MQTTPublish:
			newest[op.Client] = op.Message
		case MQTTResume:
			h.Judge("lost", op.Outcome != Absent, false, "the session: %s", op.line())
		case MQTTTakeover:
			h.Judge("single", op.Outcome != Fail, h.Troubled(op.span()), "two connections have one client id: %s", op.line())
		case MQTTRetained:
			h.Judge("lost", op.Message == newest[op.Name], false, "the retained message of %s is %q, not %q", op.Name, op.Message, newest[op.Name])
		}
	}
}
