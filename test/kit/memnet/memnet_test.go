package memnet

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// pair is a connection from the process a to b.
type pair struct {
	*testing.T
	*Network
	a, b           *Process
	client, server net.Conn
}

// reads checks what the server reads within a minute, how that ends, and after how many seconds.
func (p pair) reads(text string, end error, seconds int) {
	p.Helper()
	began := time.Now()
	testmust.Succeed(p.T, p.server.SetReadDeadline(began.Add(time.Minute)))
	got, err := io.ReadAll(p.server)
	if took := time.Since(began); string(got) != text || !errors.Is(err, end) || int(took/time.Second) != seconds {
		p.Errorf("read %q and %v in %v, want %q and %v in %d s", got, err, took, text, end, seconds)
	}
}

func (p pair) dials(want error) {
	p.Helper()
	if _, err := p.a.Dial(p.Context(), p.client.RemoteAddr().String()); !errors.Is(err, want) {
		p.Errorf("dial: %v, want %v", err, want)
	}
}

func (p pair) writes(texts ...string) {
	p.Helper()
	for _, text := range texts {
		_, err := io.WriteString(p.client, text)
		testmust.Succeed(p.T, err)
	}
}

func TestConnection(t *testing.T) {
	large := strings.Repeat("x", MaxSmall+1)
	for name, test := range map[string]func(pair){
		"close":    func(p pair) { _ = p.client.Close(); p.reads("hello", nil, 0) },
		"deadline": func(p pair) { p.reads("hello", os.ErrDeadlineExceeded, 60) },
		"kill":     func(p pair) { p.a.Kill(); p.reads("hello", syscall.ECONNRESET, 0); p.dials(syscall.ECONNREFUSED) },
		"reset":    func(p pair) { p.Reset(p.a.host, p.b.host); p.reads("", syscall.ECONNRESET, 0); p.dials(nil) },
		"long cut": func(p pair) { p.Cut(p.a.host, p.b.host); p.reads("", syscall.ETIMEDOUT, 5) },
		"long loss of large packets": func(p pair) {
			p.LoseLarge(p.a.host, p.b.host)
			p.dials(nil)
			p.writes(" small", large, "behind")
			p.reads("hello small", syscall.ECONNRESET, 5)
		},
		"short loss of large packets": func(p pair) {
			p.LoseLarge(p.a.host, p.b.host)
			p.writes(large, "behind")
			_ = p.client.Close()
			time.AfterFunc(3*time.Second, p.Heal)
			p.reads("hello"+large+"behind", nil, 3)
		},
		"short cut": func(p pair) {
			p.Cut(p.a.host, p.b.host)
			time.AfterFunc(3*time.Second, p.Heal)
			_ = p.client.Close()
			p.reads("hello", nil, 3)
		},
		"slow": func(p pair) {
			p.Slow(p.a.host, p.b.host, 2*time.Second)
			_ = p.client.Close()
			p.reads("hello", nil, 2)
		},
		"firewall": func(p pair) {
			p.Firewall(p.server.LocalAddr().String())
			p.reads("", syscall.ECONNRESET, 0)
			p.dials(syscall.ECONNREFUSED)
			p.Heal()
			p.dials(nil)
		},
		"full buffer": func(p pair) {
			_ = p.server.SetWriteDeadline(time.Now().Add(time.Second))
			if n, err := p.server.Write(make([]byte, 2*Window)); n != Window || !errors.Is(err, os.ErrDeadlineExceeded) {
				p.Errorf("wrote %d bytes and got %v, want %d and a timeout", n, err, Window)
			}
			time.AfterFunc(time.Second, func() { _ = p.server.Close() })
			if _, err := p.client.Write(make([]byte, Window)); !errors.Is(err, syscall.EPIPE) {
				p.Errorf("a blocked write to a peer that closes: %v", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := New()
				n.KeepAlive(80, 5*time.Second)
				p := pair{T: t, Network: n, a: n.Process(n.NewHost()), b: n.Process(n.NewHost())}
				l, err := p.b.Listen(":80")
				testmust.Succeed(t, err)
				p.client, err = p.a.Dial(t.Context(), l.Addr().String())
				testmust.Succeed(t, err)
				p.server, err = l.Accept()
				testmust.Succeed(t, err)
				_, err = io.WriteString(p.client, "hello")
				testmust.Succeed(t, err)
				test(p)
			})
		})
	}
}
