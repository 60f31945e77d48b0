package stream

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/msgstat"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/protocolsuite"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestPublishAboveFrameMax(t *testing.T) {
	t.Parallel()
	r, s := start(t, Options{FrameMax: 4096}), protocolsuite.Scripts[names.Title]
	s.Crowd(t, r.address(), 1, s.Publish("guest", "s", make([]byte, 512<<10))).Confirmed()
	for key, size := range map[ws.Key]int{ws.Publish: 600 << 10, ws.Metadata: 5000} {
		c := r.dial()
		c.raw(ws.AppendFrame(nil, key, make([]byte, size))[:8])
		if err := c.closed(); !strings.Contains(err.Error(), "frame is too large") {
			t.Errorf("command %d of %d bytes: %v", key, size, err)
		}
	}
}

// excused is a budget.Client that is never evicted.
type excused struct{ budget.Client }

func (excused) Excused() bool { return true }
func (excused) Owner() string { return "other" }

func TestUnpackingWaitsForMemory(t *testing.T) {
	t.Parallel()
	const size, gzipped = 512 << 10, 0x90
	r := start(t, Options{})
	p, b := r.publisher("", "s"), r.server.Budget()
	b.SetMemory(size)
	other := b.Open(excused{})
	other.TryReserve(budget.Arriving, size)

	var packed bytes.Buffer
	w, be := gzip.NewWriter(&packed), binary.BigEndian
	_, _ = w.Write(append(be.AppendUint32(nil, size-ws.SizeLen), make([]byte, size-ws.SizeLen)...)) // Close reports it
	testmust.Succeed(t, w.Close())
	head := be.AppendUint32(be.AppendUint32([]byte{gzipped, 0, 1}, size), uint32(packed.Len()))
	p.raw(publishFrame(1, 1, append(head, packed.Bytes()...)))
	testwait.Until(t, "the sub-batch waits", b.Contended)
	other.Close()
	testwait.Until(t, "it is confirmed", func() bool { return r.server.Stats().Messages[msgstat.Confirmed] == 1 && b.Stats().Total == 0 })
}
