// Package testlog collects the log of a test's nodes and prints it if the test fails. A log that
// reports a bug fails the test.
package testlog

import (
	"bytes"
	"log/slog"
	"os"
	"sync"
	"testing"
)

// shown is how many bytes of a log a failed test shows at most, the latest ones.
const shown = 64 << 10

// New returns a logger for nodes of the test. What it was given is shown if the test fails, or at
// once if BROKERD_TEST_LOG is set. The nodes may go on logging when the test is over.
func New(t testing.TB) *slog.Logger {
	if os.Getenv("BROKERD_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	j := new(journal)
	t.Cleanup(func() {
		if Check(t, j.firstBug()); t.Failed() {
			t.Logf("log of the nodes:\n%s", j.latest())
		}
	})
	return slog.New(slog.NewTextHandler(j, nil))
}

// journal keeps at least the latest shown bytes that were written to it, whole lines.
type journal struct {
	mu          sync.Mutex
	before, now []byte
	bug         string // the first line that reports one
}

func (j *journal) Write(line []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.now) >= shown {
		j.before, j.now = j.now, nil
	}
	j.now = append(j.now, line...)
	if j.bug == "" && bytes.Contains(line, []byte("internal error")) {
		j.bug = Bug(string(line))
	}
	return len(line), nil
}

func (j *journal) firstBug() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.bug
}

// latest returns the last lines.
func (j *journal) latest() []byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	all := append(bytes.Clone(j.before), j.now...)
	if len(all) <= shown {
		return all
	}
	_, rest, _ := bytes.Cut(all[len(all)-shown:], []byte("\n"))
	return rest
}
