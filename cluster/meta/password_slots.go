package meta

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// hashSlots bounds the slow hashes of the process to half of the processors and a quarter of the memory
// limit. A slot stands for one processor and an equal part of that memory. A hash that needs more than
// all slots runs alone.
type hashSlots struct {
	taken  chan struct{} // an element for each slot in use
	taking sync.Mutex    // two hashes that each hold a part of their slots would wait for each other
	limit  atomic.Int64  // 0 is none
}

var argonSlots = newHashSlots(runtime.GOMAXPROCS(0))

func newHashSlots(processors int) *hashSlots {
	return &hashSlots{taken: make(chan struct{}, max(processors/2, 1))}
}

// ParallelHashes returns how many slow hashes of the usual cost run at a time.
func ParallelHashes() int {
	return cap(argonSlots.taken) / argonSlots.needed(usualArgonMemory<<10, argonLanes)
}

// LimitHashMemory sets the memory limit for the hashes that have not begun.
func LimitHashMemory(limit int64) { argonSlots.limit.Store(limit) }

// needed returns the slots for a hash. Each lane is a goroutine.
func (s *hashSlots) needed(bytes int64, lanes int) int {
	n, all := lanes, cap(s.taken)
	if each := s.limit.Load() / 4 / int64(all); each > 0 {
		n = max(n, int((bytes+each-1)/each))
	}
	return min(n, all)
}

// take waits until a hash may run.
func (s *hashSlots) take(bytes int64, lanes int) (release func()) {
	s.taking.Lock()
	defer s.taking.Unlock()
	n := s.needed(bytes, lanes)
	for range n {
		s.taken <- struct{}{}
	}
	return func() {
		for range n {
			<-s.taken
		}
	}
}
