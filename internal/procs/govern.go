package procs

import (
	"os"
	"runtime/metrics"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// lookEvery is about how long a burst has only one processor.
	lookEvery = 250 * time.Millisecond
	// calmLooks in a row without strain narrow the process. Each change stops it for a moment.
	calmLooks = 12
	// maxBusy is the share of one processor beyond which work begins to queue up behind system calls.
	maxBusy = 0.2
	// maxWait bounds the mean wait of a runnable goroutine. It reveals a process that the machine gives
	// less CPU time than it needs. Fewer than minWaits samples count as that many.
	maxWait  = 2 * time.Millisecond
	minWaits = 16
	// maxScanned bounds the heap with pointers, because the process cannot widen during a collection.
	maxScanned = 128 << 20
)

// Govern adapts GOMAXPROCS to the load until stop is closed. It returns at once if the variable
// GOMAXPROCS is set, or if the system lacks what Prefault needs: Linux 5.14.
func Govern(stop <-chan struct{}) {
	if os.Getenv("GOMAXPROCS") != "" || populate(make([]byte, 1), true) != nil {
		return
	}
	defer widen()
	tick := clock.NewTicker(lookEvery)
	defer tick.Stop()
	meter := newMeter()
	g := governor{last: meter.read()}
	for tasks.Await(tick.C(), stop) {
		g.look(meter.read())
	}
}

// usage is the state of the process. cpu, faults, waits and waited count from its start.
type usage struct {
	at      time.Time
	cpu     time.Duration
	faults  int64         // page faults that have read the disk
	waits   uint64        // samples of a goroutine's wait for a processor
	waited  time.Duration // their sum
	scanned uint64        // bytes of the heap with pointers
	running uint64        // goroutines that have a processor, including the caller
}

// strains reports whether one processor is too few for what has happened since before.
func (u usage) strains(before usage) bool {
	span := max(u.at.Sub(before.at), lookEvery)
	busy := float64(u.cpu-before.cpu) / float64(span)
	wait := (u.waited - before.waited) / time.Duration(max(u.waits-before.waits, minWaits))
	return busy > maxBusy || wait > maxWait || u.faults > before.faults || u.scanned > maxScanned
}

// governor belongs to the goroutine of Govern.
type governor struct {
	last usage
	calm int // looks since the last strain
}

func (g *governor) look(now usage) {
	g.calm++
	if now.strains(g.last) {
		g.calm = 0
		widen()
	}
	g.last = now
	// A change waits for every running goroutine, and one of them may hang in a page fault.
	if g.calm >= calmLooks && now.running <= 1 {
		narrow()
	}
}

// meter reads the usage, and reuses the memory of its histogram.
type meter []metrics.Sample

func newMeter() meter {
	return meter{{Name: "/sched/latencies:seconds"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/sched/goroutines/running:goroutines"}}
}

func (m meter) read() usage {
	metrics.Read(m)
	u := usage{at: time.Now(), scanned: m[1].Value.Uint64(), running: m[2].Value.Uint64()}
	u.cpu, u.faults = systemUsage()
	waits := m[0].Value.Float64Histogram()
	for i, count := range waits.Counts {
		least := time.Duration(max(waits.Buckets[i], 0) * float64(time.Second))
		u.waits += count
		u.waited += least * time.Duration(count)
	}
	return u
}
