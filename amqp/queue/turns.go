package queue

import "sync"

// Turns lets the queues of a node share goroutines while there are more runners than the processors
// can serve. Starting a goroutine for each runner costs a fifth of the CPU time when many queues
// receive a few messages each. The zero value is ready for use.
//
// A slow runner never delays another queue: whenever a queue waits, a spare goroutine has been
// started.
type Turns struct {
	mu          sync.Mutex
	first, last *Queue // waiting queues, linked by Queue.nextTurn
	spare       bool   // a goroutine was started and has not taken a queue yet
}

// add appends a queue that needs a runner.
func (t *Turns) add(q *Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last == nil {
		t.first = q
	} else {
		t.last.nextTurn = q
	}
	t.last = q
	t.provide()
}

// provide starts a spare goroutine if a queue waits and there is none. mu must be held.
func (t *Turns) provide() {
	if t.first != nil && !t.spare {
		t.spare = true
		go t.serve()
	}
}

// serve runs waiting queues until none is left.
func (t *Turns) serve() {
	prepareRunner()
	t.mu.Lock()
	t.spare = false
	for t.first != nil {
		q := t.first
		if t.first, q.nextTurn = q.nextTurn, nil; t.first == nil {
			t.last = nil
		}
		t.provide()
		t.mu.Unlock()
		q.run()
		t.mu.Lock()
	}
	t.mu.Unlock()
}
