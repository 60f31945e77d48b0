package convert

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func joined(message []byte) (r block.Record) {
	FromAMQP10(nil, message, &r)
	JoinData(bytes.Clone(message), &r)
	return r
}

func sectionsOf(t *testing.T, r block.Record) []byte {
	var m wire10.Message
	testmust.Succeed(t, wire10.ParseMessage(AppendAMQP10(nil, &r), &m))
	return m.Body
}

func TestJoinedDataKeepsItsSections(t *testing.T) {
	long := strings.Repeat("x", 300)
	for _, parts := range [][]string{{"a", "b"}, {"", ""}, {long, long, "", "end"}, {"\x00Su\xa0\x01a", "\x00Su\xa0\x01b"}} {
		var sent []byte
		for _, part := range parts {
			sent = wire10.AppendData(sent, []byte(part))
		}
		r := joined(sent)
		if p, err := wire.ParseProperties(r.Properties); err != nil || p.Type != "" || string(r.Body) != strings.Join(parts, "") {
			t.Errorf("%q: got the type %q and the body %q, %v", parts, p.Type, r.Body, err)
		}
		testmust.Succeed(t, Edit{Headers: wire.Table{}.Set("k", wire.Int64(1))}.Apply(&r))
		if got := sectionsOf(t, r); !bytes.Equal(got, sent) {
			t.Errorf("got %x, want %x", got, sent)
		}
		r.Body = append(r.Body, 0)
		if _, rest := AppendDelivery(nil, &r, nil); !bytes.Equal(rest.Body, r.Body) {
			t.Errorf("%q: seams that do not fit have changed the body", parts)
		}
		if nested := joined(wire10.AppendData(nil, sent)); !bytes.Equal(nested.Body, sent) {
			t.Errorf("%q: the content of a single section has changed", parts)
		}
	}
}

func TestTooManySeamsLeaveOneSection(t *testing.T) {
	const pairs = maxSeamedEnvelope / 8
	r := joined(slices.Repeat(wire10.AppendData(wire10.AppendData(nil, []byte("first ")), []byte("and next")), pairs))
	if want := wire10.AppendData(nil, bytes.Repeat([]byte("first and next"), pairs)); !bytes.Equal(sectionsOf(t, r), want) {
		t.Errorf("the data is not one section, and has an envelope of %d bytes", len(r.Envelope))
	}
}

func TestSmallRecordMakesNoLargeDelivery(t *testing.T) {
	last := wire10.AppendData(nil, []byte("a"))
	r := joined(append(slices.Repeat(wire10.AppendData(nil, nil), 10_000), last...))
	if got := sectionsOf(t, r); !bytes.Equal(got, last) {
		t.Errorf("a record of %d bytes is delivered as %d", r.Len(), len(got))
	}
}
