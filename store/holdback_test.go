package store

import (
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

type patientOwner struct {
	*await
	withdrawn bool
}

func (o patientOwner) Withdrawn() bool { return o.withdrawn }

func TestHoldbackOrder(t *testing.T) {
	t.Parallel()
	held := func(queue uint64, due int64, withdrawn bool) block.Op {
		return block.Op{Queue: queue, Due: due, Owner: patientOwner{withdrawn: withdrawn}}
	}
	const now, later = 10, 20
	for name, c := range map[string]struct {
		ops  []block.Op
		want []uint64
	}{
		"due":                     {[]block.Op{held(1, now, false), held(1, later, false)}, []uint64{0}},
		"another queue overtakes": {[]block.Op{held(1, later, false), {Queue: 2}}, []uint64{1}},
		"its own queue does not":  {[]block.Op{held(1, later, false), held(2, later, false), {Queue: 1}}, []uint64{0, 2}},
		"a lazy op waits behind":  {[]block.Op{held(1, later, false), {Queue: 1, Lazy: true}}, nil},
		"withdrawn":               {[]block.Op{held(1, later, true), {Queue: 1, Lazy: true}}, []uint64{1}},
		"barrier":                 {[]block.Op{held(1, later, false), {Queue: 2, Kind: block.OpBarrier}}, []uint64{0, 1}},
		"sync":                    {[]block.Op{held(1, later, false), {Kind: block.OpSync}}, []uint64{0, 1}},
		"dead letter":             {[]block.Op{held(1, later, false), {Queue: 2, With: []*block.Op{{Queue: 1}}}}, []uint64{0, 1}},
	} {
		var got []uint64
		h := holdback{pass: func(op *block.Op) { got = append(got, op.Mark) }}
		for i := range c.ops {
			c.ops[i].Mark = uint64(i)
			h.add(&c.ops[i])
		}
		if h.release(now); !slices.Equal(got, c.want) {
			t.Errorf("%s: ops %v are written, want %v", name, got, c.want)
		}
	}
}

// A block that is not withdrawn is written when it is due, or when the store closes.
func TestHeldBlocksAreWritten(t *testing.T) {
	t.Parallel()
	opt := Options{Dir: t.TempDir()}
	s := openAt(t, opt)
	submit := func(queue uint64, wait time.Duration, withdrawn bool) chan error {
		op, owner := put(queue, 0, 1, 1, 1000), patientOwner{newAwait(), withdrawn}
		op.Due, op.Owner = clock.Steady(time.Now().Add(wait)), owner
		s.Submit(op)
		return owner.done
	}
	first := submit(1, time.Hour, false)
	testwait.Until(t, "an idle store writes at once", func() bool { return len(first) > 0 })
	if s.CommitTime() <= 0 {
		t.Error("the commit was not timed")
	}
	s.holdUntil.Store(always)
	late := submit(2, time.Hour, false)
	submit(3, 0, true)
	soon := submit(4, 2*holdTick, false)
	testwait.Until(t, "the due block is written", func() bool { return len(soon) > 0 })
	if len(late) > 0 {
		t.Error("a block was written before it was due")
	}
	closeStore(t, s)
	s = openAt(t, opt)
	defer closeStore(t, s)
	if r := s.Recovered(); len(r) != 3 || r[3] != nil {
		t.Errorf("recovered %v, want the queues 1, 2 and 4", r)
	}
}
