package queue

import (
	"slices"
	"syscall"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestNumberCoversOnlyStoredMessages has the log refuse each subset of four writes, which it claims
// in one or two groups. The sender repeats all, before or after a crash. The queue then confirms
// all and has them on its disk. Only a refusal and a crash together may leave one there twice.
func TestNumberCoversOnlyStoredMessages(t *testing.T) {
	t.Parallel()
	const writes = 4
	for name, publications := range map[string][][]uint64{
		"a write for each publication": {{1}, {2}, {3}, {4}},
		"a write for each priority":    {{1, 2}, {3, 4}},
	} {
		for variant := range 1 << writes * writes * 2 {
			failing, group, crash := variant%(1<<writes), 1+variant>>writes%writes, variant >= 1<<writes*writes
			log := newScriptLog()
			start := func() *Queue {
				return New(Options{ID: lineTo, Durable: true, MaxPriority: 1, Log: log, Recovered: log.recovered(false)})
			}
			send := func(q *Queue, ids []uint64) *answered {
				a := new(answered)
				a.batch = &Batch{First: ids[0], Last: ids[len(ids)-1], Complete: func(*Batch) { a.done.Store(true) }}
				p := &Publication{Batch: a.batch, SenderRetains: true, Origin: &Origin{Queue: 1, Run: OnlyRun, First: ids[0], Open: 1}}
				for _, id := range ids {
					r := rec(id, 16, true)
					r.Priority = uint8(id % 2)
					p.Block.Append(r)
				}
				a.batch.Add()
				q.Publish(p)
				settled(q)
				return a
			}
			end := func(q *Queue) {
				log.mu.Lock()
				log.off, log.pending, log.claimed = true, nil, nil
				log.mu.Unlock()
				q.Stop()
				log.off = false
			}

			q := start()
			log.flush(q)
			for _, ids := range publications {
				send(q, ids)
			}
			puts := 0
			log.fail = func(op *block.Op) error {
				if op.Kind == block.OpPut {
					if puts++; failing>>(puts-1)&1 != 0 {
						return syscall.ENOSPC
					}
				}
				return nil
			}
			for _, n := range []int{group, writes - group} { // the runner has not seen the first failures
				log.claim(n)
				log.finish()
			}
			if log.heal(); puts != writes {
				t.Fatalf("%s: %d writes, want %d", name, puts, writes)
			}
			if crash {
				end(q)
				q = start()
			}
			var confirmed []uint64
			for _, ids := range publications {
				a := send(q, ids)
				testwait.Until(t, "the answer", func() bool { log.flush(q); return a.done.Load() })
				if !a.batch.Unstored() {
					confirmed = append(confirmed, ids...)
				}
			}
			end(q)

			q = start()
			got := newSink()
			consume(t, q, got)
			log.flush(q)
			stored := slices.Sorted(slices.Values(got.taken()))
			lost := slices.ContainsFunc(confirmed, func(id uint64) bool { return !slices.Contains(stored, id) })
			if lost || len(confirmed) != writes || (failing == 0 || !crash) && len(stored) != writes {
				t.Errorf("%s, failing %04b, %d in the first group, crash %v: confirmed %v, stored %v", name, failing, group, crash, confirmed, stored)
			}
			end(q)
		}
	}
}
