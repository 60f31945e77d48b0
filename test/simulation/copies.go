package simulation

import (
	"maps"
	"sync"
)

// copies counts how often each message enters each queue. A client cannot always tell the second copy
// that a link has sent from the return of an acknowledged message. It implements machine.Witness.
type copies struct {
	mu      sync.Mutex
	byQueue map[string]map[string]int
}

func (c *copies) Enqueued(vhost, queue string, body []byte) {
	name, id := vhost+"/"+queue, identify(body)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byQueue == nil {
		c.byQueue = map[string]map[string]int{}
	}
	if c.byQueue[name] == nil {
		c.byQueue[name] = map[string]int{}
	}
	c.byQueue[name][id]++
}

// noteCopies adds the counts to the history, once all clients have ended.
func (w *world) noteCopies() {
	w.copies.mu.Lock()
	defer w.copies.mu.Unlock()
	for _, q := range w.Queues {
		q.Copies = maps.Clone(w.copies.byQueue[q.Name])
	}
}
