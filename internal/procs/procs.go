package procs

import (
	"runtime"
	"sync"
	"sync/atomic"
)

var (
	mu    sync.Mutex // held while GOMAXPROCS changes
	holds int        // guarded by mu
	// setAside is the usual GOMAXPROCS while the process runs on one processor, and otherwise 0.
	setAside atomic.Int32
)

// Available returns how many processors the process uses under load.
func Available() int { return max(int(setAside.Load()), runtime.GOMAXPROCS(0)) }

// Hold gives the process all its processors until release is called. It may wait for the end of a
// garbage collection.
func Hold() (release func()) {
	mu.Lock()
	defer mu.Unlock()
	holds++
	if narrowed() {
		runtime.SetDefaultGOMAXPROCS()
		setAside.Store(0)
	}
	return func() {
		mu.Lock()
		defer mu.Unlock()
		holds--
	}
}

func narrowed() bool { return setAside.Load() > 0 }

// widen gives the process all its processors until the next call of narrow.
func widen() { Hold()() }

// narrow leaves the process one processor, unless a Hold is in effect.
func narrow() {
	mu.Lock()
	defer mu.Unlock()
	if all := runtime.GOMAXPROCS(0); holds == 0 && all > 1 {
		setAside.Store(int32(all))
		runtime.GOMAXPROCS(1)
	}
}

// Prefault takes the page faults of a mapped range in a system call, if they would otherwise stop the
// only processor. It changes no byte, and leaves errors to the access that follows.
func Prefault(mapped []byte, write bool) {
	if narrowed() && len(mapped) > 0 {
		_ = populate(mapped, write)
	}
}
