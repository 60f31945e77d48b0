package queue

import (
	"slices"
	"sync/atomic"
	"testing"
)

// A backlog that is overdue at a start does not come into memory as a whole.
func TestOverdueBacklogStaysOnDisk(t *testing.T) {
	const blocks, each, size, start = 600, 16, 4000, 1 << 30
	for name, c := range map[string]struct {
		delay   func(id int64) int64
		ordered bool
	}{
		"one deadline": {func(int64) int64 { return 5000 }, true},
		"higher slot":  {func(id int64) int64 { return 1<<22 + id }, true},
		"interleaved":  {func(id int64) int64 { return 4096 + id%each*60 + id/each%60 }, false},
	} {
		t.Run(name, func(t *testing.T) {
			var now atomic.Int64
			now.Store(start)
			var got []uint64
			var peak int64
			log := newScriptLog()
			o := Options{ID: 1, Durable: true, Delays: true, Log: log, Memory: NewMemory(1<<20, 0), Now: now.Load, Settings: NoSettings}
			o.Settings.DeadLetters = true
			o.Router.DeadLetter = func(l *DeadLetterBatch) {
				peak = max(peak, l.queue.pager.resident)
				for _, r := range l.Records {
					got = append(got, ids(Piece{Records: r.Record, Count: 1})...)
				}
				l.Done()
			}
			q := New(o)
			for chunk := range slices.Chunk(span(0, blocks*each), each) {
				p := &Publication{}
				p.Block.Records = make([]byte, 0, each*(size+50))
				for _, id := range chunk {
					r := rec(id, size, true)
					r.Deadline = start + c.delay(int64(id))
					p.Block.Append(r)
				}
				q.Publish(p)
			}
			log.flush(q)
			q.Stop()
			now.Add(1 << 23)
			o.Recovered = log.recovered(true)
			q = New(o)
			defer q.Drop()
			if log.flush(q); !c.ordered {
				slices.Sort(got)
			}
			equal(t, "released", got, span(0, blocks*each))
			if peak > 3*minWheelRoom || log.loads > (maxRereads+2)*blocks {
				t.Errorf("%d MiB in memory, %d loads of %d blocks", peak>>20, log.loads, blocks)
			}
		})
	}
}
