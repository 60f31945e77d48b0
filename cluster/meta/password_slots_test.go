package meta

import "testing"

func TestHashesFitTheLimits(t *testing.T) {
	for _, c := range []struct{ processors, limit, hash, lanes, want int }{
		{processors: 64, limit: 512, hash: 19, lanes: 1, want: 6},
		{processors: 64, limit: 8192, hash: 19, lanes: 1, want: 32},
		{processors: 64, limit: 64, hash: 19, lanes: 1, want: 1},
		{processors: 1, limit: 8192, hash: 19, lanes: 1, want: 1},
		{processors: 64, limit: 0, hash: 19, lanes: 1, want: 32},
		// An imported hash brings its own cost.
		{processors: 64, limit: 2048, hash: 256, lanes: 1, want: 2},
		{processors: 16, limit: 8192, hash: 19, lanes: 4, want: 2},
		{processors: 2, limit: 512, hash: 256, lanes: 8, want: 1},
	} {
		s := newHashSlots(c.processors)
		s.limit.Store(int64(c.limit) << 20)
		release := s.take(int64(c.hash)<<20, c.lanes)
		if got := cap(s.taken) / len(s.taken); got != c.want {
			t.Errorf("%+v: %d hashes at a time", c, got)
		}
		s.limit.Store(64 << 20)
		release()
		if n := len(s.taken); n != 0 {
			t.Errorf("%+v: %d slots stay taken after a change of the limit", c, n)
		}
	}
}
