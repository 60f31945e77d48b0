package wire10

import (
	"bytes"
	"reflect"
	"testing"
)

// TestUsualTransfer compares the shortcut with the general parser, for each prefix of some frames
// and for each change of one byte.
func TestUsualTransfer(t *testing.T) {
	compare := func(body []byte) bool {
		var got, want Frame
		if !got.parseUsualTransfer(body) {
			return false
		}
		var err error
		if want.Fields, want.Payload, err = Parse(body); err == nil {
			_, err = want.Transfer()
		}
		if want.Code = want.Fields.Code(); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x: got %+v, want %+v, %v", body, got, want, err)
		}
		return true
	}
	for _, body := range [][]byte{
		(&Transfer{Handle: 3, DeliveryID: Some(70_000), Tag: []byte("tag"), Settled: true}).Append(nil, 0, 0)[FrameHeaderLen:],
		[]byte("\x00\x53\x14\xd0\x00\x00\x00\x10\x00\x00\x00\x0b\x43\x43\xa0\x00\x43\x42\x41\x40\x40\x42\x42\x42payload"),
		[]byte("\x00\x53\x14\xc0\x06\x04\x43\x43\xa0\x00\x43"),
	} {
		if !compare(body) {
			t.Errorf("%x does not take the shortcut", body)
		}
		for i := range body {
			compare(body[:i])
			changed := bytes.Clone(body)
			for range 255 {
				changed[i]++
				compare(changed)
			}
		}
	}
}
