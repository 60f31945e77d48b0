package pcre

import (
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/dlclark/regexp2"
)

const (
	// patience bounds one attempt. The clock of regexp2 ticks every 100 ms, which adds to it.
	patience = 50 * time.Millisecond
	// A name that ran out of time is not tried again for retryAfter. At most maxSlow are
	// remembered.
	retryAfter = time.Minute
	maxSlow    = 1024
)

// backtracker matches with regexp2 under a time limit.
type backtracker struct {
	expr string // as the operator wrote it
	re   *regexp2.Regexp

	mu   sync.Mutex
	slow map[string]time.Time // when names ran out of time; guarded by mu
}

func newBacktracker(expr, translated string) (*backtracker, error) {
	re, err := regexp2.Compile(translated, regexp2.None)
	if err != nil {
		return nil, err
	}
	re.MatchTimeout = patience
	return &backtracker{expr: expr, re: re, slow: make(map[string]time.Time)}, nil
}

// run fails if two attempts time out. One timeout may only mean that the process was paused.
func (b *backtracker) run(name string) (bool, error) {
	if matches, err := b.re.MatchString(name); err == nil {
		return matches, nil
	}
	return b.re.MatchString(name)
}

func (b *backtracker) match(name string) bool {
	b.mu.Lock()
	at, slow := b.slow[name]
	b.mu.Unlock()
	if slow && time.Since(at) < retryAfter {
		return false
	}
	matches, err := b.run(name)
	if err == nil {
		return matches
	}
	slog.Warn("pattern takes too long for a name and does not match it", "pattern", b.expr, "name", name)
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.slow) >= maxSlow {
		clear(b.slow)
	}
	b.slow[strings.Clone(name)] = time.Now()
	return false
}
