package testbubble

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// A bubble that waits for a mutex is stuck, but not while any of its goroutines can run.
func TestWatchdog(t *testing.T) {
	var mu sync.Mutex
	var idle atomic.Bool
	var outside sync.WaitGroup
	defer outside.Wait()
	bubble := make(chan string, 1)
	mu.Lock()
	outside.Go(func() {
		defer mu.Unlock()
		id := <-bubble
		testwait.Until(t, "a wait for the mutex", func() bool { return strings.Contains(allStacks(), "[sync.Mutex.Lock, synctest") })
		if report := stuck(allStacks(), id); report != "" {
			t.Errorf("a busy bubble counts as stuck:\n%s", report)
		}
		idle.Store(true)
		testwait.Until(t, "the report", func() bool { return strings.Contains(stuck(allStacks(), id), "TestWatchdog") })
	})
	Run(t, func(*testing.T) {
		go func() {
			for !idle.Load() {
				runtime.Gosched()
			}
		}()
		bubble <- memnet.Bubble()
		mu.Lock()
		defer mu.Unlock()
	})
}
