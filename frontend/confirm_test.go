package frontend

import (
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestConfirmsFromManyGoroutines completes batches of several blocks on several goroutines.
func TestConfirmsFromManyGoroutines(t *testing.T) {
	const batches, blocks, workers = 2000, 3, 4
	s := &testfront.Recorder{}
	f := newConfirms(t, s)
	out := f.out
	work := make(chan func(), 64)
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			random := testwait.Rand(t)
			var kept []func() // to be done later, in another order
			for fn := range work {
				kept = append(kept, fn)
				if i := random.IntN(len(kept)); len(kept) > 8 {
					kept[i]()
					kept = slices.Delete(kept, i, i+1)
				}
			}
			for _, fn := range kept {
				fn()
			}
		})
	}
	random := testwait.Rand(t)
	want := make(map[uint64]bool)
	seq := uint64(0)
	for range batches {
		b := &queue.Batch{First: seq + 1, Last: seq + 1 + random.Uint64N(5), Complete: f.complete}
		for s := b.First; s <= b.Last; s++ {
			want[s] = true
		}
		seq = b.Last
		f.add(b, false)
		for range blocks {
			b.Add()
		}
		for range blocks {
			var refused []uint64
			if random.IntN(10) == 0 {
				refused = []uint64{b.First + random.Uint64N(b.Last-b.First+1)}
				want[refused[0]] = false
			}
			work <- func() {
				if refused != nil {
					b.Refuse(refused...)
				}
				b.Done()
			}
		}
	}
	close(work)
	wg.Wait()
	out.Close(flushTimeout)
	var l testfront.ConfirmLedger
	l.Take(t, s.Taken()[len(openOk):], seq)
	for s, ack := range want {
		if got, ok := l.Answers[s]; !ok || got != ack {
			t.Fatalf("%d: answered %v with %v, want %v", s, ok, got, ack)
		}
	}
	if len(f.batches) != 0 {
		t.Errorf("%d batches left", len(f.batches))
	}
}

// TestConfirmsStop completes a batch after the channel has begun to close.
func TestConfirmsStop(t *testing.T) {
	s := &testfront.Recorder{}
	f := newConfirms(t, s)
	out := f.out
	batch := func(seq uint64) *queue.Batch {
		b := &queue.Batch{First: seq, Last: seq, Complete: f.complete}
		b.Add()
		f.add(b, false)
		return b
	}
	early := batch(1)
	f.stop()
	early.Done()
	batch(2).Done()
	out.Close(flushTimeout)
	if got := s.Taken()[len(openOk):]; len(got) > 0 {
		t.Errorf("answered with %x", got)
	}
	if len(f.batches) > 0 {
		t.Errorf("%d batches are kept", len(f.batches))
	}
}

// openOk is what the client of a rig gets first.
var openOk = wire.AppendMethod(nil, 1, &wire.ChannelOpenOk{})

func newConfirms(t *testing.T, nc net.Conn) *confirms {
	p := newRig(t, nc).open(1).pub
	p.SelectConfirm()
	return p.confirms
}
