package transport

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// masked returns a client's frame with this first byte.
func masked(first byte, payload string) string {
	b := append(AppendMessageHeader(nil, len(payload), false), "mask"...)
	b[0], b[1] = first, b[1]|maskedBit
	for i := range len(payload) {
		b = append(b, payload[i]^"mask"[i%4])
	}
	return string(b)
}

// scripted is a socket that reads its input in parts of step bytes.
type scripted struct {
	net.Conn
	in   io.Reader
	step int
	out  bytes.Buffer
}

func (s *scripted) Read(b []byte) (int, error)  { return s.in.Read(b[:min(len(b), s.step)]) }
func (s *scripted) Write(b []byte) (int, error) { return s.out.Write(b) }

const upgrade = "GET /ws?x HTTP/1.1\r\nHost: h\r\nUpgrade: WebSocket\r\nConnection: keep-alive, Upgrade\r\nSec-WebSocket-Version: 13\r\n" +
	"Sec-WebSocket-Protocol: old, new\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"

// echo returns the output of a server that sends back all payload at the end.
func echo(input string, step int) string {
	s := &scripted{in: strings.NewReader(input), step: step}
	c := Conn{In: newInput(s), Out: newOutbox(s, 1)}
	c.Out.writing = true // as with a client that does not read
	err := c.Upgrade(&WebOptions{Path: "/ws", Subprotocols: []string{"other", "new", "old"}})
	for err == nil {
		if err = c.In.Fill(0); err == io.EOF {
			c.Out.Send(c.In.Unread())
		}
	}
	if c.Web != nil {
		c.Web.queueClose()
	}
	c.Out.write()
	return s.out.String() + strings.Repeat("unaccounted", c.Out.pending)
}

func TestWebSocket(t *testing.T) {
	t.Parallel()
	const normal, broken = "\x88\x02\x03\xe8", "\r\n\x88\x02\x03\xea"
	long := strings.Repeat("0123456", 9363)
	for input, want := range map[string]string{
		upgrade: "Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\nSec-WebSocket-Protocol: new\r\n\r\n" + normal, // the example of RFC 6455
		upgrade + masked(2, "a") + masked(0x89, "p") + masked(0, "") + masked(0x80, "b"): "\x8a\x01p\x82\x02ab" + normal,
		upgrade + masked(0x82, long[:126]) + masked(0x88, "") + masked(0x82, "late"):     "\x82\x7e\x00\x7e" + long[:126] + normal,
		upgrade + masked(0x82, long):                                       "\x82\x7f\x00\x00\x00\x00\x00\x01\x00\x05" + long + normal,
		upgrade + strings.Repeat(masked(0x89, ""), 99) + masked(0x89, "z"): "\n" + strings.Repeat("\x8a\x00", maxPongs-1) + "\x8a\x01z" + normal,

		upgrade + masked(0x81, "text"):     "\r\n\x88\x02\x03\xeb",
		upgrade + "\x82\x01a":              broken,
		upgrade + masked(0xc2, "a"):        broken,
		upgrade + masked(0x80, "a"):        broken,
		upgrade + masked(9, "a"):           broken,
		upgrade + masked(0x89, long[:126]): broken,

		strings.Replace(upgrade, "/ws", "/", 1): "the path of the WebSocket is /ws\n",
		strings.Replace(upgrade, "13", "8", 1):  "of version 13\n",
		strings.Replace(upgrade, "dGhl", "", 1): "16 bytes in base64\n",
		"GET /" + long:                          "longer than 32768 bytes\n",
		"AMQP\x00\x00\x09\x01":                  "protocol is AMQP\n",
	} {
		for _, step := range []int{1, 11, len(input)} {
			if got := echo(input, step); !strings.HasSuffix(got, want) {
				t.Errorf("%.40q in parts of %d: got %.300q, want the end %.80q", strings.TrimPrefix(input, upgrade), step, got, want)
			}
		}
	}
}

// FuzzWebSocket checks that it does not matter how frames are split into reads.
func FuzzWebSocket(f *testing.F) {
	f.Add([]byte(masked(1, "0123456789")+masked(0x89, "p")+masked(0x80, strings.Repeat("x", 130))), uint8(2))
	f.Fuzz(func(t *testing.T, input []byte, step uint8) {
		decode := func(step int) (out string) {
			w := WebSocket{out: new(Outbox)}
			for part := range slices.Chunk(bytes.Clone(input), step) {
				out += string(part[:w.decode(part)])
			}
			return fmt.Sprint(out, w.err, w.out.sealed)
		}
		if whole, split := decode(len(input)+1), decode(int(step)+1); whole != split {
			t.Errorf("%q at once, %q in parts", whole, split)
		}
	})
}

func TestOrigin(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		origin, host, listed   string
		tls, loopback, foreign bool
	}{
		{origin: "http://localhost:3000", loopback: true},
		{origin: "http://[::1]", loopback: true},
		{origin: "https://app.example", listed: "https://app.example", loopback: true},
		{origin: "http://192.0.2.1:1", host: "192.0.2.1:1", loopback: true},
		{origin: "https://broker.example:1", host: "broker.example:1", tls: true, loopback: true},
		{origin: "https://app.example", listed: "*"},
		{origin: "http://app.example", listed: "https://app.example", foreign: true},
		{origin: "http://rebound.example:1", host: "rebound.example:1", foreign: true},
		{origin: "http://192.0.2.1:1", host: "127.0.0.1:1", foreign: true},
		{origin: "http://localhost.example", foreign: true},
		{origin: "null", foreign: true},
	} {
		c := Conn{Loopback: true}
		if x.tls {
			c.TLS = new(TLSSession)
		}
		c.judgeOrigin(&http.Request{Host: x.host, Header: http.Header{"Origin": {x.origin}}}, []string{x.listed})
		if c.Loopback != x.loopback || c.ForeignPage != x.foreign {
			t.Errorf("%+v: loopback %v, foreign %v", x, c.Loopback, c.ForeignPage)
		}
	}
}
