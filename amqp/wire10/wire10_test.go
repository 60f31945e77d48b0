package wire10

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/Azure/go-amqp"
)

var samples = []any{true, false, uint8(200), uint16(60000), uint32(0), uint32(255), uint32(256), uint64(0), uint64(7),
	uint64(math.MaxUint64), int8(-1), int16(-300), int32(-128), int32(128), int64(-5), int64(math.MinInt64), float32(1.5), -2.25,
	time.UnixMilli(1700000000123), amqp.UUID{1, 15: 2}, []byte{1}, make([]byte, 256), "", strings.Repeat("ü", 128), amqp.Symbol("s"),
	[]any{}, []any{"a", nil, []any{int32(1)}, nil}, []any{strings.Repeat("a", 252)}, []any{strings.Repeat("a", 253)},
	map[string]any{"k": map[string]any{"long": strings.Repeat("v", 300)}},
	[]int32{1, -70000}, []string{"a", "bc"}, []bool{true, false}, []amqp.Symbol{"x"}, make([]uint16, 300)}

// rebuild encodes v again by way of the accessors. An array becomes a list.
func rebuild(b []byte, v Value) []byte {
	switch v.Kind() {
	case Bool:
		return AppendBool(b, v.Bool())
	case Ubyte:
		return AppendUbyte(b, uint8(v.Uint()))
	case Ushort:
		return AppendUshort(b, uint16(v.Uint()))
	case Uint:
		return AppendUint(b, uint32(v.Uint()))
	case Ulong:
		return AppendUlong(b, v.Uint())
	case Byte:
		return AppendByte(b, int8(v.Int()))
	case Short:
		return AppendShort(b, int16(v.Int()))
	case Int:
		return AppendInt(b, int32(v.Int()))
	case Long:
		return AppendLong(b, v.Int())
	case Float:
		return AppendFloat(b, float32(v.Float()))
	case Double:
		return AppendDouble(b, v.Float())
	case Timestamp:
		return AppendTimestamp(b, v.Int())
	case UUID:
		return AppendUUID(b, [16]byte(v.Bytes()))
	case Binary:
		return AppendBinary(b, v.Bytes())
	case String:
		return AppendString(b, v.Bytes())
	case Symbol:
		return AppendSymbol(b, v.Bytes())
	case List, Map, Array:
		b, start := Begin(b)
		for it := v.Items(); it.Len() > 0; {
			b = rebuild(b, it.Next())
		}
		if v.Kind() == Map {
			return EndMap(b, start)
		}
		return EndList(b, start)
	}
	return AppendNull(b)
}

func marshal(t testing.TB, m *amqp.Message) []byte {
	b, err := m.MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestAgainstGoAMQP(t *testing.T) {
	t.Parallel()
	for _, sample := range samples {
		theirs := marshal(t, &amqp.Message{Value: sample})
		v, rest, err := Parse(theirs)
		if err != nil || len(rest) > 0 {
			t.Fatalf("%#v: %v, %d bytes left", sample, err, len(rest))
		}
		var got, want amqp.Message
		if err := want.UnmarshalBinary(theirs); err != nil {
			t.Fatal(err)
		}
		err = got.UnmarshalBinary(rebuild(AppendDescriptor(nil, SectionValue), v))
		if v.Kind() == Array {
			got.Value, want.Value = fmt.Sprint(got.Value), fmt.Sprint(want.Value)
		}
		if err != nil || !reflect.DeepEqual(got.Value, want.Value) {
			t.Errorf("got %#v, %v; want %#v", got.Value, err, want.Value)
		}
		for n := range theirs {
			if _, _, err := Parse(theirs[:n]); err == nil {
				t.Errorf("%#v: the first %d bytes were accepted", sample, n)
			}
		}
	}
}

func TestSections(t *testing.T) {
	t.Parallel()
	b := marshal(t, &amqp.Message{Header: &amqp.MessageHeader{Durable: true}, DeliveryAnnotations: amqp.Annotations{"k": "a"},
		Annotations: amqp.Annotations{"k": "b"}, Properties: &amqp.MessageProperties{MessageID: "c"},
		ApplicationProperties: map[string]any{"j": "k", "k": "d"}, Data: [][]byte{[]byte("e")}, Footer: amqp.Annotations{"k": "f"}})
	var m Message
	if err := ParseMessage(b, &m); err != nil {
		t.Fatal(err)
	}
	header, properties := m.Header.Items(), m.Properties.Items()
	got := slices.Concat(m.DeliveryAnnotations.Lookup("k").Bytes(), m.Annotations.Lookup("k").Bytes(), properties.Next().Bytes(),
		m.ApplicationProperties.Lookup("k").Bytes(), m.Data, m.Footer.Lookup("k").Bytes())
	if string(got) != "abcdef" || !header.Next().Bool() || m.Unordered || !bytes.HasPrefix(b[m.BodyStart:], AppendData(nil, m.Data)) {
		t.Errorf("got %q from %+v", got, m)
	}
	if err := ParseMessage([]byte("\x00\xa3\x10amqp:data:binary\xa0\x01x\x00\x53\x70\x45"), &m); err != nil || string(m.Data) != "x" || !m.Unordered {
		t.Errorf("symbolic descriptor, header last: got %+v, %v", m, err)
	}
}

func TestMalformed(t *testing.T) {
	t.Parallel()
	deep := AppendNull(nil)
	for range MaxDepth + 1 {
		b, start := Begin(nil)
		deep = EndList(append(b, deep...), start)
	}
	for input, want := range map[string]error{
		"": errTruncated, "\xb0\xff\xff\xff\xff": errTruncated, "\xc0\x00": errTruncated,
		"\x01": errCode, "\xc1\x02\x01\x40": errOddMap, "\xc0\x02\x00\x40": errCount,
		"\xd0\x00\x00\x00\x05\xff\xff\xff\xff\x40": errCount,
		"\xf0\x00\x00\x00\x05\xff\xff\xff\xff\x40": errEmpty,
		string(deep): errDepth, strings.Repeat("\x00", 1000): errDepth, strings.Repeat("\x00\x40", 1000): errDepth,
		"\x40": errSection, "\x00\x53\x79\x40": errSection, "\x00\x53\x75\x45": errSectionType,
		"\x00\x53\x70\x45\x00\x53\x70\x45": errRepeated,
		"\x00\x53\x77\x40\x00\x53\x77\x40": errBody,
		"\x00\x53\x75\x40\x00\x53\x76\x45": errBody,
	} {
		if err := ParseMessage([]byte(input), new(Message)); err != want {
			t.Errorf("%.20x: got %v, want %v", input, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, sample := range samples {
		f.Add(marshal(f, &amqp.Message{Value: sample}))
	}
	f.Add(AppendData(nil, []byte("data")))
	f.Fuzz(func(t *testing.T, b []byte) {
		var m Message
		err := ParseMessage(b, &m)
		if data, ok := OnlyData(b); ok && (err != nil || !bytes.Equal(data, m.Data)) {
			t.Fatalf("OnlyData gives %x, ParseMessage %x, %v", data, m.Data, err)
		}
		v, rest, err := Parse(b)
		if err != nil {
			return
		}
		if again := append(AppendValue(nil, v), rest...); !bytes.Equal(again, b) {
			t.Fatalf("AppendValue gives %x", again)
		}
		short := rebuild(nil, v)
		if v, _, err = Parse(short); err != nil || !bytes.Equal(rebuild(nil, v), short) {
			t.Fatalf("encoding %x is not stable: %v", short, err)
		}
	})
}
