package brokertest

import (
	"bytes"
	"sync"
	"testing"
)

// testLog writes to a test's log until it is closed. Process-wide loggers can outlive the test, and
// logging to a finished test panics.
type testLog struct {
	mu sync.Mutex
	t  testing.TB // nil once closed
}

func (l *testLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.t != nil {
		l.t.Logf("%s", bytes.TrimSpace(line))
	}
	return len(line), nil
}

func (l *testLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.t = nil
}
