package undo

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/records"
)

// source is a transient queue with undo and replay.
type source struct {
	*queue.Queue
	w    *world
	name Name
	undo time.Duration // guarded by world.lock
}

func (w *world) source() *source {
	s := &source{w: w, name: w.declare("v", "q"), undo: time.Hour}
	set := queue.NoSettings
	set.Undo, set.Replay = true, true
	s.Queue = queue.New(queue.Options{ID: w.idOf(s.name), Log: noLog{}, Bin: s, Settings: set})
	w.t.Cleanup(s.Stop)
	return s
}

func (s *source) Collect(q *queue.Queue)             { s.w.Collect(s.name, s, q) }
func (s *source) Ages() (undo, replay time.Duration) { return read(s.w, &s.undo), time.Minute }

func (s *source) fill(words string) {
	for body := range strings.FieldsSeq(words) {
		s.Publish(records.Publication([]byte(body)))
	}
}

func (s *source) purge(words string) {
	s.fill(words)
	_, err := s.Purge()
	s.w.equal("purge", err, nil)
	pass(time.Second)
}

type noLog struct{}

func (noLog) Load(uint64, block.Desc) ([]byte, error) { return nil, errors.ErrUnsupported }
func (noLog) DropQueue(uint64)                        {}

func (noLog) Submit(op *block.Op) {
	if op.Owner != nil && op.Owner.Claim(op) {
		op.Owner.Done(op, nil)
	}
}

// describe returns the reason, the messages and the age of each entry.
func describe(list []Entry) (text []string) {
	for _, e := range list {
		text = append(text, fmt.Sprint(e.Reason, " ", e.Messages, e.Expires.Sub(e.First)))
	}
	return text
}

func TestEachReasonHasItsBinAndAge(t *testing.T) {
	inWorld(t, func(w *world) {
		s := w.source()
		s.purge("a b")
		write(w, &s.undo, 2*time.Hour)
		s.purge("c")
		s.fill("d e")
		_, _, _, err := s.Get(true)
		w.equal("get", err, nil)
		pass(time.Second)
		defined := func() bool {
			q, err := w.Definition(w.t.Context(), s.name, time.Time{})
			w.equal("definition", err, nil)
			return q != nil && q.ID == s.ID()
		}
		w.deleteQueue(s.name, 3*time.Hour)
		w.equal("the shelf has the definition", defined(), true)
		s.Shelve()
		pass(time.Second)
		w.equal("entries", describe(w.list(s.name)), "[purged 3 2h0m0s acknowledged 1 1m0s deleted 1 3h0m0s deleted 0 3h0m0s]")
		w.equal("messages", w.contents(s.name), "[a b c d e]")
		w.equal("totals", fmt.Sprint(w.Totals()), "5 0 0")
		w.equal("shelves", s.name.Shelves(w.opts.State()), "[]")
		w.equal("a bin has the definition", defined(), true)
		w.equal("forget", w.ForgetDefinitions(w.t.Context(), s.name), nil)
		w.equal("the definition is left", defined(), false)
	})
}

func TestMessagesWaitUnlessTheDiskNeedsTheirSpace(t *testing.T) {
	for name, c := range map[string]struct {
		disk        Disk
		down, alarm bool
		lost        bool
	}{
		"unreachable":        {disk: Disk{Free: 1 << 30}, down: true},
		"alarm of the bins":  {disk: Disk{Free: 1 << 30}, alarm: true},
		"full, little waits": {disk: Disk{Free: 8000, Floor: 8000}},
		"full, much waits":   {disk: Disk{Free: 80, Floor: 80}, lost: true},
		"close to the alarm": {disk: Disk{Free: 8000, Floor: 8000, Alarm: 8000}, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.disk, w.down, w.alarm = c.disk, c.down, c.alarm
				s := w.source()
				s.purge("a b")
				waiting := describe(w.Waiting(s.name.is, time.Now()))
				write(w, &w.disk, Disk{Free: 1 << 30})
				write(w, &w.down, false)
				write(w, &w.alarm, false)
				pass(2 * time.Second)
				want := "[purged 2 0s] [a b] []"
				if c.lost {
					want = "[] [] [q 2: " + diskShort + "]"
				}
				w.equal("waiting, stored and lost", fmt.Sprint(waiting, w.contents(s.name), w.lost()), want)
			})
		})
	}
}

// A bin drops a run that it knows, so only the same batch may have the same run.
func TestRunIdentifiesTheBatch(t *testing.T) {
	run := func(offset uint64, arrived int64) uint64 {
		var b block.Block
		b.Append(&block.Record{Arrived: arrived, Properties: []byte{0, 0}})
		b.Append(&block.Record{}) // a filler
		batch := &queue.KeptBatch{Pieces: []queue.Piece{{Records: b.Records, First: offset, Count: 2}}}
		list, n := publications(1, batch, false)
		if n != 1 || batch.Damaged != 1 || list[0].Origin.First != 1 {
			t.Fatalf("%d messages from number %d and %d damaged ones, want 1 each", n, list[0].Origin.First, batch.Damaged)
		}
		return list[0].Origin.Run
	}
	if first := run(1, 1); first != run(1, 1) || first == run(2, 1) || first == run(1, 2) {
		t.Error("the run must depend on the offsets and the times, and on nothing else")
	}
}

func TestEmptyShelfEndsOnAFullDisk(t *testing.T) {
	inWorld(t, func(w *world) {
		w.alarm = true
		s := w.source()
		w.deleteQueue(s.name, time.Hour)
		s.Shelve()
		pass(patience - time.Minute)
		w.equal("shelves while the definition waits", len(s.name.Shelves(w.opts.State())), 1)
		pass(2 * time.Minute)
		w.equal("shelves after that", len(s.name.Shelves(w.opts.State())), 0)
	})
}
