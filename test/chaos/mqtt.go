package chaos

import (
	"fmt"
	"strings"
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

// checkMQTT judges the clients with persistent sessions, all of which subscribe to all messages.
func (c *checker) checkMQTT() {
	published, newest := map[string]*Op{}, map[string]string{}
	for i := range c.ops {
		switch op := &c.ops[i]; {
		case op.Kind == MQTTPublish:
			if published[op.Message], newest[op.Client] = op, op.Message; op.Outcome == OK {
				c.verdict.Confirmed++
			}
		case op.Kind == MQTTResume && op.Outcome == Absent:
			c.violate("lost", "the session: "+op.line())
		case op.Kind == MQTTTakeover && op.Outcome == Fail && !c.lostLinks(op.Start, op.End):
			c.violate("single", "two connections have one client id: "+op.line())
		case op.Kind == MQTTRetained && op.Message != newest[op.Name]:
			c.violate("lost", fmt.Sprintf("the retained message of %s is %q, not %q", op.Name, op.Message, newest[op.Name]))
		}
	}
	audiences, consumed := map[string]uint8{}, map[string]bool{}
	for _, op := range c.ops {
		if op.Kind == MQTTSubscribe {
			audiences[op.Name] = op.QoS
		} else if op.Kind == MQTTDeliver {
			consumed[op.Message] = true
		}
	}
	c.verdict.Consumed += len(consumed)
	for _, name := range sorted(audiences) {
		c.checkAudience(name, audiences[name], published)
	}
}

func (c *checker) checkAudience(name string, qos uint8, published map[string]*Op) {
	got, latest := map[string]bool{}, map[string]int64{}
	for _, op := range c.ops {
		if op.Kind != MQTTDeliver || op.Name != name {
			continue
		}
		publisher, serial, _ := parseMessage(op.Message)
		switch p := published[op.Message]; {
		case p == nil:
			c.violate("foreign", op.line())
		case min(p.QoS, qos) < 2:
		case got[op.Message]:
			c.violate("duplicate", op.line())
		case serial < latest[publisher]:
			c.violate("order", op.line())
		}
		got[op.Message], latest[publisher] = true, serial
	}
	for _, id := range sorted(published) {
		if p := published[id]; p.Outcome == OK && !got[id] {
			c.violate("lost", fmt.Sprintf("%s never got %s", name, strings.TrimSpace(p.line())))
		}
	}
}
