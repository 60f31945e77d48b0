package convert

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
)

func mqttSample() *mq.Publish {
	p := mq.Properties(nil).AddData(mq.ContentType, []byte("a/b")).AddData(mq.CorrelationData, []byte{0xff}).AddData(mq.ResponseTopic, []byte("r/1"))
	for i, name := range []string{"k", "k", "CC", strings.Repeat("n", 256)} {
		p = p.Add(mq.Property{ID: mq.UserProperty, Name: []byte(name), Data: fmt.Append(nil, i)})
	}
	return &mq.Publish{ID: 1, Message: mq.Message{Topic: []byte("v1.2/x" + strings.Repeat("ü", 200)), Properties: p, Payload: []byte("body"), QoS: 2, Retain: true}}
}

func TestMQTTRoundTrip(t *testing.T) {
	sent, buf := mqttSample().Message, make([]byte, 0, 4096)
	var r block.Record
	var got MQTTMessage
	if n := testing.AllocsPerRun(5, func() { new(TopicRules).ToMQTT(new(TopicRules).FromMQTT(buf, &sent, 7, &r), &r, &got) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
	if fmt.Sprint(got.Message) != fmt.Sprint(sent) || got.Origin != 7 || string(r.RoutingKey) != "v1.2.x"+strings.Repeat("ü", 124) {
		t.Errorf("got %v with the key %q, want %v", got, r.RoutingKey, sent)
	}
	r.RoutingKey = []byte("dead.#")
	if new(TopicRules).ToMQTT(nil, &r, &got); string(got.Topic) != "dead/_" || !bytes.Equal(got.Properties, sent.Properties) {
		t.Errorf("with another routing key: %v", got)
	}
	r.Envelope = nil // as after a shovel over 0-9-1
	if n := testing.AllocsPerRun(5, func() { new(TopicRules).ToMQTT(buf[2048:2048], &r, &got) }); n > 0 {
		t.Errorf("%v allocations without an envelope", n)
	}
	if want := "\x03\x00\x03a/b\x26\x00\x01k\x00\x010\x09\x00\x01\xff\x08\x00\x03r/1"; string(got.Properties) != want || got.QoS != 1 || got.Retain {
		t.Errorf("got %q at QoS %d, want %q at 1", got.Properties, got.QoS, want)
	}
}

func TestReplyAddressAsResponseTopic(t *testing.T) {
	for address, want := range map[string]string{
		"/exchanges/amq.topic/a.b": "a.b", "/exchanges/my%20own/a%20b": "a b", "/exchanges/other/a": "", "/queues/a": "", "a": "",
	} {
		if got := appendReplyKey(make([]byte, 0, 64), []byte(address), []byte("my own")); string(got) != want {
			t.Errorf("%s: got the key %q, want %q", address, got, want)
		}
	}
}

// FuzzMQTT checks that each side gets only what its parser accepts.
func FuzzMQTT(f *testing.F) {
	f.Add(mqttSample().Append(nil, mq.V5), []byte(nil))
	f.Add((&wire.Properties{Type: encodedType, ReplyTo: "/exchanges//a%00", Headers: wire.Table{{Name: "n", Value: wire.Double(1)}}}).Append(nil), []byte("\x00\x53\x77\xa1\x01a"))
	f.Fuzz(func(t *testing.T, b, body []byte) {
		r := block.Record{RoutingKey: body[:min(len(body), 255)], Properties: b, Body: body}
		var p mq.Publish
		if packet, _, _ := mq.Split(b); p.Parse(packet, mq.V5) == nil && len(p.Topic) > 0 {
			new(TopicRules).FromMQTT(nil, &p.Message, 1, &r)
			if _, err := wire.ParseProperties(r.Properties); err != nil || !bytes.Equal(PublishedTopic(r.RoutingKey, r.Envelope), p.Topic) {
				t.Fatalf("%v: %v", r, err)
			}
		}
		var m MQTTMessage
		new(TopicRules).ToMQTT(nil, &r, &m)
		packet, _, _ := mq.Split((&mq.Publish{Message: m.Message, ID: 1}).Append(nil, mq.V5))
		if err := p.Parse(packet, mq.V5); err != nil {
			t.Fatal(err)
		}
	})
}

// The keys of the short topics are those of RabbitMQ 4.2.
func TestSparkplugKeys(t *testing.T) {
	rules, long, buf := TopicRules{Sparkplug: true}, strings.Repeat("x", 245), make([]byte, 0, 2048)
	for topic, key := range map[string]string{
		"spBv1.0/a": "spBv1___0.a", "spAv12.34/a.b": "spAv12___34.a.b", "spBv1.0/": "spBv1___0.", "spBv1.0": "spBv1.0", "spCv1.0/a": "spCv1.0.a",
		"x/spBv1.0/a": "x.spBv1.0.a", "spBv1.0x/a": "spBv1.0x.a", "spBv1.0.a": "spBv1.0.a", "spBv1/0/a": "spBv1.0.a", "spBv1": "spBv1",
		"spBv1.0/" + long + "y": "spBv1___0." + long, "spBv1.0/" + long + long: "spBv1___0." + long,
	} {
		var r block.Record
		var got MQTTMessage
		sent := mq.Message{Topic: []byte(topic)}
		n := testing.AllocsPerRun(1, func() { rules.ToMQTT(rules.FromMQTT(buf, &sent, 7, &r), &r, &got) })
		if string(r.RoutingKey) != key || string(got.Topic) != topic || n > 0 {
			t.Errorf("%s has the key %s, and comes back as %s after %v allocations", topic, r.RoutingKey, got.Topic, n)
		}
	}
}

func TestExpiryBringsTimestampLikeRabbitMQ(t *testing.T) {
	m := mq.Message{Topic: []byte("t"), Properties: mq.Properties(nil).AddNumber(mq.MessageExpiry, 2)}
	for like, want := range map[bool]uint64{false: 0, true: 7} {
		r := block.Record{Arrived: 7500}
		TopicRules{LikeRabbitMQ: like}.FromMQTT(nil, &m, 1, &r)
		if p, err := wire.ParseProperties(r.Properties); err != nil || p.Timestamp != want || p.Expiration != "2000" {
			t.Errorf("got %+v, %v, want the timestamp %d", p, err, want)
		}
	}
}
