package undo

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// ErrBusy means that some node is restoring the same name. The caller has restored nothing.
var ErrBusy = errors.New("another restore of this queue is running")

// ErrOvertaken means that a restore has lost its claim.
var ErrOvertaken = errors.New("another command has restored or erased the other messages")

// A claim is renewed every claimBeat. One that stays the same for claimTime is abandoned.
const claimBeat, claimTime = time.Second, 10 * time.Second

// claim is the right to restore a name. It is a stored offset of the name's oldest bin, changed only
// by compare-and-swap: 0 if free, else a random number that the holder keeps raising. No clocks are
// compared. The holder renews it before each batch, so one that was cut off repeats at most one.
type claim struct {
	bins      *Bins
	at        *meta.Queue
	abandoned bool // the last holder has not released it, and may not have recorded its last batch

	mu    tasks.Mutex
	value uint64 // 0 after release; guarded by mu
}

// swap may be repeated after an error. It returns the stored value.
func (c *claim) swap(ctx context.Context, from, to uint64) (uint64, error) {
	a, err := c.bins.store.Call(ctx, c.at, stream.Request{Op: stream.OpSwapOffset, Name: "claim",
		From: queue.Position{Kind: queue.AtOffset, Offset: from}, Offset: to})
	if err == nil && a.Offset == 0 && to != 0 {
		err = ErrOvertaken
	}
	return a.Offset, err
}

// claim takes the claim in a bin, and renews it until ctx ends. If another restore has it, claim
// waits only until that shows a sign of life.
func (b *Bins) claim(ctx context.Context, at *meta.Queue) (*claim, error) {
	c := &claim{bins: b, at: at, value: 1 + rand.Uint64N(1<<62)}
	first, err := c.swap(ctx, 0, c.value)
	for held, began := first, time.Now(); err == nil && held != c.value; {
		if held != first || !tasks.Sleep(ctx, claimBeat/4) {
			return nil, cmp.Or(ctx.Err(), ErrBusy)
		}
		if held, err = c.swap(ctx, 0, c.value); err == nil && held == first && time.Since(began) >= claimTime {
			held, err = c.swap(ctx, first, c.value)
			c.abandoned = held == c.value
		}
	}
	if err != nil {
		return nil, err
	}
	b.opts.Tasks.Spawn(func() {
		for tasks.Sleep(ctx, claimBeat) && b.opts.Tasks.Staying().Err() == nil {
			_ = c.renew(ctx) // the next batch meets a lasting error
		}
	})
	return c, nil
}

// renew proves that nobody else has had the claim meanwhile.
func (c *claim) renew(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.value == 0 {
		return ErrOvertaken
	}
	if held, err := c.swap(ctx, c.value, c.value+1); err != nil || held != c.value+1 {
		return cmp.Or(err, ErrOvertaken)
	}
	c.value++
	return nil
}

func (c *claim) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, _ = c.swap(c.bins.opts.Tasks.Staying(), c.value, 0) // else the next restore waits for claimTime
	c.value = 0
}
