package wirestomp

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

// describe parses input in parts of step bytes, which it moves between the calls.
func describe(v Version, input string, step int) (out string) {
	p := Parser{Version: v, MaxFrame: 2000}
	var b []byte
	for {
		n, complete, err := p.Next(b)
		switch b = b[n:]; {
		case err != nil:
			return out + err.Error()
		case complete:
			out += fmt.Sprintf("%s", p.Frame)
		case input == "":
			return out
		default:
			n, old := min(step, len(input)), b
			b, input = append(bytes.Clone(b), input[:n]...), input[n:]
			clear(old)
		}
	}
}

var frames = []struct {
	v           Version
	input, want string
}{
	{V12, "\n\r\n\x00A\r\nk:v:w\r\nk:again\ne:\r\n\r\nbody\x00\nB\n\n\x00", "{A [{k v:w} {e }] body}{B [] }"},
	{V12, "SEND\ncontent-length:3\n\na\x00b\x00", "{SEND [{content-length 3}] a\x00b}"},
	{V12, "ACK\ncontent-length:3\n\n\x00", "{ACK [{content-length 3}] }"},
	{V11, "A\n" + `a\cb: \n\\n` + "\n\n\x00", "{A [{a:b  \n\\n}] }"},
	{V10, "A\n" + `a:  c:\new` + "\n\n\x00", `{A [{a c:\new}] }`},
	{0, "CONNECT\n" + `passcode:\t\c` + "\n\n\x00", `{CONNECT [{passcode \t\c}] }`},
	{V12, "A\nk:\\t\n\n\x00", "header 1 has an escape"},
	{V12, "A\nk:\\\n\n\x00", "header 1 has an escape"},
	{V12, "A\nk\n\n\x00", "header 1 has no colon"},
	{V12, "SEND\ncontent-length:-1\n\n", "the header 'content-length' is not a number"},
	{V12, "SEND\ncontent-length:1\n\nab\x00", "no NUL follows"},
	{V12, "SEND\ncontent-length:9223372036854775807\n\n", "the frame is larger"},
	{V12, "A\n\n" + strings.Repeat("x", 1996) + "\x00", "{A [] x"},
	{V12, "A\n\n" + strings.Repeat("x", 1997) + "\x00", "the frame is larger"},
	{V12, strings.Repeat("x", 2000), "the headers are larger"},
	{V12, "A\n" + strings.Repeat("k:\n", MaxHeaders+1) + "\n", "the frame has more than 256"},
	{V12, "SEND\npriority:3\ntimestamp:4\nreply-to:q\npersistent:true\n\n\x00", "{SEND"},
}

func TestParse(t *testing.T) {
	t.Parallel()
	for _, c := range frames {
		if got := describe(c.v, c.input, len(c.input)); !strings.HasPrefix(got, c.want) {
			t.Errorf("%.60q gives %.80q, want %q", c.input, got, c.want)
		}
	}
}

// FuzzParser checks that it does not matter how input is split, and that any accepted headers
// become valid properties and then exactly one frame again.
func FuzzParser(f *testing.F) {
	for _, c := range frames {
		f.Add(uint8(c.v), c.input, uint8(0))
	}
	f.Fuzz(func(t *testing.T, version uint8, input string, step uint8) {
		v := Version(version % 4)
		if whole, split := describe(v, input, len(input)), describe(v, input, int(step)+1); whole != split {
			t.Fatalf("%q at once, %q in parts", whole, split)
		}
		p := Parser{Version: v, MaxFrame: 1 << 20}
		if _, complete, _ := p.Next([]byte(input)); !complete {
			return
		}
		encoded, err := AppendProperties(nil, &p.Frame, true)
		if err != nil {
			return
		}
		if err := wire.ScanProperties(encoded, new(wire.PropertyView)); err != nil {
			t.Fatal(err)
		}
		for p.Version = V10; p.Version <= V12; p.Version++ {
			b := append(AppendHeaders([]byte("MESSAGE\n"), p.Version, encoded, ""), "\nbody\x00"...)
			if n, _, err := p.Next(b); err != nil || n != bytes.IndexByte(b, 0)+1 || string(p.Body) != "body" {
				t.Fatalf("%q is not one frame: %v", b, err)
			}
		}
	})
}

func TestHeadersByVersion(t *testing.T) {
	t.Parallel()
	p := wire.Properties{Type: "a:\\\r\n", Headers: wire.Table{{Name: "n", Value: wire.Double(1.5)}, {Name: "void"}}}
	for _, forged := range []string{"type", "user-id", "ack", "content-length", "own"} {
		p.Headers = p.Headers.Set(forged, wire.String("1"))
	}
	for v, want := range map[Version]string{V10: "a:\\\r\\n", V11: "a\\c\\\\\r\\n", V12: `a\c\\\r\n`} {
		if got := string(AppendHeaders(nil, v, p.Append(nil), "own")); got != "n:1.5\ntype:"+want+"\n" {
			t.Errorf("version %v: %q, want n and the type %q", v, got, want)
		}
	}
}

func BenchmarkSendToMessage(b *testing.B) {
	p := Parser{Version: V12, MaxFrame: 1 << 20}
	frame := []byte("SEND\ndestination:/queue/q\ncontent-type:text/plain\nregion:eu\ncontent-length:4\n\nbody\x00")
	var encoded, headers []byte
	for b.ReportAllocs(); b.Loop(); {
		_, _, _ = p.Next(frame)
		encoded, _ = AppendProperties(encoded[:0], &p.Frame, true)
		headers = AppendHeaders(headers[:0], V12, encoded, "")
	}
}
