package leadership

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
)

// registry has the queues that this node leads. It changes only while a state takes effect.
type registry struct {
	mu  sync.RWMutex
	led map[uint64]*ledQueue
	// leaving are queues that have moved to other nodes, whose engines have not ended yet.
	leaving map[uint64]*ledQueue
	epochs  uint64 // of engines so far
}

// ledQueue is a queue that this node leads.
type ledQueue struct {
	def    *meta.Queue
	engine Engine
	queue  *queue.Queue  // of engine
	since  uint64        // see source
	still  time.Time     // see source
	begun  chan struct{} // closed when the queue does not wait for clients any more that it had elsewhere

	// moving is held while the queue is being moved to another node; transfer is not nil then.
	moving   sync.Mutex
	transfer atomic.Pointer[transfer]
	// converted counts the messages that a conversion under way has copied.
	converted atomic.Int64

	// left is closed when the queue has moved away.
	left chan struct{}
	mu   sync.Mutex // guards departure
	// departure is not nil while the queue is held still to be moved.
	departure *queue.Handoff
}

// source is where a queue's messages come from. The zero source is that of a new queue.
type source struct {
	log       uint64               // id in the log, 0 for the queue's
	recovered *block.Recovered     // found in the log
	arrival   *queue.IncomingQueue // sent by the node that led the queue before
	still     time.Time            // since when it was held still there
	since     uint64               // index of the metadata at which this node became the leader, 0 if it was when it started
}

// Start makes the engine of a queue that the state has, if this node leads it and there is none.
func (l *Leaders) Start(q *meta.Queue) {
	if q.Leader != l.cluster.NodeID() {
		return
	}
	l.start(q, source{})
	if u := l.sessions.get(q.ID); u != nil && !u.Led() { // somebody has found the queue before
		l.sessions.turns.Lock()
		defer l.sessions.turns.Unlock()
		l.follow(u, func() {})
	}
}

// start makes the engine of q if there is none.
func (l *Leaders) start(q *meta.Queue, from source) {
	l.queues.mu.Lock()
	defer l.queues.mu.Unlock()
	if l.queues.led[q.ID] != nil {
		return
	}
	l.queues.epochs++
	e := l.opts.NewEngine(q, queue.Options{Log: l.opts.Store, LogID: from.log, Recovered: from.recovered, Incoming: from.arrival,
		Epoch: l.cluster.Run().Incarnation<<32 | l.queues.epochs})
	led := &ledQueue{def: q, engine: e, queue: e.Queue(), since: from.since, still: from.still, left: make(chan struct{}), begun: make(chan struct{})}
	l.queues.led[q.ID] = led
	if from.arrival == nil {
		close(led.begun)
	} else if !l.tasks.Spawn(func() { l.begin(led) }) {
		led.queue.Begin() // whoever waits for it keeps the node from going down
		close(led.begun)
	}
}

const (
	// attachTime is how long a queue that has moved here waits for its clients on nodes that can be reached. One that hangs counts as such for some seconds.
	attachTime = 10 * time.Second
	// steadyTime is for how long all nodes must have been there before the queue was held still, to be sure that each says what its clients have of it: what
	// a node had that is lost later is not given back.
	steadyTime = time.Second / 2
)

// begin has a queue go on that has moved here, when clients of all nodes have come back to it.
func (l *Leaders) begin(e *ledQueue) {
	defer close(e.begun)
	ctx, cancel := context.WithTimeout(l.tasks.Staying(), attachTime)
	defer cancel()
	if l.cluster.WaitAttached(ctx, e.since) && l.cluster.Steady(time.Since(e.still)+steadyTime) && (l.links == nil || !l.links.Legacy()) {
		e.queue.AllBack()
	}
	e.queue.Begin()
}

// Drop ends the engine of a queue that is gone, and its stored messages. It says whether this node led the queue, and does not wait.
func (l *Leaders) Drop(q *meta.Queue) (led bool) {
	id, r := q.ID, &l.queues
	if q.Group != 0 {
		led = l.replicas.Leader(q.Group) == l.cluster.NodeID()
		l.replicas.Drop(q)
	}
	r.mu.Lock()
	e, f := r.led[id], r.leaving[id]
	if q.Group != 0 {
		e = nil // which the group ends
	} else {
		delete(r.led, id)
	}
	delete(r.leaving, id)
	r.mu.Unlock()
	if e != nil {
		e.queue.Drop()
	}
	if f != nil {
		f.queue.Drop()
	}
	l.converted.Delete(id)
	u := l.sessions.forget(id)
	l.endings.add(func() {
		if u != nil {
			u.Drop()
		}
		if l.links != nil {
			l.links.Drop(id)
		}
	})
	return led || e != nil
}

// stopLeaving ends the engines of queues that have moved when this node had begun to go down.
func (l *Leaders) stopLeaving() {
	l.queues.mu.RLock()
	leaving := slices.Collect(maps.Values(l.queues.leaving))
	l.queues.mu.RUnlock()
	for _, e := range leaving {
		e.queue.Stop()
	}
}

// stopEngines ends all engines. The sequencers of exchanges go first, and then their stores: what they pass on
// or give up meanwhile still finds the queues where it belongs. As that takes its time if another node does not answer, they go together.
func (l *Leaders) stopEngines() {
	all := slices.DeleteFunc(l.queues.all(), func(e *ledQueue) bool { return e.def.Group != 0 }) // those have ended
	for rank := range 3 {
		if rank == 2 {
			for _, u := range l.sessions.list() {
				u.Close()
			}
		}
		var together sync.WaitGroup
		for _, e := range all {
			switch {
			case e.rank() != rank:
			case rank < 2:
				together.Go(e.queue.Stop)
			default:
				e.queue.Stop()
			}
		}
		together.Wait()
	}
}

func (e *ledQueue) rank() int {
	switch {
	case e.def.Sequences():
		return 0
	case e.def.Type == meta.TypeStore:
		return 1
	}
	return 2
}

// Engine returns the engine of a queue, nil if this node does not lead it.
func (l *Leaders) Engine(id uint64) Engine {
	if e := l.queues.get(id); e != nil {
		return e.engine
	}
	return nil
}

// Engines returns the engines of all queues that this node leads.
func (l *Leaders) Engines() []Engine {
	led := l.queues.all()
	all := make([]Engine, len(led))
	for i, e := range led {
		all[i] = e.engine
	}
	return all
}

// Moving returns the id of the node that a queue is being moved to, empty if it stays or this node does not lead it, and how many messages have
// been sent there, or copied by a conversion.
func (l *Leaders) Moving(id uint64) (to string, copied int64) {
	if e := l.queues.get(id); e != nil {
		if t := e.transfer.Load(); t != nil {
			return t.to, t.copied.Load()
		}
		return "", e.converted.Load()
	}
	return "", 0
}

// get returns a queue that this node leads, nil if it does not.
func (r *registry) get(id uint64) *ledQueue {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.led[id]
}

// all returns the queues that this node leads.
func (r *registry) all() []*ledQueue {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.AppendSeq(make([]*ledQueue, 0, len(r.led)), maps.Values(r.led))
}
