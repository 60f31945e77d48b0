package transport

import (
	"testing"
	"time"
)

func TestHistogram(t *testing.T) {
	for d, want := range map[time.Duration]time.Duration{
		0: 1024, 1: 1024, 1024: 1024, 1025: 1536, 1536: 1536, 1537: 2048, 2048: 2048, 2049: 3072, 1 << 20: 1 << 20, 1<<20 + 1: 3 << 19,
	} {
		if got := bound(bucketOf(d)); got != want {
			t.Errorf("%d ns is in the bucket up to %d, want %d", d, got, want)
		}
	}
	var h Histogram
	for i := range histogramBuckets {
		if i > 0 && bound(i) <= bound(i-1) {
			t.Errorf("bound %d is %v after %v", i, bound(i), bound(i-1))
		}
		if got := bucketOf(bound(i)); got != i {
			t.Errorf("%v is in bucket %d, want %d", bound(i), got, i)
		}
		h.Observe(bound(i))
	}
	h.Observe(time.Hour)
	count, sum, below := h.Buckets()
	if count != histogramBuckets+1 || sum < time.Hour || len(below) != histogramBuckets || below[bound(0).Seconds()] != 1 ||
		below[bound(histogramBuckets-1).Seconds()] != histogramBuckets {
		t.Errorf("%d, %v, %v", count, sum, below)
	}
}

// TestSampler counts what is measured of many connections: one in sampleEvery, wherever they begin.
func TestSampler(t *testing.T) {
	var h Histogram
	const connections = 512
	for id := range uint64(connections) {
		s := NewSampler(&h, id)
		for range 256 {
			s.End(s.Begin())
		}
	}
	if count, _, _ := h.Buckets(); count < 64 || count > 256 {
		t.Errorf("%d of %d were measured, want about %d", count, connections*256, connections*256/sampleEvery)
	}
	var none Sampler
	for range 2 * sampleEvery {
		none.End(none.Begin())
	}
}
