package perf

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

// relayTarget is where a relay sends what is published.
type relayTarget struct {
	send    func([]byte)
	channel uint16
	tag     string
}

// relayBuffers is how many messages a relay has at a time: one that is read while another one is
// written.
const relayBuffers = 2

// relay does with the messages of a connection what a broker cannot do without: it reads each into
// memory and writes it from there. They are all as long as the first one, whose basic.publish,
// publish bytes long, was read last.
func (s *sink) relay(c *conn, send func([]byte), publish int) {
	to := <-s.relayed
	var mark [8]byte // stands for the delivery tag
	deliver := wire.AppendDeliver(nil, to.channel, to.tag, binary.BigEndian.Uint64(mark[:]), false, nil, []byte("perf-0"))
	room := max(len(deliver)-publish, 0) // basic.deliver takes the place of basic.publish, and more
	tagAt := wire.FrameHeaderLen + 4 + 1 + len(to.tag)

	from := io.MultiReader(bytes.NewReader(bytes.Clone(c.buf[c.start-publish:c.end])), c.socket)
	first := make([]byte, publish+wire.FrameHeaderLen+12)
	if _, err := io.ReadFull(from, first); err != nil {
		s.t.Errorf("relay: %v", err)
		return
	}
	_, _, header := wire.ParseFrameHeader(first[publish:])
	body := int(binary.BigEndian.Uint64(first[publish+wire.FrameHeaderLen+4:]))
	const part = maxFrame - wire.FrameOverhead
	size := publish + int(header) + wire.FrameOverhead + body + (body+part-1)/part*wire.FrameOverhead
	from = io.MultiReader(bytes.NewReader(first), from)

	free, full := make(chan []byte, relayBuffers), make(chan []byte, relayBuffers)
	for range relayBuffers {
		free <- make([]byte, room+size)
	}
	s.wg.Go(func() {
		n := uint64(0)
		for b := range full {
			n++
			message := b[room+publish-len(deliver):]
			copy(message, deliver)
			binary.BigEndian.PutUint64(message[tagAt:], n)
			to.send(message)
			free <- b
		}
	})
	defer close(full)
	for b := range free {
		n, err := io.ReadAtLeast(from, b[room:], wire.FrameHeaderLen)
		if err != nil {
			s.t.Errorf("relay: %v", err)
			return
		}
		if _, channel, _ := wire.ParseFrameHeader(b[room:]); channel == 0 { // the publisher closes
			send(wire.AppendMethod(nil, 0, &wire.ConnectionCloseOk{}))
			return
		}
		if _, err := io.ReadFull(from, b[room+n:]); err != nil {
			s.t.Errorf("relay: %v", err)
			return
		}
		full <- b
	}
}

// BenchmarkRelay is the limit of "brokerctl perf scenario large" on this machine: the same clients,
// and in the broker's place what copies each message from one socket to the other by way of memory.
func BenchmarkRelay(b *testing.B) {
	for _, size := range []int{100 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			s := newSink(b)
			s.relayed = make(chan relayTarget, 1)
			o := sinkOptions(s)
			o.Size, o.Count, o.AutoAck = size, int64(b.N), true
			b.SetBytes(int64(size))
			b.ResetTimer()
			r, err := Run(b.Context(), o)
			if err != nil {
				b.Fatal(err)
			}
			if r.Received.Total != int64(b.N) {
				b.Fatalf("received %d of %d", r.Received.Total, b.N)
			}
			b.ReportMetric(r.Received.Average, "msg/s")
			b.ReportMetric((r.Tool.User+r.Tool.System)*1e6/float64(b.N), "cpu-µs/op")
		})
	}
}
