package undo

import (
	"context"
	"sync"
	"time"
)

// One message to a fanout exchange can start a collection in thousands of queues. So a collection
// has no goroutine: it waits in a timer or in its vhost's line, and a few workers run its steps.

// maxWorkers is for one vhost. With so many, deleted queues can share a commit of the metadata.
const maxWorkers = 64

// lines holds the collections whose next step is due. No vhost waits behind another.
type lines struct {
	mu      sync.Mutex
	byVHost map[string]*line // those with workers
}

type line struct {
	due     []*collection
	workers int
}

// schedule has the next step run after a pause. If the node stops first, the next engine finds the
// messages in the log.
func (c *collection) schedule(pause time.Duration) {
	if pause > 0 {
		time.AfterFunc(pause, func() { c.schedule(0) })
	} else if c.lines.add(c) {
		c.opts.Tasks.Spawn(func() { c.work(c.name.VHost.Name) })
	}
}

// add reports whether the caller must start a worker.
func (ls *lines) add(c *collection) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.byVHost == nil {
		ls.byVHost = make(map[string]*line)
	}
	l := ls.byVHost[c.name.VHost.Name]
	if l == nil {
		l = new(line)
		ls.byVHost[c.name.VHost.Name] = l
	}
	l.due = append(l.due, c)
	if l.workers == maxWorkers {
		return false
	}
	l.workers++
	return true
}

// next returns nil if the worker must end.
func (ls *lines) next(vhost string) *collection {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byVHost[vhost]
	if len(l.due) == 0 {
		l.workers--
		if l.workers == 0 {
			delete(ls.byVHost, vhost)
		}
		return nil
	}
	c := l.due[0]
	l.due[0] = nil
	l.due = l.due[1:]
	return c
}

func (b *Bins) work(vhost string) {
	staying := b.opts.Tasks.Staying()
	for c := b.lines.next(vhost); c != nil && staying.Err() == nil; c = b.lines.next(vhost) {
		ctx, cancel := context.WithTimeout(staying, stepTime)
		pause, over := c.step(ctx)
		cancel()
		if over {
			b.collecting.Delete(c)
		} else {
			c.schedule(pause)
		}
	}
}
