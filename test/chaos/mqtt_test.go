package chaos

import (
	"strings"
	"testing"
)

func TestCheckMQTT(t *testing.T) {
	t.Parallel()
	cut := Op{Kind: FaultDone, Fault: &Fault{Kind: Isolate}}
	for _, c := range []struct {
		qos        uint8
		deliveries string
		more       []Op
		rule       string
	}{
		{2, "p/1 p/2", []Op{{Kind: MQTTRetained, Name: "p", Message: "p/2"}}, ""},
		{1, "p/1 p/2 p/1", nil, ""},
		{1, "p/2", nil, "lost"},
		{2, "p/1 p/2 p/2", nil, "repeat"},
		{2, "p/2 p/1", nil, "order"},
		{2, "p/1 p/2 p/3", nil, "foreign"},
		{2, "p/1 p/2", []Op{{Kind: MQTTResume, Outcome: Absent}}, "lost"},
		{2, "p/1 p/2", []Op{{Kind: MQTTRetained, Name: "p", Message: "p/1"}}, "lost"},
		{2, "p/1 p/2", []Op{{Kind: MQTTTakeover, Outcome: Fail}}, "single"},
		{2, "p/1 p/2", []Op{cut, {Kind: MQTTTakeover, Outcome: Fail}}, ""},
	} {
		ops := []Op{{Kind: MQTTSubscribe, Name: "s", QoS: c.qos}}
		for _, id := range []string{"p/1", "p/2"} {
			ops = append(ops, Op{Kind: MQTTPublish, Client: "p", Message: id, QoS: 2, Outcome: OK})
		}
		for id := range strings.FieldsSeq(c.deliveries) {
			ops = append(ops, Op{Kind: MQTTDeliver, Name: "s", Message: id})
		}
		got := ""
		for _, v := range Check(append(ops, c.more...), 3).Violations {
			got += v.Rule
		}
		if got != c.rule {
			t.Errorf("%+v: got the violations %q", c, got)
		}
	}
}
