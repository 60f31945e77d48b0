package queue

import "sync"

// Turns lets the queues of a node share goroutines while there are more runners than processors can serve. A goroutine for each would only wait, and to
// start it and grow its stack is a fifth of the work of a node whose queues get a few messages at a time. The zero value is ready for use.
//
// No queue waits for another one, however long that runs or blocks: whenever one is in line, a goroutine is about to begin that has none yet.
type Turns struct {
	mu          sync.Mutex
	first, last *Queue // in line, linked by Queue.nextTurn
	spare       bool   // a goroutine is about to begin
}

// add puts a queue in line that needs a runner.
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

// provide sees to it that there is a goroutine for the first in line. mu is held.
func (t *Turns) provide() {
	if t.first != nil && !t.spare {
		t.spare = true
		go t.serve()
	}
}

// serve is the runner of one queue after the other, until none is in line.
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
