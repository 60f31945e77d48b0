package queue

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
)

// readRig is a queue with three paged-out blocks of one message each. Reads of the last one fail as
// the test says.
type readRig struct {
	*scriptLog
	q      *Queue
	last   uint64 // offset of the last message
	fault  error
	faults atomic.Int32 // reads that will still fail
	logged bytes.Buffer
}

func (r *readRig) Load(queue uint64, d block.Desc) ([]byte, error) {
	if d.Base == r.last && r.faults.Add(-1) >= 0 {
		return nil, r.fault
	}
	return r.scriptLog.Load(queue, d)
}

// newReadRig stores messages of a size. Recovery joins small ones into one block of the queue.
func newReadRig(t *testing.T, size int, fault error, faults int32) *readRig {
	r := &readRig{scriptLog: newScriptLog(), fault: fault}
	o := Options{ID: 1, Durable: true, Log: r, Bin: idleBin{}, Settings: byRoutingKey(1)}
	o.Settings.Undo = true
	first := New(o)
	for id := range uint64(3) {
		publish(first, id, id+1, size, true)
		r.flush(first)
	}
	first.Stop()
	r.flush(first)

	o.Recovered, o.Logger = r.recovered(true), slog.New(slog.NewTextHandler(&r.logged, nil))
	r.last = o.Recovered.Blocks[2].Base
	r.faults.Store(faults)
	r.q = New(o)
	go func() {
		for {
			select {
			case <-r.submitted():
				r.claim(math.MaxInt)
				r.finish()
			case <-t.Context().Done():
				return
			}
		}
	}()
	t.Cleanup(r.q.Stop)
	return r
}

// lastIf returns the result of a reader that looks only at the last message.
func lastIf(read bool) int {
	if read {
		return 3
	}
	return 2
}

// readersOfBlocks each return how many of the rig's messages they have got.
var readersOfBlocks = map[string]func(*readRig) (int, error){
	"move": func(r *readRig) (n int, err error) {
		d := r.q.StartHandoff()
		defer d.Abort()
		err = d.Send(context.Background(), func(m *MovedBlock) error {
			n += int(m.Count - bitset(m.Gone).countRange(0, m.Count-1))
			return nil
		})
		return n, err
	},
	"backup": func(r *readRig) (n int, err error) {
		count := func(s SavedRun) { n += int(s.Last - s.First + 1) }
		saved, err := r.q.Save(context.Background(), nil, func(*SavedBlock) error { return nil }, count)
		if err == nil && n+int(saved.Lost) != 3 {
			err = fmt.Errorf("%d count as lost", saved.Lost)
		}
		return n, err
	},
	"feed": func(r *readRig) (n int, err error) {
		f, err := r.q.StandbySource().OpenFeed(new(CopyInventory), new(Pins), false)
		if err != nil {
			return 0, err
		}
		_, _, err = f.Read(math.MaxInt)
		r.q.call(func() {
			for _, b := range f.update.Blocks {
				n += int(b.Count)
			}
		})
		return n, err
	},
	"probe": func(r *readRig) (int, error) {
		other := &CopyInventory{Probes: map[uint64]uint64{r.last: 1}}
		_, err := r.q.StandbySource().OpenFeed(other, new(Pins), false)
		if errors.Is(err, ErrDiverged) {
			return lastIf(true), nil
		}
		return lastIf(false), err
	},
	"inventory": func(r *readRig) (int, error) {
		set := NoSettings
		set.Role = Copy
		r.q.Configure(set)
		h, _, err := r.q.StandbyCopy().Inventory()
		return lastIf(h.Probes[r.last] != 0), err
	},
	"undo": func(r *readRig) (n int, _ error) {
		if _, err := r.q.Purge(); err != nil {
			return 0, err
		}
		batch, _, err := r.q.Undo().Next(context.Background())
		for _, p := range batch.Pieces {
			n += len(ids(p))
		}
		if err == nil && n+batch.Damaged != 3 {
			err = fmt.Errorf("%d count as damaged", batch.Damaged)
		}
		return n, err
	},
	"peek": func(r *readRig) (int, error) {
		list, _, err := r.q.Peek(PeekFrom{Order: PeekBackward}, 10)
		return len(list), err
	},
	"groups": func(r *readRig) (int, error) {
		report, err := r.q.Groups(1)
		if err != nil {
			return 0, err
		}
		return int(report.Examined), nil
	},
}

func TestReadersAgreeOnFaults(t *testing.T) {
	for name, c := range map[string]struct {
		size          int
		fault         error
		faults        int32
		want, reports int
		err           error
	}{
		"passing error":  {fault: errDisk, faults: readAttempts - 1, want: 3},
		"lasting error":  {fault: errDisk, faults: math.MaxInt32, err: errDisk},
		"passing damage": {fault: block.ErrCorrupt, faults: readAttempts - 1, want: 3},
		"lasting damage": {fault: block.ErrCorrupt, faults: math.MaxInt32, want: 2, reports: 1},
		"partial damage": {size: 8, fault: block.ErrCorrupt, faults: math.MaxInt32, want: 2, reports: 1},
	} {
		for reader, read := range readersOfBlocks {
			t.Run(name+"/"+reader, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newReadRig(t, cmp.Or(c.size, block.TargetLen), c.fault, c.faults)
					for range 2 {
						if n, err := read(r); !errors.Is(err, c.err) || (err == nil && n != c.want) {
							t.Fatalf("got %d messages and %v, want %d and %v", n, err, c.want, c.err)
						}
					}
					if n := strings.Count(r.logged.String(), "a stored block is damaged"); n != c.reports {
						t.Errorf("the damage is logged %d times, want %d", n, c.reports)
					}
					r.faults.Store(0)
					if n, err := read(r); n != 3 || err != nil {
						t.Errorf("after the fault: got %d messages and %v, want all", n, err)
					}
				})
			})
		}
	}
}

// A block that is being merged is missing under its old description before the runner knows.
func TestBlockInFlightIsNotTakenForDamaged(t *testing.T) {
	for reader, read := range readersOfBlocks {
		t.Run(reader, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReadRig(t, block.TargetLen, block.ErrCorrupt, math.MaxInt32)
				r.q.call(func() {
					b, _ := r.q.backlog.locate(r.last)
					b.inflight++
				})
				if n, err := read(r); err == nil || r.logged.Len() > 0 {
					t.Errorf("got %d messages and %v, and logged %q; want only an error", n, err, &r.logged)
				}
			})
		})
	}
}

// Monitoring has nobody to give an error to, so it goes without the message.
func TestMonitoringReadsLikeTheOthers(t *testing.T) {
	for name, read := range map[string]func(*readRig, *memBlock) bool{
		"loop": func(r *readRig, b *memBlock) bool {
			r.q.call(func() {
				r.q.totals[msgstat.Redelivered]++
				r.q.suspect.watch(b, 0, 0)
			})
			synctest.Wait()
			return r.q.Looping(0).Record.Body != nil
		},
		"age": func(r *readRig, b *memBlock) (known bool) {
			r.q.call(func() { r.q.waits.readArrival(b, r.last) })
			synctest.Wait()
			r.q.call(func() { known = b.arrived != 0 })
			return known
		},
	} {
		for _, fault := range []error{errDisk, block.ErrCorrupt} {
			for faults, want := range map[int32]bool{readAttempts - 1: true, math.MaxInt32: false} {
				synctest.Test(t, func(t *testing.T) {
					r := newReadRig(t, block.TargetLen, fault, faults)
					var b *memBlock
					r.q.call(func() { b, _ = r.q.backlog.locate(r.last) })
					if got := read(r, b); got != want {
						t.Errorf("%s, after %d times %q: read %t, want %t", name, faults, fault, got, want)
					}
				})
			}
		}
	}
}
