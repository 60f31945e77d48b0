package leadership

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/invariant"
)

// handles holds the handles through which this node's clients use queues.
type handles struct {
	opts handle.Options
	// leaderOrder is held while handles are told of leader changes, to keep those in order. It is
	// locked before the other locks of this package.
	leaderOrder sync.Mutex

	mu  sync.RWMutex
	all map[uint64]*usedQueue
	// recent holds the queues that the current and the previous metadata change have moved, and nil
	// for those that they have deleted. The published state may not show those changes yet.
	recent [2]map[uint64]*meta.Queue
}

// usedQueue is a queue that has a handle on this node.
type usedQueue struct {
	*handle.Queue
	def *meta.Queue // current definition; guarded by handles.leaderOrder
}

func (s *handles) get(id uint64) *usedQueue {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.all[id]
}

func (s *handles) list() []*usedQueue {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.all))
}

// lossTime is how long clients wait for the leader of a classic queue after its link is lost. That
// is enough to reconnect if the node is still up.
const lossTime = time.Second

// Handle returns this node's handle for q, creating it if needed. It is valid until q is deleted.
// Recover must have begun: a handle numbers its publications by the run that Recover has set.
func (l *Leaders) Handle(q *meta.Queue) queue.Handle {
	s := &l.handles
	if u := s.get(q.ID); u != nil {
		return u
	}
	s.leaderOrder.Lock()
	defer s.leaderOrder.Unlock()
	if u := s.get(q.ID); u != nil {
		return u
	}
	if invariant.Checking && s.opts.Run == 0 {
		invariant.Broken("a handle is made before the node's run is known", errors.New(q.Name))
	}
	u := &usedQueue{handle.New(q.ID, &s.opts), q}
	u.SetVHost(q.VHost)
	if q.Role() == meta.RoleDeduplication {
		u.SetSequencer()
	} else if q.IsStream() {
		u.SetStream()
	}
	if !s.add(u, l.cluster.Meta()) {
		return handle.Unavailable{Number: q.ID, Err: queue.ErrGone}
	}
	if !l.follow(u, func() {}) {
		if grace := l.cluster.Grace(u.def.Leader); grace > 0 {
			l.lose([]*usedQueue{u}, grace)
		} else {
			l.await(u.def.Leader, map[*usedQueue]uint64{u: u.Lose(nil)})
		}
	}
	return u
}

// add registers u with the latest definition of its queue, unless that is deleted. leaderOrder is
// held.
func (s *handles) add(u *usedQueue, metadata *meta.Group) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Under mu, each change that has taken effect is in the published state or in recent.
	id, published := u.def.ID, metadata.State()
	q, known := s.recent[0][id]
	if !known {
		q, known = s.recent[1][id]
	}
	if !known && !published.Deleted(id) {
		q = cmp.Or(published.QueueByID(id), u.def) // its declaration may not be published yet
	}
	if q != nil {
		u.def, s.all[id] = q, u
	}
	return q != nil
}

// StreamHandle is like Handle, but gives access to the methods for streams. It returns nil if q is
// deleted.
func (l *Leaders) StreamHandle(q *meta.Queue) *handle.Queue {
	if u, ok := l.Handle(q).(*usedQueue); ok {
		return u.Queue
	}
	return nil
}

// follow points u at the queue's leader. attached is called once the clients are attached, or it is
// clear that they will not be soon. If the leader is unreachable, follow returns false and does not
// call attached. leaderOrder is held.
func (l *Leaders) follow(u *usedQueue, attached func()) bool {
	q := u.def
	u.SetReplicated(q.Group != 0)
	switch {
	case q.Group != 0:
		l.replicas.Use(q, u.Queue, attached)
	case q.Leader == l.cluster.NodeID():
		if e := l.queues.get(q.ID); e != nil {
			u.lead(e.queue, attached)
		} else {
			attached() // the engine is about to start
		}
	case l.links != nil && l.links.Up(q.Leader):
		u.lead(l.links.Queue(q.Leader, q.ID), attached)
	default:
		return false
	}
	return true
}

// lead calls handle.Queue.Lead. If the leader is lost during the transition, it delays attached by
// lossTime, while the handle waits for a reconnect.
func (u *usedQueue) lead(h handle.Leader, attached func()) {
	u.Lead(h, func() {
		if u.Attached(h) {
			attached()
		} else {
			time.AfterFunc(lossTime, attached)
		}
	})
}

// linked updates the handles of node's classic queues when its link is up or lost. It does not
// block.
func (l *Leaders) linked(node string, up bool) {
	s := &l.handles
	s.leaderOrder.Lock()
	defer s.leaderOrder.Unlock()
	var lost []*usedQueue
	for _, u := range s.list() {
		if u.def.Group != 0 || u.def.Leader != node {
			continue
		}
		// Handle may already have pointed u at the new link.
		if !up || !u.HasLeader() && !l.follow(u, func() {}) {
			lost = append(lost, u)
		}
	}
	l.lose(lost, l.cluster.Grace(node))
}

// forget removes and returns the handle of a deleted queue, or nil if it has none.
func (s *handles) forget(id uint64) *usedQueue {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.all[id]
	delete(s.all, id)
	s.note(id, nil)
	return u
}

// redefine gives the handle of q its new definition, and returns it, or nil if there is none yet.
// leaderOrder is held.
func (s *handles) redefine(q *meta.Queue) *usedQueue {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.note(q.ID, q)
	u := s.all[q.ID]
	if u != nil {
		u.def = q
	}
	return u
}

// note adds to recent. mu is held.
func (s *handles) note(id uint64, q *meta.Queue) {
	if s.recent[0] == nil {
		s.recent[0] = make(map[uint64]*meta.Queue)
	}
	s.recent[0][id] = q
}

// review ages recent after each metadata change.
func (s *handles) review() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[0], s.recent[1] = nil, s.recent[0]
}

// handleOf implements peer.ServiceOptions.Handle.
func (l *Leaders) handleOf(id uint64) queue.Handle {
	if !l.Recovered() {
		return nil
	}
	q := l.cluster.State().QueueByID(id)
	if q == nil {
		return nil
	}
	h := l.Handle(q)
	if u, ok := h.(*usedQueue); ok && !u.Attached(nil) {
		// Bypass the handle: it may be waiting for the previous leader to answer the very requests
		// that this leader is forwarding here.
		if e := l.queues.get(id); e != nil {
			return e.engine.Running()
		}
	}
	return h
}

// numberOf hashes a node id to the number that identifies the node in the logs of queues.
func numberOf(node string) (n uint64) {
	for i := 0; i < len(node); i++ { // FNV-1a
		n = (n ^ uint64(node[i])) * 1099511628211
	}
	return n >> 16
}
