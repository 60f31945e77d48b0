package transport

import (
	"context"
	"math/bits"
	"runtime/pprof"
	"sync/atomic"
	"time"
)

// Stats counts the I/O of all connections of a node.
type Stats struct {
	BytesWritten, Writes      atomic.Uint64 // above TLS
	ReadLatency, WriteLatency Histogram     // of sampled system calls
}

// writerLabels marks the writers' time in CPU profiles.
var writerLabels = pprof.WithLabels(context.Background(), pprof.Labels("subsystem", "writer"))

// sampleEvery is the sampling interval in operations, a power of two.
const sampleEvery = 1024

// Sampler times one in sampleEvery operations of one goroutine. The zero value times none.
type Sampler struct {
	to    *Histogram
	count uint32
}

// NewSampler returns a sampler whose phase depends on the connection, so that short-lived
// connections are sampled too.
func NewSampler(to *Histogram, connection uint64) Sampler {
	const golden = 0x9E3779B97F4A7C15 // spreads consecutive numbers
	return Sampler{to: to, count: uint32(connection * golden >> 54)}
}

// Begin returns the current time if this operation is sampled, otherwise the zero time.
func (s *Sampler) Begin() (t time.Time) {
	if s.count++; s.count%sampleEvery == 0 && s.to != nil {
		t = time.Now()
	}
	return t
}

// End records the operation, given the result of Begin.
func (s *Sampler) End(begin time.Time) {
	if !begin.IsZero() {
		s.to.Observe(time.Since(begin))
	}
}

// histogramBuckets is the number of bounds: two for each doubling from a microsecond to four
// seconds.
const histogramBuckets = 44

// Histogram counts durations in buckets, two for each doubling. The zero value is empty. It is safe
// for concurrent use.
type Histogram struct {
	counts [histogramBuckets + 1]atomic.Uint64
	sum    atomic.Int64 // nanoseconds
}

// Observe counts a duration.
func (h *Histogram) Observe(d time.Duration) {
	h.counts[bucketOf(d)].Add(1)
	h.sum.Add(int64(d))
}

// bucketOf returns the first bucket whose bound is not less than d.
func bucketOf(d time.Duration) int {
	if d <= time.Microsecond {
		return 0
	}
	// Bounds are 1024 ns times 1, 1.5, 2, 3, 4, ...
	n := uint64(d-1) >> 9
	if n < 2 {
		return 0
	}
	octave := bits.Len64(n) - 2
	return min(2*octave+int(n>>octave&1)+1, histogramBuckets)
}

// bound returns the upper bound of a bucket.
func bound(i int) time.Duration {
	d := time.Duration(1024) << (i / 2)
	if i%2 == 1 {
		d += d / 2
	}
	return d
}

// Buckets returns how many durations there were in all, their sum, and how many of them were not
// longer than each bound, which is in seconds.
func (h *Histogram) Buckets() (count uint64, sum time.Duration, below map[float64]uint64) {
	below = make(map[float64]uint64, histogramBuckets)
	sum = time.Duration(h.sum.Load())
	for i := range h.counts {
		count += h.counts[i].Load()
		if i < histogramBuckets {
			below[bound(i).Seconds()] = count
		}
	}
	return count, sum, below
}
