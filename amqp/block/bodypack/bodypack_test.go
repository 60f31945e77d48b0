package bodypack

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const size = block.SharedBody

func record(flags block.Flags, id, size int) []byte {
	return block.AppendRecord(nil, &block.Record{Flags: flags, Body: bytes.Repeat([]byte{byte(id)}, size)})
}

type link struct {
	from Packer
	to   Window
}

// carry passes data over the link, and returns the bytes on the wire.
func (l *link) carry(t *testing.T, data []byte, spans []Span) int {
	t.Helper()
	carried, marks := l.from.Pack(data, spans)
	got, err := l.to.Unpack(slices.Clone(carried), marks)
	if err != nil || !bytes.Equal(got, data) {
		t.Fatalf("%d bytes have arrived as %d others; error %v", len(data), len(got), err)
	}
	clear(got) // the receiver owns them
	return len(carried) + len(marks)
}

func TestEndsAgreeWithinTheirLimit(t *testing.T) {
	random := testwait.Rand(t)
	t.Parallel()
	const limit = 5 * size
	l := link{Packer{Window: Window{Limit: limit}, MaxReferences: 3}, Window{Limit: limit}}
	sizes := append(testawkward.Around(size, limit/2), size+100, size+900)
	restart := testawkward.New(random).Restarts()
	var finder Finder
	for range 1000 {
		if restart() {
			l.from.Clear()
			l.to.Clear()
		}
		var data []byte
		for range random.IntN(5) {
			id := random.IntN(len(sizes))
			data = append(data, record(block.Copied, id, sizes[id])...)
		}
		if len(data) > 0 && random.IntN(5) == 0 {
			data[random.IntN(block.PrefixLen)] = byte(random.IntN(256))
		}
		finder.Rest = 0
		cut := random.IntN(len(data) + 1)
		for _, piece := range [][]byte{data[:cut], data[cut:]} {
			l.carry(t, piece, finder.Append(nil, piece, 0))
		}
		if held := len(slices.Concat(l.to.bodies...)); (held > limit && len(l.to.bodies) > 1) || len(l.from.sent) > 2*limit/size {
			t.Fatalf("the link holds %d bytes and %d hashes", held, len(l.from.sent))
		}
	}
}

// TestOmittedModel adds up marks whose lengths are around fractions of the bound on what a receiver
// allocates. It must refuse all that omit more, and accept all that describe no more.
func TestOmittedModel(t *testing.T) {
	draw := testawkward.New(testwait.Rand(t))
	t.Parallel()
	for range 1000 {
		var list []mark
		var marks []byte
		var omitted, described int64
		for range testawkward.Pick(draw, 1, 2, 3, 4, 9) {
			m := mark{length: draw.Size(size, maxUnpacked/8, maxUnpacked/4, maxUnpacked/2), nth: testawkward.Pick(draw, 0, 1, 2)}
			list, marks = append(list, m), m.appendTo(marks)
			described += int64(m.length)
			if m.nth > 0 {
				omitted += int64(m.length)
			}
		}
		got, err := Omitted(marks)
		accepted := err == nil && int64(got) == omitted && omitted <= maxUnpacked
		refused := errors.Is(err, ErrMarks) && described > maxUnpacked
		if !accepted && !refused {
			t.Fatalf("%+v omit %d bytes, and the bound is %d: got %d, %v", list, omitted, maxUnpacked, got, err)
		}
	}
}

func TestBoundIsForTheSumOfMarks(t *testing.T) {
	t.Parallel()
	half := mark{length: maxUnpacked / 2, nth: 1}
	full := half.appendTo(half.appendTo(nil))
	if n, err := Omitted(full); n != maxUnpacked || err != nil {
		t.Errorf("at the bound: got %d, %v, want %d", n, err, maxUnpacked)
	}
	if n, err := Omitted(mark{length: 1, nth: 1}.appendTo(full)); !errors.Is(err, ErrMarks) {
		t.Errorf("one byte beyond it: got %d, %v, want %v", n, err, ErrMarks)
	}
}

func TestBodyCrossesOnceUntilTheLinkIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l link
		data := slices.Concat(record(block.Copied, 1, size), record(block.Copied, 2, size), record(block.Copied, 1, size))
		for _, step := range []struct {
			pause  time.Duration
			bodies int
		}{{0, 2}, {IdleTime - 1, 0}, {IdleTime - 1, 0}, {IdleTime, 2}, {0, 0}} {
			time.Sleep(step.pause) // the link is idle
			if l.from.Expire() {
				l.to.Clear()
			}
			if got := l.carry(t, data, Find(data)) / size; got != step.bodies {
				t.Errorf("%d bodies were sent, want %+v", got, step)
			}
		}
	})
}

func TestSenderKeepsBothEndsWithinItsShare(t *testing.T) {
	t.Parallel()
	const bodies, copies, share = 100, 10, 5 * size
	memory := budget.New(32*share, budget.Patience)
	var l link
	l.from.Window.Tally, l.to.Tally = memory.OpenTally(budget.SentBodies), memory.OpenTally(budget.ReceivedBodies)
	send := func(data []byte) (carried int) {
		for range copies {
			if l.from.Expire() {
				l.to.Clear()
			}
			carried += l.carry(t, data, Find(data))
		}
		return carried
	}
	carried := 0
	for id := range bodies {
		carried += send(record(block.Copied, id, size))
		if held := memory.Used(budget.ReceivedBodies); held == 0 || held > share || held != memory.Used(budget.SentBodies) {
			t.Fatalf("the ends hold %d and %d bytes, want up to %d at each", memory.Used(budget.SentBodies), held, share)
		}
	}
	if carried > bodies*size*3/2 {
		t.Errorf("%d bodies took the bytes of %d", bodies, carried/size)
	}
	if got := send(record(block.Copied, 0, 2*share)) / (2 * share); got > 2 {
		t.Errorf("a body beyond the share was carried %d times", got)
	}
}

func TestUnsharedBodiesCostNothing(t *testing.T) {
	var l link
	data := record(block.Persistent, 1, size)
	allocations := testing.AllocsPerRun(10, func() {
		if got, err := l.to.Unpack(l.from.Pack(data, Find(data))); err != nil || &got[0] != &data[0] {
			t.Fatalf("the data was copied; error %v", err)
		}
	})
	if allocations > 0 || l.to.bytes > 0 {
		t.Errorf("%v allocations, and %d bytes in the window", allocations, l.to.bytes)
	}
}

func TestBadMarks(t *testing.T) {
	t.Parallel()
	for name, marks := range map[string][]byte{
		"cut": {0, 1}, "empty body": {0, 0, 0}, "long gap": {4, 2, 1}, "long body": {1, 3, 0},
		"unknown body": {0, 2, 2}, "other length": {0, 3, 1}, "huge": mark{0, maxUnpacked + 1, 1}.appendTo(nil),
	} {
		var w Window
		w.Add([]byte("ab"))
		if _, err := w.Unpack([]byte("xyz"), marks); !errors.Is(err, ErrMarks) {
			t.Errorf("%s: error %v, want %v", name, err, ErrMarks)
		}
	}
}
