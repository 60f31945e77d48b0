package convert

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

var testEdit = Edit{Body: []byte("a longer body"), Headers: wire.Table{
	{Name: "gone", Value: wire.Value{Kind: wire.KindVoid}}, {Name: "set", Value: wire.String("fresh")}}}

func checkEdited(t *testing.T, encoded []byte) {
	t.Helper()
	for text, want := range map[string]int{"stale": 0, "gone": 0, "fresh": 1, "kept": 1} {
		if got := bytes.Count(encoded, []byte(text)); got != want {
			t.Errorf("%q has %q %d times, want %d", encoded, text, got, want)
		}
	}
}

func TestEditKeepsTheTypesOfAMQP10(t *testing.T) {
	for _, section := range []func([]byte) []byte{
		func(b []byte) []byte { return append(wire10.AppendDataHead(nil, len(b)), b...) },
		func(b []byte) []byte {
			return wire10.AppendString(wire10.AppendDescriptor(nil, wire10.SectionValue), b)
		},
		func(b []byte) []byte {
			return wire10.AppendBinary(wire10.AppendDescriptor(nil, wire10.SectionValue), b)
		},
	} {
		b, start := wire10.Begin(wire10.AppendDescriptor(nil, wire10.SectionProperties))
		b = wire10.EndFields(wire10.AppendBinary(wire10.AppendUlong(b, 7), []byte("stale user")), start)
		b, start = wire10.Begin(wire10.AppendDescriptor(b, wire10.SectionApplicationProperties))
		for _, s := range []string{"gone", "stale", "set", "stale", "kept", "yes"} {
			b = wire10.AppendString(b, s)
		}
		b = append(wire10.EndMap(b, start), section([]byte("stale"))...)
		var m, got wire10.Message
		var r block.Record
		testmust.Succeed(t, wire10.ParseMessage(b, &m))
		Wrap(nil, b, &m, &r)
		testmust.Succeed(t, testEdit.Apply(&r))
		out := AppendAMQP10(nil, &r)
		testmust.Succeed(t, wire10.ParseMessage(out, &got))
		checkEdited(t, out)
		checkEdited(t, r.Properties)
		if it := got.Properties.Items(); it.Next().Uint() != 7 || !bytes.Equal(got.Body, section(testEdit.Body)) {
			t.Errorf("the id or the body is wrong: %q", out)
		}
	}
}

func TestEditKeepsTheTopicOfMQTT(t *testing.T) {
	m := wiremqtt.Message{Topic: []byte("a.b/c"), QoS: 2, Properties: wiremqtt.Properties(nil).AddNumber(wiremqtt.PayloadFormat, 1)}
	for name, value := range map[string]string{"gone": "stale", "set": "stale", "kept": "yes"} {
		m.Properties = m.Properties.Add(wiremqtt.Property{ID: wiremqtt.UserProperty, Name: []byte(name), Data: []byte(value)})
	}
	var r block.Record
	var got MQTTMessage
	TopicRules{}.FromMQTT(nil, &m, 1, &r)
	testmust.Succeed(t, testEdit.Apply(&r))
	TopicRules{}.ToMQTT(nil, &r, &got)
	if checkEdited(t, got.Properties); string(got.Topic) != "a.b/c" || got.QoS != 2 || !bytes.Equal(got.Payload, testEdit.Body) {
		t.Errorf("got %+v", got)
	}
	if err := (Edit{Body: []byte{0xff}}).Apply(&r); err != errNotText {
		t.Errorf("a binary body for a text message: %v", err)
	}
}
