package convert

import (
	"bytes"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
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
		Annotate(&r, []byte("\xc1\x08\x02\xa3\x03x-a\x52\x07"))
		head, rest := AppendDelivery(nil, &r, &Delivery{FromStream: true})
		got := slices.Concat(head, rest.Body, rest.Foot)
		if err := wire10.ParseMessage(got, &out); err != nil || !bytes.Equal(got[out.BareStart:], sent[in.BareStart:]) || out.Annotations.Lookup("x-a").Uint() != 7 {
			t.Fatalf("sent %x, got %x, %v", sent, got, err)
		}
	})
}
