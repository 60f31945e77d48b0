package protocols

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/amqp10"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// listen starts a server for AMQP 1.0 alone, whose alarms the test controls.
func listen(tb testing.TB) (*frontend.Server, string) {
	log := slog.New(slog.DiscardHandler)
	b, stop, err := testnode.OpenBroker(tb.TempDir(), log)
	testmust.Succeed(tb, err)
	server := must(frontend.New(frontend.Options{}, b, log))
	tb.Cleanup(func() {
		testmust.Succeed(tb, errors.Join(server.Shutdown(context.Background(), "end of test"), stop()))
	})
	testmust.Succeed(tb, server.Listen(tb.Context(), amqp10.New(amqp10.Options{}, nil), nil, "127.0.0.1:0"))
	return server, server.Addrs(amqp10.Service, false)[0].String()
}

func TestAlarmStopsOnlyTransfers(t *testing.T) {
	t.Parallel()
	server, address := listen(t)
	s, c := amqp10Site{T: t}, must(test10.Dial(address, "guest"))
	defer c.Close()
	out := must(c.Attach(to("q")))
	server.Blocked("low on memory")
	c.Send(wire10.Transfer{Handle: out}, data("a"))
	must(c.Outcome())
	s.equal("delivery", s.drain(c, must(c.Attach(from("q"))), 0, 5), "a")
	s.equal("window closed", c.Held, true)

	for range 100 { // a client that ignores the window
		c.Send(wire10.Transfer{Handle: out, Settled: true}, data(strings.Repeat("a", 60_000)))
	}
	written := make(chan error, 1)
	go func() { written <- c.Flush() }()
	testwait.Until(t, "the overrun", func() bool { return server.Stats().Messages[msgstat.Published] > 35 })
	s.ok(must(test10.Dial(address, "guest")).Close())
	s.equal("stopped after 2 MiB", server.Stats().Messages[msgstat.Published] < 45, true)
	server.Unblocked()
	s.ok(<-written)
	for c.Held {
		must(c.Next())
	}
	testwait.Until(t, "all messages", func() bool { return server.Stats().Messages[msgstat.Published] == 101 })
}

// FuzzSession checks that no frames crash the server or leave anything open.
func FuzzSession(f *testing.F) {
	server, address := listen(f)
	for _, target := range []wire10.Attach{to("q"), to(""), to("/management"), {Target: &wire10.Terminus{Coordinator: true}}} {
		source := from(cmp.Or(target.Target.Address, "q"))
		source.Handle, source.Name, target.Name = 1, "l", "l"
		c := test10.Client{Out: source.Append(target.Append(nil, 0), 0), Window: 1}
		c.Flow(1, 0, 5, true)
		c.Send(wire10.Transfer{}, []byte("\x00\x53\x77\x00\x53\x31\x45"))
		c.Send(wire10.Transfer{}, []byte(bare))
		c.Settle(0, 1, wire10.State{Code: wire10.CodeModified, Transaction: []byte("\x00\x00\x00\x00\x00\x00\x00\x01")})
		f.Add(new(wire10.End).Append((&wire10.Detach{Handle: 1}).Append(c.Out, 0), 0))
	}
	f.Fuzz(func(t *testing.T, frames []byte) {
		c := must(test10.Dial(address, "guest"))
		defer c.Close()
		c.Out = frames
		_, _ = c.Flush(), c.Conn.(*net.TCPConn).CloseWrite() // the server may have closed already
		_, _ = io.Copy(io.Discard, c.Conn)
		if s := server.Stats(); s.Channels+s.Publishers != 0 {
			t.Fatalf("left open: %+v", s)
		}
	})
}

// TestMechanismOrder: Cyrus SASL, which Qpid Proton uses, misses a PLAIN that follows AMQPLAIN.
func TestMechanismOrder(t *testing.T) {
	t.Parallel()
	_, address := listen(t)
	c := &test10.Client{Conn: must(net.Dial("tcp", address)), Out: []byte(wire10.HeaderSASL)}
	defer c.Close()
	fields := must(c.Await(wire10.CodeSASLMechanisms)).Fields.Items()
	offered := fields.Next().Items()
	if first := string(offered.Next().Bytes()); first != "PLAIN" {
		t.Errorf("the first mechanism is %s, want PLAIN", first)
	}
}
