package convert

import (
	"slices"
	"strings"
	"testing"

	amqp "github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func withHeader(name string, v wire.Value) *block.Record {
	p := wire.Properties{Headers: wire.Table{{Name: name, Value: v}}}
	return &block.Record{Properties: p.Append(nil)}
}

func TestRabbitEntry(t *testing.T) {
	r, buf := withHeader("x-message-id", wire.Binary([]byte{0, 255})), make([]byte, 0, 512)
	var m amqp.Message
	testmust.Succeed(t, m.UnmarshalBinary(AppendRabbitEntry(buf, r)))
	equal(t, "first-acquirer", m.Header.FirstAcquirer, true)
	equal[any](t, "annotation", m.Annotations["x-message-id"], []byte{0, 255})
	equal(t, "allocations", testing.AllocsPerRun(10, func() { AppendRabbitEntry(buf, r) }), 0)
}

func TestFloatsForMQTT(t *testing.T) {
	for like, want := range map[bool]string{false: "0.1", true: "1.00000000000000005551e-01"} {
		var m MQTTMessage
		TopicRules{LikeRabbitMQ: like}.ToMQTT(nil, withHeader("n", wire.Double(0.1)), &m)
		p, _ := m.Properties.Get(wiremqtt.UserProperty)
		equal(t, "text", string(p.Data), want)
	}
}

func TestReplyFieldsOfStream(t *testing.T) {
	long := strings.Repeat("k", 250)
	for _, c := range []struct {
		topic, data, replyTo, id string
		header                   wire.Field
	}{
		{"a/b c", "c1", "/exchanges/amq.topic/a.b%20c", "", wire.Field{Name: "x-correlation-id", Value: wire.Binary([]byte("c1"))}},
		{long, urn, "", urn, wire.Field{Name: "x-reply-to-topic", Value: wire.String(long)}},
	} {
		m, r := wiremqtt.Message{Topic: []byte("t")}, block.Record{Exchange: []byte("amq.topic")}
		m.Properties = m.Properties.AddData(wiremqtt.ResponseTopic, []byte(c.topic)).AddData(wiremqtt.CorrelationData, []byte(c.data))
		TopicRules{}.FromMQTT(nil, &m, 1, &r)
		ReplyFieldsOfStream(&r)
		p, err := wire.ParseProperties(r.Properties)
		testmust.Succeed(t, err)
		equal(t, "fields", []any{p.ReplyTo, p.CorrelationID, p.Headers}, []any{c.replyTo, c.id, wire.Table{c.header}})
	}
}

// The restored header repeats the keys of x-death, and all headers share one frame.
func TestRestoredCCFitsFrame(t *testing.T) {
	for count, want := range map[int]bool{3: true, 300: false} {
		keys := slices.Repeat([]wire.Value{wire.String(strings.Repeat("k", 250))}, count)
		death := wire.Table{{Name: "count", Value: wire.Int64(1)}, {Name: "reason", Value: wire.String("rejected")},
			{Name: "queue", Value: wire.String("q")}, {Name: "routing-keys", Value: wire.ArrayValue(keys...)}}
		r := withHeader("x-death", wire.ArrayValue(wire.TableValue(death)))
		r.Flags = r.Flags.Died()
		RestoreCC(r)
		p, err := wire.ParseProperties(r.Properties)
		testmust.Succeed(t, err)
		_, restored := p.Headers.Get(headerCC)
		equal(t, "restored", restored, want)
	}
}
