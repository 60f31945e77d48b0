package wire10

import "testing"

func TestCheckUserIDFindsEveryEncoding(t *testing.T) {
	const (
		list       = "\xc0\x07\x02\x40\xa0\x03ann"
		properties = "\x00\x53\x73" + list
		data       = "\x00\x53\x75\xa0\x0c" + properties
	)
	for message, want := range map[string]string{
		data:                                              "",
		"no message":                                      "",
		"\x00\x53\x73\x45" + data:                         "",
		"\x00\x53\x73\xc0\x02\x01\x40" + data:             "",
		"\x00\x53\x70\x45" + properties + data:            "ann",
		data + properties:                                 "ann",
		properties + properties + "damaged":               "annann",
		"\x00\xa3\x14amqp:properties:list" + list:         "ann",
		"\x00\x80\x00\x00\x00\x00\x00\x00\x00\x73" + list: "ann",
		"\x00\x53\x73\xd0\x00\x00\x00\x0c\x00\x00\x00\x02\xa1\x01i\xa1\x03ann": "ann",
	} {
		var got string
		for n := range len(message) + 1 { // no part may panic
			got = ""
			_ = CheckUserID([]byte(message[:n]), func(id []byte) error { got += string(id); return nil })
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", message, got, want)
		}
	}
}

func BenchmarkCheckUserID(b *testing.B) {
	for name, head := range map[string]string{"data": "", "properties": "\x00\x53\x73\xc0\x07\x02\x40\xa0\x03ann"} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			m := AppendData([]byte(head), make([]byte, 100))
			for b.Loop() {
				_ = CheckUserID(m, func([]byte) error { return nil })
			}
		})
	}
}
