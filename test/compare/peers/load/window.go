package main

import (
	"sync"
	"time"
)

// window holds the unconfirmed messages of a publisher, which are numbered from 0.
type window struct {
	mu        sync.Mutex
	moved     sync.Cond
	stamps    []time.Duration // 0: confirmed
	low, next int
}

func newWindow() *window {
	w := &window{stamps: make([]time.Duration, job.window)}
	w.moved.L = &w.mu
	return w
}

// await waits until at most n messages are open, and returns how many are.
func (w *window) await(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.next-w.low > n {
		w.moved.Wait()
	}
	return w.next - w.low
}

func (w *window) open(n int, at time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for range n {
		w.stamps[w.next%len(w.stamps)] = at
		w.next++
	}
}

// confirm settles the messages first to last. The publisher learns of it by wake.
func (w *window) confirm(first, last int) {
	at, count := now(), int64(0)
	w.mu.Lock()
	defer w.mu.Unlock()
	for n := max(first, w.low); n <= min(last, w.next-1); n++ {
		if stamp := &w.stamps[n%len(w.stamps)]; *stamp != 0 {
			all.confirms.add(at-*stamp, 1)
			*stamp = 0
			count++
		}
	}
	for w.low < w.next && w.stamps[w.low%len(w.stamps)] == 0 {
		w.low++
	}
	all.confirmed.Add(count)
}

func (w *window) wake() { w.moved.Signal() }
