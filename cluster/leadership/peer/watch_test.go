package peer

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// TestSilence makes the other node hang at various offsets from a tick. The link must be lost after
// the timeout, and not much later.
func TestSilence(t *testing.T) {
	const timeout, late = 5 * time.Second, 500 * time.Millisecond
	for last := time.Duration(0); last < 3*time.Second; last += 50 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			var heard, spoke atomic.Bool
			begin := time.Now()
			go func() {
				for time.Since(begin) < last {
					time.Sleep(min(time.Second, last-time.Since(begin)))
					heard.Store(true)
				}
			}()
			err := watch(t.Context(), timeout, nil, &heard, &spoke, func() {})
			silent := time.Since(begin) - last
			if !errors.Is(err, errSilent) || silent < timeout || silent > timeout+late {
				t.Errorf("last heard after %s, the link is lost %s later: %v; want %s to %s", last, silent, err, timeout, timeout+late)
			}
		})
	}
}

// TestHeartbeats checks that, whatever the traffic, frames are at most a fifth of the timeout
// apart, so that a briefly slow node is not mistaken for a hung one.
func TestHeartbeats(t *testing.T) {
	const timeout = 5 * time.Second
	for every := 100 * time.Millisecond; every < 2*timeout; every += 100 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			var heard, spoke atomic.Bool
			last, longest := time.Now(), time.Duration(0)
			speak := func() {
				longest = max(longest, time.Since(last))
				last = time.Now()
				spoke.Store(true)
			}
			failed := make(chan error)
			over := errors.New("over")
			pokes := make(chan struct{}, 1)
			go func() {
				talk := time.NewTicker(every)
				defer talk.Stop()
				end := time.After(10 * timeout)
				for {
					select {
					case <-talk.C:
						speak()
					case <-pokes:
						speak()
					case <-end:
						failed <- over
						return
					}
					heard.Store(true) // the other node is well
				}
			}()
			if err := watch(t.Context(), timeout, failed, &heard, &spoke, func() { tasks.Signal(pokes) }); !errors.Is(err, over) {
				t.Error(err)
			}
			if longest > timeout/5 {
				t.Errorf("with something to say every %s there were %s without a sign of life, want %s at most", every, longest, timeout/5)
			}
		})
	}
}
