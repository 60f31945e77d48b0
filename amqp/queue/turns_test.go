package queue

import (
	"sync"
	"testing"
	"testing/synctest"
)

// inCrowd returns n queues that share Turns, and has it look as if the processors were busy with
// other runners.
func inCrowd(t *testing.T, n int) (list []*Queue) {
	runners.Add(crowd)
	t.Cleanup(func() { runners.Add(-crowd) })
	turns := new(Turns)
	for i := range n {
		q := New(Options{ID: uint64(i + 1), Log: newScriptLog(), Turns: turns})
		t.Cleanup(q.Stop)
		list = append(list, q)
	}
	return list
}

func TestTurnsPassBlockedRunners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queues := inCrowd(t, 50)
		began, release := make(chan struct{}, len(queues)), make(chan struct{})
		defer close(release)
		for _, q := range queues {
			q.post(&item{fn: func() { began <- struct{}{}; <-release }})
		}
		synctest.Wait()
		if len(began) != len(queues) {
			t.Errorf("%d of %d queues have a runner while all of those block", len(began), len(queues))
		}
	})
}

func TestTurnsRunEachQueueAlone(t *testing.T) {
	const senders, each = 4, 200
	queues := inCrowd(t, 50)
	got := make([][senders]int, len(queues)) // only the queue's runner touches its part
	var wg sync.WaitGroup
	for s := range senders {
		wg.Go(func() {
			for n := range each {
				for i, q := range queues {
					q.post(&item{fn: func() {
						if got[i][s] == n { // in order
							got[i][s]++
						}
					}})
				}
			}
		})
	}
	wg.Wait()
	for i, q := range queues {
		q.call(func() {})
		if want := [senders]int{each, each, each, each}; got[i] != want {
			t.Errorf("queue %d has handled %v items of the senders in order, want %v", i, got[i], want)
		}
	}
}
