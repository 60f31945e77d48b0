package amqp091

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// benchClient is a connection with channel 1 to a server of its own.
func benchClient(b *testing.B) (net.Conn, *frontend.Server) {
	b.Helper()
	s, err := frontend.New(frontend.Options{}, testBroker{node, &gate{}}, slog.New(slog.DiscardHandler))
	check(err)
	check(s.Listen(context.Background(), protocol, nil, "127.0.0.1:0"))
	nc, err := net.Dial("tcp", s.Addrs(Service, false)[0].String())
	check(err)
	b.Cleanup(func() {
		_ = nc.Close()
		check(s.Shutdown(context.Background(), "end"))
	})
	p := wire.AppendMethod([]byte(wire.ProtocolHeader), 0, testfront.StartOk())
	p = wire.AppendMethod(p, 0, &wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: 131072})
	p = wire.AppendMethod(p, 0, &wire.ConnectionOpen{VirtualHost: "/"})
	p = wire.AppendMethod(p, 1, &wire.ChannelOpen{})
	_, err = nc.Write(p)
	check(err)
	return nc, s
}

// awaitQos asks for basic.qos-ok and reads until it is there: everything before is handled then.
func awaitQos(nc net.Conn) {
	_, err := nc.Write(wire.AppendMethod(nil, 1, &wire.BasicQos{}))
	check(err)
	want := wire.AppendMethod(nil, 1, &wire.BasicQosOk{})
	var got []byte
	buf := make([]byte, 64<<10)
	check(nc.SetReadDeadline(time.Now().Add(time.Minute)))
	for !bytes.HasSuffix(got, want) {
		n, err := nc.Read(buf)
		check(err)
		got = append(got, buf[:n]...)
		got = got[max(0, len(got)-len(want)):]
	}
}

// BenchmarkPublish sends 16 byte messages that are routed nowhere: what is measured is reading,
// dispatch, checks and the route lookup, with the client and the loopback device beside it. It
// reports how many system calls read 1,000 messages.
func BenchmarkPublish(b *testing.B) {
	nc, s := benchClient(b)
	awaitQos(nc)
	before := s.Stats().Reads
	const run = 1000
	messages := bytes.Repeat(testfront.Publish(1, "amq.fanout", "key", "0123456789abcdef"), run)
	b.SetBytes(int64(len(messages) / run))
	b.ReportAllocs()
	b.ResetTimer()
	for n := 0; n < b.N; n += run {
		_, err := nc.Write(messages)
		check(err)
	}
	awaitQos(nc)
	b.ReportMetric(1000*float64(s.Stats().Reads-before)/float64(b.N), "reads/1000msg")
}

// BenchmarkSynchronous measures a method with its answer, one at a time.
func BenchmarkSynchronous(b *testing.B) {
	nc, _ := benchClient(b)
	b.ReportAllocs()
	for b.Loop() {
		awaitQos(nc)
	}
}
