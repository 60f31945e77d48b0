package convert

import (
	"bytes"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp "github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

const urn = "urn:uuid:01020000-0000-0000-0000-0000000000ff"

var uuid = amqp.UUID{1, 2, 15: 0xff}

func marshal(t testing.TB, m *amqp.Message) []byte {
	t.Helper()
	b, err := m.MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func as10(t *testing.T, r *block.Record) (m amqp.Message) {
	t.Helper()
	if err := m.UnmarshalBinary(AppendAMQP10([]byte("kept"), r)[4:]); err != nil {
		t.Fatal(err)
	}
	return m
}

func as091(t *testing.T, message []byte) (*block.Record, wire.Properties) {
	t.Helper()
	var r block.Record
	FromAMQP10([]byte("kept"), message, &r)
	p, err := wire.ParseProperties(r.Properties)
	if err != nil {
		t.Fatalf("properties of %x: %v", message, err)
	}
	p.Flags = 0
	return &r, p
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s:\n got %+v\nwant %+v", what, got, want)
	}
}

// fullRecord has every property. Its headers are in the order that a round trip gives them.
func fullRecord() *block.Record {
	p := wire.Properties{
		ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 7, CorrelationID: urn,
		ReplyTo: "my q/ü", Expiration: "60000", MessageID: "m1", Timestamp: 1700000000, Type: "order",
		UserID: "ann", AppID: "shop", ClusterID: "east",
		Headers: wire.Table{}.Set("x-trace", wire.ArrayValue(wire.Int32(-300), wire.Void())).
			Set("CC", wire.ArrayValue(wire.String("other"))).
			Set("nested", wire.TableValue(wire.Table{}.Set("a", wire.Bool(true)))).
			Set("x-exchange", wire.String("false")).
			Set("text", wire.String(strings.Repeat("t", 300))).Set("ratio", wire.Double(0.5)),
	}
	return &block.Record{Flags: block.Persistent, Priority: 7, Exchange: []byte("ex"), RoutingKey: []byte("key"),
		Properties: p.Append(nil), Body: []byte("body")}
}

func TestToAMQP10(t *testing.T) {
	t.Parallel()
	m := as10(t, fullRecord())
	equal(t, "header", m.Header, &amqp.MessageHeader{Durable: true, Priority: 7, TTL: time.Minute})
	equal(t, "time", m.Properties.CreationTime.Unix(), 1700000000)
	m.Properties.CreationTime = nil
	equal(t, "properties", m.Properties, &amqp.MessageProperties{MessageID: "m1", UserID: []byte("ann"),
		ReplyTo: new("/queues/my%20q%2F%C3%BC"), CorrelationID: uuid, ContentType: new("text/plain"),
		ContentEncoding: new("gzip"), GroupID: new("shop")})
	equal(t, "annotations", m.Annotations, amqp.Annotations{"x-exchange": "ex", "x-routing-key": "key",
		"x-basic-type": "order", "x-basic-cluster-id": "east", "x-cc": []any{"other"}, "x-trace": []any{int32(-300), nil},
		"x-basic-headers": map[string]any{"nested": map[string]any{"a": true}, "x-exchange": "false"}})
	equal(t, "application properties", m.ApplicationProperties, map[string]any{"text": strings.Repeat("t", 300), "ratio": 0.5})
	equal(t, "body", m.Data, [][]byte{[]byte("body")})

	back, _ := as091(t, AppendAMQP10(nil, fullRecord()))
	equal(t, "round trip", back, fullRecord())
}

func TestHeaderValues(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sent   any
		header wire.Value
		back   any // nil: as sent
	}{
		{int8(-1), wire.Value{Kind: wire.KindInt8, Int: -1}, nil},
		{uint8(200), wire.Value{Kind: wire.KindUint8, Int: 200}, nil},
		{int16(-2), wire.Value{Kind: wire.KindInt16, Int: -2}, nil},
		{uint16(60000), wire.Value{Kind: wire.KindUint16, Int: 60000}, nil},
		{uint32(1 << 31), wire.Value{Kind: wire.KindUint32, Int: 1 << 31}, nil},
		{float32(1.5), wire.Value{Kind: wire.KindFloat, Float: 1.5}, nil},
		{int64(-3), wire.Int64(-3), nil},
		{false, wire.Bool(false), nil},
		{[]byte{0xff}, wire.Binary([]byte{0xff}), nil},
		{uint64(5), wire.Int64(5), int64(5)},
		{uint64(math.MaxUint64), wire.String("18446744073709551615"), "18446744073709551615"},
		{amqp.Symbol("s"), wire.String("s"), "s"},
		{uuid, wire.String(urn), urn},
		{[]int32{1, 2}, wire.ArrayValue(wire.Int32(1), wire.Int32(2)), []any{int32(1), int32(2)}},
	} {
		r, p := as091(t, marshal(t, &amqp.Message{Annotations: amqp.Annotations{"x-v": c.sent}}))
		equal(t, "header", p.Headers, wire.Table{}.Set("x-v", c.header))
		if c.back == nil {
			c.back = c.sent
		}
		equal(t, "annotation", as10(t, r).Annotations["x-v"], c.back)
	}
	p := wire.Properties{Headers: wire.Table{}.Set("price", wire.Value{Kind: wire.KindDecimal, Scale: 2, Int: 1999}).
		Set("latin1", wire.String("\xfc")).Set("x-amqp-user-id", wire.Binary([]byte("root"))).Set("x-message-id", wire.String("mine"))}
	m := as10(t, &block.Record{Properties: p.Append(nil)})
	equal(t, "values without a 1.0 type", m.ApplicationProperties, map[string]any{"price": "1999e-2", "latin1": []byte{0xfc}})
	equal(t, "properties made of an application's headers", m.Properties, nil)
}

func TestPropertiesWithoutCounterpartSurvive(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 256)
	sent := &amqp.MessageProperties{MessageID: []byte{1}, CorrelationID: long, To: new("to"), Subject: new("subject"),
		ReplyTo: &long, ContentType: &long, GroupSequence: new(uint32(9)), ReplyToGroupID: new("g"), AbsoluteExpiryTime: new(time.Unix(5, 0))}
	r, p := as091(t, marshal(t, &amqp.Message{Properties: sent}))
	equal(t, "first header", p.Headers[0], wire.Field{Name: "x-message-id", Value: wire.Binary([]byte{1})})
	equal(t, "round trip", marshal(t, &amqp.Message{Properties: as10(t, r).Properties}), marshal(t, &amqp.Message{Properties: sent}))

	_, p = as091(t, marshal(t, &amqp.Message{Properties: &amqp.MessageProperties{MessageID: uint64(42), ReplyTo: new("a%20b"),
		GroupSequence: new(uint32(0))}}))
	equal(t, "properties", p, wire.Properties{MessageID: "42", ReplyTo: "a%20b"})
}

func TestBodies(t *testing.T) {
	t.Parallel()
	for _, m := range []*amqp.Message{{Value: "hi"}, {Sequence: [][]any{{"a"}, {"b"}}}, {Data: [][]byte{{1}, {2}}}} {
		sent := marshal(t, m)
		r, p := as091(t, sent)
		equal(t, "properties", p, wire.Properties{Type: encodedType})
		equal(t, "body", r.Body, sent)
		back := as10(t, r)
		back.Annotations = nil
		equal(t, "restored body", marshal(t, &back), sent)
	}
	for _, foreign := range []string{"", "plain text", "\x00\x53\x75\xa0\x05cut", "\x00\x53\x75\xa0\x01ab"} {
		r, p := as091(t, []byte(foreign))
		equal(t, "properties", p, wire.Properties{})
		equal(t, "foreign bytes", string(r.Body), foreign)
	}
}

func TestInexpressibleHeadersStayInTheBody(t *testing.T) {
	t.Parallel()
	var deep any = "leaf"
	for range wire.MaxDepth {
		deep = []any{deep}
	}
	for name, v := range map[string]any{"x-large": strings.Repeat("x", MaxHeadersLen), "x-deep": deep, strings.Repeat("n", 256): 1} {
		sent := marshal(t, &amqp.Message{Annotations: amqp.Annotations{name: v}, Data: [][]byte{{1}}})
		if r, p := as091(t, sent); p.Type != encodedType || p.Headers != nil || !bytes.Equal(r.Body, sent) {
			t.Errorf("%.10s: type %q, %d headers, body of %d bytes; want the whole message as body", name, p.Type, len(p.Headers), len(r.Body))
		}
	}
}

func TestConversionsDoNotAllocate(t *testing.T) {
	r, message, properties := fullRecord(), make([]byte, 0, 4096), make([]byte, 0, 4096)
	var back block.Record
	equal(t, "allocations", testing.AllocsPerRun(100, func() { FromAMQP10(properties, AppendAMQP10(message, r), &back) }), 0)
}

// FuzzConvert reads its input both as a 1.0 message and as 0-9-1 properties.
func FuzzConvert(f *testing.F) {
	f.Add(fullRecord().Properties)
	f.Add(AppendAMQP10(nil, fullRecord()))
	f.Add(marshal(f, &amqp.Message{Value: "v", Footer: amqp.Annotations{int64(1): []string{"a"}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		converted, _ := as091(t, b)
		for _, r := range []*block.Record{converted, {Properties: b, Body: b}} {
			var m wire10.Message
			if err := wire10.ParseMessage(AppendAMQP10(nil, r), &m); err != nil || m.Unordered {
				t.Fatalf("malformed output: %v", err)
			}
			if !bytes.Equal(m.Data, r.Body) && !bytes.Equal(m.Body, r.Body) {
				t.Fatalf("body %x became %x", r.Body, m.Body)
			}
		}
	})
}

func BenchmarkConvert(b *testing.B) {
	plain := &block.Record{Properties: []byte{0, 0}, Body: make([]byte, 100)}
	buf := make([]byte, 0, 4096)
	for name, r := range map[string]*block.Record{"plain": plain, "full": fullRecord()} {
		b.Run("entry/"+name, func(b *testing.B) {
			for b.Loop() {
				AppendRabbitEntry(buf, r)
			}
		})
		b.Run("to/"+name, func(b *testing.B) {
			for b.Loop() {
				AppendAMQP10(buf, r)
			}
		})
	}
	for name, m := range map[string][]byte{"plain": wire10.AppendData(nil, plain.Body), "full": AppendAMQP10(nil, fullRecord())} {
		b.Run("from/"+name, func(b *testing.B) {
			var r block.Record
			for b.Loop() {
				FromAMQP10(buf, m, &r)
			}
		})
	}
}
