package block

import (
	"bytes"
	"errors"
	"testing"
)

var malformedAreas = []string{"", "\x01\x00\x00", "\x00\x00\x00\x00pp", "\x03\x00\x00\x00pp", "\xff\xff\xff\xffpp"}

// withArea returns an enveloped record with the given raw property area.
func withArea(area string) []byte {
	b := AppendRecord(nil, &Record{Properties: []byte(area), Body: []byte("body")})
	b[4] = 4 // the stored value of the flag
	return b
}

func TestEnvelopeLayout(t *testing.T) {
	got := AppendRecord(nil, &Record{Envelope: []byte("env"), Properties: []byte("pp"), Body: []byte("body")})
	if want := withArea("\x03\x00\x00\x00envpp"); !bytes.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, area := range malformedAreas {
		if _, err := Parse(withArea(area), nil, new(Record)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("property area %q: %v, want %v", area, err, ErrCorrupt)
		}
	}
}

// Older releases accept only blocks that start with AMB1.
func TestExportedMagic(t *testing.T) {
	for envelope, want := range map[string]string{"": "AMB1", "e": "AMBE"} {
		records := AppendRecord(AppendRecord(nil, &Record{}), &Record{Envelope: []byte(envelope)})
		b := AppendExported([]byte("x"), Header{Count: 2}, records)[1:]
		if _, got, err := ParseStored(b); err != nil || !bytes.Equal(got, records) || string(b[:4]) != want {
			t.Errorf("envelope %q: %q, %v; want the records under %s", envelope, b, err, want)
		}
	}
}

// Overlong names are reported as a bug, which panics in tests. A broker shortens them.
func TestOverlongNames(t *testing.T) {
	long := make([]byte, 1<<16)
	for i, r := range []Record{{Exchange: long[:256]}, {RoutingKey: long[:256]}, {HiddenKeys: long}} {
		r.Properties = []byte("pp")
		var got Record
		_, err := Parse(appendTruncated(nil, r, 4), []byte("body"), &got)
		if err != nil || string(got.Properties) != "pp" || string(got.Body) != "body" {
			t.Errorf("record %d: %+v, %v", i, got, err)
		}
		func() {
			defer func() { _ = recover() }()
			AppendRecord(nil, &r)
			t.Errorf("record %d was encoded without a report", i)
		}()
	}
}
