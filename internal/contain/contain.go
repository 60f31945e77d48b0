// Package contain keeps a panic in the work for one connection, link or admin call from ending the
// process, as long as no other work can have been harmed.
//
// Two things still end the process. One is a panic inside code that changes shared state, which the
// stack shows; see shared. The other is a lock that the panic has left held; see [Watch].
//
// While invariants are checked, only a [Drill] is contained, so that bugs fail the test.
// All functions may be called concurrently.
package contain

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Work is what a panic ends.
type Work uint8

// The kinds of work.
const (
	Connection Work = iota
	Link
	Admin
)

func (w Work) String() string { return [...]string{"connection", "link", "admin"}[w] }

// Count returns how many panics have ended work of this kind in the process.
func (w Work) Count() uint64 { return counts[w].Load() }

// ErrInternal is the result of work that has panicked. The panic's value goes only to the log,
// because it may quote what the client must not see.
var ErrInternal = errors.New("internal error; the node's log has the details")

// Drill is a value with which a test can panic to see it contained.
type Drill string

// lockPatience is how long a probe may wait for locks that are normally held for microseconds.
const lockPatience = 20 * time.Second

var (
	counts [Admin + 1]atomic.Uint64
	logger atomic.Pointer[slog.Logger]
	probes sync.Map // the keys are *func()

	// die panics where nobody recovers, as net/http would. Tests replace it.
	die = func(report string) {
		go panic(report)
		select {}
	}
)

// LogTo sends reports to l instead of slog's default logger.
func LogTo(l *slog.Logger) { logger.Store(l) }

// Watch registers a probe that takes and releases locks on which other work depends. It runs after
// each panic, and the process ends if it does not return.
func Watch(probe func()) (unwatch func()) {
	probes.Store(&probe, nil)
	return func() { probes.Delete(&probe) }
}

// Call returns the result of f, or ErrInternal if f panics. The caller must then end the work.
func Call(w Work, f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			judge(w, p)
			err = ErrInternal
		}
	}()
	return f()
}

// Run is Call for a function without a result.
func Run(w Work, f func()) error { return Call(w, func() error { f(); return nil }) }

// judge runs on top of the stack that has panicked. It returns only if the process may go on.
func judge(w Work, p any) {
	stack, harm := string(debug.Stack()), ""
	if _, drill := p.(Drill); invariant.Checking && !drill {
		harm = "invariants are checked"
	} else if function := sharedCaller(); function != "" {
		harm = function + " may have left shared state inconsistent"
	} else if !locksAreFree() {
		harm = "a shared lock is still held"
	}
	log := cmp.Or(logger.Load(), slog.Default()).With("work", w.String(), "panic", fmt.Sprint(p), "stack", stack)
	if harm != "" {
		log.Error("internal error, please report it: the process ends because " + harm)
		die(fmt.Sprintf("%v (fatal because %s)\n\n%s", p, harm, stack))
		return
	}
	counts[w].Add(1)
	log.Error("internal error, please report it: only the work that met it has ended")
}

// sharedCaller returns a function between the panic and Call that changes shared state, or "".
func sharedCaller() string {
	callers := make([]uintptr, 1024)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); f.Function == module+"internal/contain.Call" {
			return ""
		}
		if name, ours := strings.CutPrefix(f.Function, module); ours && isShared(name) {
			return name
		}
	}
	return "a stack that is too deep to examine"
}

func locksAreFree() bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for probe := range probes.Range {
			(*probe.(*func()))()
		}
	}()
	return !tasks.SleepUnless(done, lockPatience)
}
