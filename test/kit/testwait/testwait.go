// Package testwait lets tests wait for goroutines and other processes.
//
// A test must not depend on how busy the machine is. It waits for a condition instead of sleeping,
// and [Patience] only limits how long a failing test takes.
package testwait

import (
	"time"

	_ "github.com/brokerd/brokerd/test/kit/testchecks" // nearly every test waits
)

// Patience is how long a test waits for what must happen soon.
const Patience = 30 * time.Second

// T is a test, a benchmark, or what rapid passes to a property.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Until waits until ok returns true. The goroutine of the test calls ok, again and again.
func Until(t T, what string, ok func() bool) {
	t.Helper()
	Within(t, Patience, what, ok)
}

// Within is Until where the time that it may take is part of what is tested, or longer than usual.
func Within(t T, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	begin := time.Now()
	for pause := 50 * time.Microsecond; !ok(); pause = min(2*pause, 5*time.Millisecond) {
		if time.Since(begin) > limit {
			t.Fatalf("waited %v in vain: %s", limit, what)
		}
		time.Sleep(pause)
	}
}

// Closed waits until c is closed, or something is sent on it.
func Closed(t T, what string, c <-chan struct{}) {
	t.Helper()
	timer := time.NewTimer(Patience)
	defer timer.Stop()
	select {
	case <-c:
	case <-timer.C:
		t.Fatalf("waited %v in vain: %s", Patience, what)
	}
}

// Returned calls fn in a goroutine of its own and waits until it returns. So fn may not end the
// test.
func Returned(t T, what string, fn func()) {
	t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); fn() }()
	Closed(t, what, done)
}
