package simulation

import (
	"maps"
	"sync"
	"time"
)

// copies counts how often each message enters each queue. A client cannot always tell the second copy
// that a link has sent from the return of an acknowledged message. It implements machine.Witness.
type copies struct {
	mu      sync.Mutex
	byQueue map[string]map[string]int
	// By queue: when messages have entered it, and when its engines have started.
	entries, starts map[string][]time.Time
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
	c.entries[name] = append(c.entries[name], time.Now())
}

func (c *copies) Started(vhost, queue string) {
	name := vhost + "/" + queue
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.starts == nil {
		c.entries, c.starts = map[string][]time.Time{}, map[string][]time.Time{}
	}
	c.starts[name] = append(c.starts[name], time.Now())
}

// takeovers returns when the engines of a queue have started, without the first.
func (w *world) takeovers(queue string) (list []time.Duration) {
	w.copies.mu.Lock()
	defer w.copies.mu.Unlock()
	for i, t := range w.copies.starts[queue] {
		if i > 0 {
			list = append(list, t.Sub(w.Start))
		}
	}
	return list
}

// noteCopies adds what the witness has seen to the history, once all clients have ended.
func (w *world) noteCopies() {
	for _, q := range w.Queues {
		q.Takeovers = w.takeovers(q.Name)
		w.copies.mu.Lock()
		q.Copies = maps.Clone(w.copies.byQueue[q.Name])
		w.copies.mu.Unlock()
	}
}
