package convert

import (
	"bytes"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// FuzzWrap checks that a record restores the bare message and the footer, also with more annotations.
func FuzzWrap(f *testing.F) {
	const header, annotations = "\x00\x53\x70\xc0\x02\x01\x41", "\x00\x53\x72\xc1\x07\x02\xa3\x03x-a\x41"
	for _, seed := range []string{
		"\x00\x53\x75\xa0\x01a",
		header + "\x00\x53\x75\xb0\x00\x00\x00\x01a",
		header + annotations + "\x00\x53\x73\xc0\x03\x01\x53\x07\x00\x53\x77\xa1\x02hi\x00\x53\x78\xc1\x01\x00",
		annotations + "\x00\x53\x74\xc1\x03\x02\x45\x41\x00\x53\x75\xa0\x01a", // a key that 0-9-1 cannot express
		"\x00\x53\x75\xa0\x01a\x00\x53\x75\xa0\x01b",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		var in, out wire10.Message
		if wire10.ParseMessage(sent, &in) != nil || in.Body == nil || in.Unordered {
			return
		}
		var r block.Record
		Wrap(nil, sent, &in, &r)
		JoinData(bytes.Clone(sent), &r)
		Annotate(&r, []byte("\xc1\x08\x02\xa3\x03x-a\x52\x07"))
		head, rest := AppendDelivery(nil, &r, &Delivery{FromStream: true})
		got := slices.Concat(head, rest.Body, rest.Foot)
		if err := wire10.ParseMessage(got, &out); err != nil || !bytes.Equal(got[out.BareStart:], sent[in.BareStart:]) || out.Annotations.Lookup("x-a").Uint() != 7 {
			t.Fatalf("sent %x, got %x, %v", sent, got, err)
		}
	})
}

func TestAnnotationsKeepTheirTypesWithoutEnvelope(t *testing.T) {
	p := wire.Properties{MessageID: "id", Headers: wire.Table{}.Set("x-old", wire.Int64(1)).Set("plain", wire.Int64(2))}
	deliver := func(r *block.Record) (m wire10.Message, bare []byte) {
		b := AppendAMQP10(nil, r)
		if err := wire10.ParseMessage(b, &m); err != nil {
			t.Fatal(err)
		}
		return m, b[m.BareStart:]
	}
	for _, value := range [][]byte{wire10.AppendStrings(nil, []string{"a", "b"}), wire10.AppendSymbol(nil, "s"),
		wire10.AppendTimestamp(nil, 1234), wire10.AppendUlong(nil, 7), wire10.AppendLong(nil, 7)} {
		r := block.Record{Properties: p.Append(nil), Body: []byte("body")}
		before, want := deliver(&r)
		b, start := wire10.Begin(nil)
		Annotate(&r, wire10.EndMap(append(wire10.AppendSymbol(b, "x-new"), value...), start))
		after, bare := deliver(&r)
		if got := wire10.AppendValue(nil, after.Annotations.Lookup("x-new")); !bytes.Equal(got, value) {
			t.Errorf("the annotation is %x, want %x", got, value)
		}
		had, has := before.Annotations.Items(), after.Annotations.Items()
		if !bytes.Equal(bare, want) || after.Annotations.Lookup("x-old").Int() != 1 || has.Len() != had.Len()+2 {
			t.Errorf("the annotation %x has changed the rest of the message: %x", value, AppendAMQP10(nil, &r))
		}
	}
}
