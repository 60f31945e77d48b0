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

// registry holds the queues that this node leads.
type registry struct {
	mu  sync.RWMutex
	led map[uint64]*ledQueue
	// leaving are queues that have moved to other nodes, whose engines have not ended yet.
	leaving map[uint64]*ledQueue
	epochs  uint64 // number of classic engines started
}

// ledQueue is a queue that this node leads.
type ledQueue struct {
	def      *meta.Queue
	engine   Engine
	queue    *queue.Queue  // engine.Running(); nil for a stream
	since    uint64        // see source
	pausedAt time.Time     // see source
	begun    chan struct{} // closed once the engine stops waiting for clients to re-attach

	// moving is held during a move or conversion. transfer is non-nil during a move.
	moving   sync.Mutex
	transfer atomic.Pointer[transfer]
	// converted counts the messages copied by the conversion in progress.
	converted atomic.Int64

	// left is closed when the queue has moved away.
	left chan struct{}
	// handoff is non-nil while the queue is paused for a move.
	handoff atomic.Pointer[queue.Handoff]
}

// source describes the initial messages of an engine. The zero value is a new, empty queue.
type source struct {
	log       uint64               // log id, or 0 to use the queue id
	recovered *block.Recovered     // found in the log at startup
	arrival   *queue.IncomingQueue // copied from the previous leader
	pausedAt  time.Time            // when the previous leader paused the queue
	since     uint64               // metadata index of the move here, or 0
}

// StartReplicated starts the engine of q in the background, if this node leads its group. The declare of
// a queue starts it too, by asking for the counts. A publish from another node does not.
func (l *Leaders) StartReplicated(q *meta.Queue) {
	if q.Group != 0 && l.replicas.Leader(q.Group) == l.cluster.NodeID() {
		l.tasks.Spawn(func() { l.replicas.Led(q) }) // it waits until q has taken effect
	}
}

// Start creates the engine of q if this node leads it and it has none.
func (l *Leaders) Start(q *meta.Queue) {
	if q.Type == meta.TypeStore {
		l.StartReplicated(q)
	}
	if q.Leader != l.cluster.NodeID() {
		return
	}
	l.start(q, source{})
	if u := l.handles.get(q.ID); u != nil && !u.HasLeader() { // a client got the handle first
		l.handles.leaderOrder.Lock()
		defer l.handles.leaderOrder.Unlock()
		l.follow(u, func() {})
	}
}

// start creates the engine of q if it has none.
func (l *Leaders) start(q *meta.Queue, from source) {
	l.queues.mu.Lock()
	defer l.queues.mu.Unlock()
	if l.queues.led[q.ID] != nil {
		return
	}
	l.queues.epochs++
	e := l.opts.NewEngine(q, queue.Options{Log: l.opts.Store, LogID: from.log, Recovered: from.recovered, Incoming: from.arrival,
		Epoch: l.cluster.Run().Incarnation<<32 | l.queues.epochs})
	led := &ledQueue{def: q, engine: e, queue: e.Running().(*queue.Queue), since: from.since, pausedAt: from.pausedAt,
		left: make(chan struct{}), begun: make(chan struct{})}
	l.queues.led[q.ID] = led
	if from.arrival == nil {
		close(led.begun)
	} else if !l.tasks.Spawn(func() { l.begin(led) }) {
		led.queue.Begin() // requests waiting for it would block shutdown
		close(led.begun)
	}
}

const (
	// attachTime is how long a queue that has moved here waits for reachable nodes to re-attach
	// their clients. A hung node counts as reachable for several seconds.
	attachTime = 10 * time.Second
	// steadyTime is how long before the pause all nodes must have been connected, to be sure that
	// every delivery is accounted for. The old leader may not have requeued those of a node lost
	// later.
	steadyTime = time.Second / 2
)

// begin resumes a queue that has moved here, once all nodes have re-attached their clients.
func (l *Leaders) begin(e *ledQueue) {
	defer close(e.begun)
	ctx, cancel := context.WithTimeout(l.tasks.Staying(), attachTime)
	defer cancel()
	if l.cluster.WaitAttached(ctx, e.since) && l.cluster.Steady(time.Since(e.pausedAt)+steadyTime) && (l.links == nil || !l.links.Legacy()) {
		e.queue.AllBack()
	}
	e.queue.Begin()
}

// Drop ends the engine and handle of a deleted queue and deletes its messages. It reports whether
// this node led the queue, and does not block. If the queue is shelved, its engine stays for that.
func (l *Leaders) Drop(q *meta.Queue, shelved bool) (led bool) {
	id, r := q.ID, &l.queues
	if q.Group != 0 {
		led = l.replicas.Leader(q.Group) == l.cluster.NodeID()
		l.replicas.Drop(q, shelved)
	}
	r.mu.Lock()
	e, f := r.led[id], r.leaving[id]
	if q.Group != 0 {
		e = nil // the group ends the engine
	} else if !shelved {
		delete(r.led, id)
	}
	delete(r.leaving, id)
	r.mu.Unlock()
	if e != nil && shelved {
		e.queue.Shelve()
	} else if e != nil {
		e.queue.Drop()
	}
	if f != nil {
		f.queue.Drop()
	}
	l.converted.Delete(id)
	u := l.handles.forget(id)
	l.deferred.add(func() {
		if u != nil {
			u.Drop()
		}
		if l.links != nil {
			l.links.Drop(id)
		}
	})
	return led || e != nil
}

// stopLeaving stops the engines of queues that moved away during shutdown.
func (l *Leaders) stopLeaving() {
	l.queues.mu.RLock()
	leaving := slices.Collect(maps.Values(l.queues.leaving))
	l.queues.mu.RUnlock()
	for _, e := range leaving {
		e.queue.Stop()
	}
}

// stopEngines stops all classic engines. The internal queues of exchanges stop first, sequencers
// and then stores, so that the messages they still emit reach their target queues. They stop
// concurrently, because each may wait for an unresponsive node.
func (l *Leaders) stopEngines() {
	// The engines of quorum queues have already ended.
	all := slices.DeleteFunc(l.queues.all(), func(e *ledQueue) bool { return e.def.Group != 0 })
	for rank := range 3 {
		if rank == 2 {
			engines := make([]*queue.Queue, len(all))
			for i, e := range all {
				engines[i] = e.queue
			}
			queue.StopSending(engines...)
			for _, u := range l.handles.list() {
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
	case e.def.Role() == meta.RoleDeduplication:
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

// Moving returns the id of the node that this node is moving a queue to, or "", and the number of
// messages that the move or a conversion has copied.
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
