package testcluster

import (
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testlog"
)

// shown is how many bytes of the log a failed test prints.
const shown = 64 << 10

// log collects the lines of all nodes. With BROKERD_TEST_LOG set, it also prints them at once.
type log struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *log) add(node string, line []byte) {
	text := node + " " + string(line)
	if os.Getenv("BROKERD_TEST_LOG") != "" {
		_, _ = os.Stderr.WriteString(text)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text.WriteString(text)
}

func (l *log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *log) of(node string) string {
	var own strings.Builder
	for line := range strings.Lines(l.String()) {
		if rest, ok := strings.CutPrefix(line, node+" "); ok {
			own.WriteString(rest)
		}
	}
	return own.String()
}

func (l *log) tail() string {
	text := l.String()
	if len(text) > shown {
		_, text, _ = strings.Cut(text[len(text)-shown:], "\n")
	}
	return text
}

const bugMark = "internal error"

func (l *log) check(t testing.TB) {
	if text := l.String(); strings.Contains(text, bugMark) {
		testlog.Check(t, text)
	}
}
