package queue

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// idleBin leaves the collecting to the test.
type idleBin struct{}

func (idleBin) Collect(*Queue) {}

// keepingQueue is a queue with undo and replay, through several engines.
type keepingQueue struct {
	*Queue
	t          *testing.T
	replicated bool
	log        *epochLog
	lost       [Exits]uint64
}

func (h *keepingQueue) start() {
	o := Options{ID: 1, Durable: true, Replicated: h.replicated, Log: h.log, Recovered: h.log.recovered(false), Bin: idleBin{}, Settings: NoSettings}
	o.Settings.Undo, o.Settings.Replay = true, true
	o.Events.OnLoss = func(l Loss) { h.lost[l.How] += l.Messages }
	h.Queue = New(o)
	h.Begin()
	h.log.flush(h.Queue)
}

func (h *keepingQueue) crash() {
	h.FlushGone()
	h.log.flush(h.Queue)
	h.StepDown()
	h.log = h.log.end(0)
	h.start()
}

func (h *keepingQueue) fillAndPurge(from, to uint64, size int) {
	for id := from; id < to; id++ {
		publish(h.Queue, id, id+1, size, true)
	}
	h.log.flush(h.Queue)
	if n, err := h.purgeThen(func(error) {}); n != int(to-from) || err != nil {
		h.t.Fatalf("purged %d messages: %v", n, err)
	}
}

// next returns the next batch, with the ids of its messages.
func (h *keepingQueue) next(why KeptReason) (batch *KeptBatch, got []uint64) {
	h.t.Helper()
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		batch, _, err = h.Undo().Next(h.t.Context())
	}()
	for ; !tasks.Closed(done); runtime.Gosched() {
		h.log.flush(h.Queue)
	}
	if err != nil || batch == nil || batch.Reason != why {
		h.t.Fatalf("want a batch with the reason %d, got %.80v, %v", why, fmt.Sprint(batch), err)
	}
	for _, p := range batch.Pieces {
		got = append(got, ids(p)...)
	}
	return batch, got
}

func eachKeepingQueue(t *testing.T, test func(*testing.T, *keepingQueue)) {
	for _, replicated := range []bool{false, true} {
		t.Run(fmt.Sprint("replicated=", replicated), func(t *testing.T) {
			h := &keepingQueue{t: t, replicated: replicated, log: newEpochLog()}
			h.start()
			defer func() { h.StepDown() }()
			test(t, h)
		})
	}
}

// The bin can recognize a repeated batch only if the next engine cuts it at the same message.
func TestKeptBatchSurvivesCrashes(t *testing.T) {
	eachKeepingQueue(t, func(t *testing.T, h *keepingQueue) {
		h.fillAndPurge(0, 5, 100)
		h.next(KeptPurged)
		h.fillAndPurge(5, 205, 20_000)
		var all []uint64
		for batches := 0; len(all) < 205; batches++ {
			if h.crash(); status(t, h.Queue).Ready+status(t, h.Queue).DeadLetters > 0 {
				t.Fatalf("kept messages count: %+v", status(t, h.Queue))
			}
			batch, got := h.next(KeptPurged)
			if all = append(all, got...); batches == 0 && len(got) != 5 || len(got) > 110 {
				t.Errorf("batch %d has %d messages", batches, len(got))
			}
			h.Undo().Release(batch)
		}
		equal(t, "kept", all, span(0, 205))
		if h.crash(); len(h.log.recovered(false).Blocks) > 0 || h.lost != [Exits]uint64{ExitPurged: 205} {
			t.Errorf("the log has %d blocks, and the losses are %v", len(h.log.recovered(false).Blocks), h.lost)
		}
	})
}

func TestShelfKeepsEverything(t *testing.T) {
	eachKeepingQueue(t, func(t *testing.T, h *keepingQueue) {
		h.fillAndPurge(0, 2, 100)
		publish(h.Queue, 2, 6, 100, true)
		s := newSink()
		c := consume(t, h.Queue, s)
		h.log.flush(h.Queue)
		ack(h.Queue, c, s.offsets[1], s.offsets[1])
		var saved uint64
		if _, err := h.Save(t.Context(), nil, func(*SavedBlock) error { return nil }, func(r SavedRun) { saved += r.Last - r.First + 1 }); saved != 3 {
			t.Errorf("a backup has %d messages, want the 3 unacknowledged: %v", saved, err)
		}
		h.Shelve()
		if _, err := h.Status(); err != ErrGone || h.Undo().CountBefore(time.Now()) != [...]uint64{KeptPurged: 2, KeptDeleted: 3, KeptAcked: 1} {
			t.Errorf("the shelf answers %v, and keeps %v", err, h.Undo().CountBefore(time.Now()))
		}
		for i, why := range []KeptReason{KeptPurged, KeptAcked, KeptDeleted} {
			batch, got := h.next(why)
			equal(t, "kept", got, [][]uint64{{0, 1}, {3}, {2, 4, 5}}[i])
			h.Undo().Release(batch)
		}
		if _, shelved, _ := h.Undo().Next(t.Context()); !shelved {
			t.Error("the empty shelf is not ready to be dropped")
		}
		if h.Drop(); !h.Deleted() || h.lost != [Exits]uint64{ExitPurged: 2, ExitDeleted: 3} {
			t.Errorf("the losses are %v", h.lost)
		}
	})
}
