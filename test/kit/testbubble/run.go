// Package testbubble runs a test on fake time, with a network in memory. No timeout in such a test
// depends on how busy the machine is.
package testbubble

import (
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const (
	// linger is the fake time that goroutines get to end after a test.
	linger = 5 * time.Minute
	// A bubble is stuck if the watchdog finds it blocked and unchanged in so many looks in a row.
	stuckLooks = 3
	lookEvery  = 2 * time.Second
)

// Run is synctest.Test with a network. Fake time begins at the next full minute of real time, because
// durations since the start of the process must be positive. A goroutine that outlives f and its
// cleanups by minutes fails the test.
//
// Fake time stands still while a goroutine waits for a sync.Mutex or a real socket. If nothing else
// can run, Run panics with the stacks concerned. The usual remedy is a tasks.Mutex.
func Run(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if testwait.Race() {
		// In Go 1.26, all timers of a bubble share one context of the race detector. Two threads that fire
		// timers at once corrupt it, and the process ends with SIGSEGV. One thread still shows data races.
		runtime.GOMAXPROCS(1)
	}
	var w watchdog
	done := make(chan struct{})
	defer close(done)
	go w.watch(t.Name(), done)
	begin := time.Now().Truncate(time.Minute).Add(time.Minute)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(begin))
		w.bubble.Store(memnet.Bubble())
		go func() {
			for ; t.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
				w.advanced.Store(true)
			}
		}()
		t.Cleanup(memnet.Install())
		t.Cleanup(func() {
			memnet.Current().Clients.Kill()
			time.Sleep(linger)
		})
		f(t)
	})
}

// watchdog watches a bubble from outside.
type watchdog struct {
	bubble   atomic.Value // string
	advanced atomic.Bool  // fake time has, since the last look
}

func (w *watchdog) watch(test string, done <-chan struct{}) {
	last, looks := "", 0
	for looks < stuckLooks {
		select {
		case <-done:
			return
		case <-time.After(lookEvery):
		}
		report := ""
		if id, ok := w.bubble.Load().(string); ok && !w.advanced.Swap(false) {
			report = stuck(allStacks(), id)
		}
		if looks++; report == "" || report != last {
			last, looks = report, 0
		}
	}
	panic(fmt.Sprintf("%s: fake time stands still, because of:\n\n%s", test, last))
}

var (
	header  = regexp.MustCompile(`^goroutine .*?\[([^,]*),.* synctest bubble (\d+)`)
	blocked = regexp.MustCompile(`^(sync\.|chan |select|IO wait)`)
	// caller finds the first package outside the standard library.
	caller = regexp.MustCompile(`(?m)^\w+\.[\w.]+/[\w/-]+\.`)
)

func allStacks() string {
	for size := 4 << 20; ; size *= 4 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return string(buf[:n])
		}
	}
}

// stuck returns the stacks that hold up the time of a bubble, or "" if any of its goroutines only
// lacks a processor.
func stuck(stacks, bubble string) string {
	var waiting, packages, others []string
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		switch m := header.FindStringSubmatch(stack); {
		case m == nil || m[2] != bubble:
		case strings.Contains(m[1], "(durable)"):
			others = append(others, stack)
		case blocked.MatchString(m[1]):
			waiting, packages = append(waiting, stack), append(packages, caller.FindString(stack))
		default:
			return ""
		}
	}
	if len(waiting) == 0 {
		return ""
	}
	others = slices.DeleteFunc(others, func(stack string) bool {
		return !slices.ContainsFunc(packages, func(p string) bool { return strings.Contains(stack, "\n"+p) })
	})
	return strings.Join(slices.Concat(waiting, []string{"One of these may hold the lock:"}, others), "\n\n")
}
