package testwait

import (
	"fmt"
	"testing"
	"time"
)

// failure keeps what a failed wait says, where a test would end.
type failure string

func (*failure) Helper() {}

func (f *failure) Fatalf(format string, args ...any) {
	*f = failure(fmt.Sprintf(format, args...))
	panic(f)
}

func TestWithin(t *testing.T) {
	calls := 0
	Within(t, time.Hour, "the third call", func() bool { calls++; return calls == 3 })
	if calls != 3 {
		t.Errorf("%d calls, want 3", calls)
	}

	f := new(failure)
	defer func() {
		if recover() != f || *f != "waited 1ms in vain: doomsday" {
			t.Errorf("a condition that never holds: %q", *f)
		}
	}()
	Within(f, time.Millisecond, "doomsday", func() bool { return false })
	t.Error("it goes on")
}

func TestReturned(t *testing.T) {
	done := false
	Returned(t, "a function", func() { done = true })
	if !done {
		t.Error("the function has not returned")
	}
}
