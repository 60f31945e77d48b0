package frontend

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// A thousand connections publish to a queue that takes nothing.
func TestManyPublishersGetRations(t *testing.T) {
	b := budget.New(128<<20, time.Hour)
	r := &rations{budget: b, disk: roomOf(0)}
	flows := make([]flow, 1000)
	for i := range flows {
		flows[i].limit, flows[i].rations = 16<<20, r
	}
	inFlight := 0
	for range 100 {
		for i := range flows {
			if !flows[i].full() {
				read := min(r.ForRead(), transport.SmallInput)
				flows[i].add(read)
				inFlight += read
			}
		}
	}
	if int64(inFlight) > 2*r.share() {
		t.Errorf("%d bytes are in flight, want at most twice the share of %d", inFlight, r.share())
	}
	bystander := &flow{limit: 16 << 20, rations: r}
	bystander.add(1000)
	if bystander.full() {
		t.Error("a light publisher waits for the others")
	}
	sparse := block.Block{Records: block.GetArena(5000)[:5000]}
	r.trim(&sparse)
	if cap(sparse.Records) > 10_000 {
		t.Errorf("5000 bytes in flight keep an arena of %d", cap(sparse.Records))
	}

	for i := range flows {
		flows[i].Done(flows[i].inFlight)
	}
	if r.rivals.Load() != 0 || b.Used(budget.InFlight) != 0 || r.ForRead() != unrationed {
		t.Errorf("afterwards: %d rivals, %d bytes, a ration of %d", r.rivals.Load(), b.Used(budget.InFlight), r.ForRead())
	}
}

func TestRationsBeginEarlierWithoutSpareMemory(t *testing.T) {
	s := startServer(t, Options{Budget: budget.New(128<<20, time.Hour)})
	f := &flow{limit: 16 << 20, rations: &s.rations}
	s.SetSpare(-1)
	f.add(3 << 20)
	if f.full() {
		t.Error("a publisher waits although the copies of its messages fit into the share")
	}
	f.add(3 << 20)
	if !f.full() {
		t.Error("a publisher goes on although there is no memory for the copies of its messages")
	}
	s.SetSpare(64 << 20)
	if f.full() {
		t.Error("a publisher waits although memory is free again")
	}
	f.Done(6 << 20)
}

func TestReadBuffersAreRationedBeforeAnythingIsInFlight(t *testing.T) {
	b := budget.New(128<<20, time.Hour)
	r := &rations{budget: b, disk: roomOf(0)}
	for range 1000 {
		r.CountBuffer(min(r.ForRead(), transport.SmallInput))
	}
	if r.buffers.Load() > r.share()*5/4 {
		t.Errorf("the buffers take %d bytes, want about the share of %d", r.buffers.Load(), r.share())
	}
}

func TestClosedConnectionReturnsItsReadBuffer(t *testing.T) {
	s := startServer(t, Options{})
	c := s.OpenChannel()
	c.Raw(largeMessage("nowhere", make([]byte, 12_000), 100_000)[:10_000])
	testwait.Until(t, "half a frame keeps a buffer", func() bool { return s.rations.buffers.Load() == transport.SmallInput })
	check(c.Conn.Close())
	testwait.Until(t, "no buffer is counted", func() bool { return s.rations.buffers.Load() == 0 })
}
