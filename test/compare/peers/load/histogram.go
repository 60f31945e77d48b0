package main

import (
	"math"
	"sync/atomic"
	"time"
)

// histogram has 32 buckets for each power of two. The index of a duration is its exponent as a
// float64, and the first five bits of the fraction.
type histogram [64 * 32]atomic.Int64

func (h *histogram) add(d time.Duration, count int64) {
	if count > 0 {
		h[math.Float64bits(float64(max(d, 1)))>>47-1023*32].Add(count)
	}
}

func (h *histogram) reset() {
	for i := range h {
		h[i].Store(0)
	}
}

// quantile is in milliseconds, and 0 without samples.
func (h *histogram) quantile(q float64) float64 {
	var total, sum int64
	for i := range h {
		total += h[i].Load()
	}
	for i := range h {
		sum += h[i].Load()
		if total > 0 && float64(sum) >= q*float64(total) {
			return math.Float64frombits(uint64(i+1023*32)<<47|1<<46) / 1e6
		}
	}
	return 0
}
