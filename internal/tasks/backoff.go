package tasks

import (
	"cmp"
	"context"
	"time"
)

// The default bounds of a Backoff.
const (
	FirstPause = 50 * time.Millisecond
	LastPause  = 5 * time.Second
)

// Backoff iterates over the pauses between attempts, which double from First to Last. A bound that
// is 0 has its default. It is not safe for concurrent use.
type Backoff struct {
	First, Last time.Duration
	pause       time.Duration
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	b.pause = cmp.Or(min(2*b.pause, cmp.Or(b.Last, LastPause)), b.First, FirstPause)
	return b.pause
}

// Wait sleeps for the next pause. It returns false if ctx ends first.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset begins again with First, after progress.
func (b *Backoff) Reset() { b.pause = 0 }
