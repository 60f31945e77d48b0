package leadership

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/cluster/meta"
)

// sessions are what clients of this node use queues by, whoever leads them.
type sessions struct {
	opts handle.Options
	// turns is held while sessions are told of leaders, so that each hears of them in their order. It is locked before everything else here.
	turns sync.Mutex

	mu  sync.RWMutex
	all map[uint64]*used
	// gone are the queues that the state which takes effect, and the one before, do not have any more: the latest state may not say so yet.
	gone [2]map[uint64]bool
}

// used is a queue that clients of this node may use.
type used struct {
	*handle.Queue
	def *meta.Queue // as it is by now; guarded by turns
}

func (s *sessions) get(id uint64) *used {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.all[id]
}

func (s *sessions) list() []*used {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.all))
}

// lossTime is how long clients wait for the leader of a classic queue when the link to it is lost. A link that was only cut is back by then.
const lossTime = time.Second

// Handle returns what stands for q on this node, as long as there is such a queue.
func (l *Leaders) Handle(q *meta.Queue) queue.Handle {
	s := &l.sessions
	if u := s.get(q.ID); u != nil {
		return u
	}
	s.turns.Lock()
	defer s.turns.Unlock()
	if u := s.get(q.ID); u != nil {
		return u
	}
	u := &used{handle.New(q.ID, &s.opts), q}
	if q.Sequences() {
		u.Forwards()
	}
	switch latest := l.cluster.Meta().State(); { // it does not have a queue that is about to take effect
	case latest.Deleted(q.ID):
		return handle.Unavailable{Number: q.ID, Err: queue.ErrGone}
	case latest.QueueByID(q.ID) != nil:
		u.def = latest.QueueByID(q.ID)
	}
	s.mu.Lock()
	gone := s.gone[0][q.ID] || s.gone[1][q.ID]
	if !gone {
		s.all[q.ID] = u
	}
	s.mu.Unlock()
	if gone {
		return handle.Unavailable{Number: q.ID, Err: queue.ErrGone}
	}
	if !l.follow(u, func() {}) {
		if grace := l.cluster.Grace(u.def.Leader); grace > 0 {
			lose([]*used{u}, grace)
		} else {
			u.Abandon(u.Lose(nil))
		}
	}
	return u
}

// follow has a session use the queue's leader, which is given what clients have of the queue; attached is called when it has that, or it is clear that it
// will not have it soon. It returns false, and does not call attached, if the leader cannot be reached. turns is held.
func (l *Leaders) follow(u *used, attached func()) bool {
	q := u.def
	u.Replicated(q.Group != 0)
	switch {
	case q.Group != 0:
		l.replicas.Use(q, u.Queue, attached)
		return true
	case q.Leader == l.cluster.NodeID():
		e := l.queues.get(q.ID)
		if e == nil { // it is about to start
			attached()
			return true
		}
		u.lead(e.queue, attached)
		return true
	case l.links != nil && l.links.Up(q.Leader):
		u.lead(l.links.Queue(q.Leader, q.ID), attached)
		return true
	}
	return false
}

// lead is handle.Queue.Lead. If the link to the leader is lost before that has everything, attached is called when nobody waits for it any more.
func (u *used) lead(h handle.Leader, attached func()) {
	u.Lead(h, func() {
		if u.Has(h) {
			attached()
		} else {
			time.AfterFunc(lossTime, attached)
		}
	})
}

// lose has sessions wait for leaders that cannot be reached, for lossTime and grace.
func lose(list []*used, grace time.Duration) {
	turns := make([]uint64, len(list))
	for i, u := range list {
		turns[i] = u.Lose(nil)
	}
	if len(list) > 0 {
		time.AfterFunc(lossTime+grace, func() {
			for i, u := range list {
				if turns[i] != 0 {
					u.Abandon(turns[i])
				}
			}
		})
	}
}

// linked takes note of a link to another node that is up, or lost. It does not wait.
func (l *Leaders) linked(node string, up bool) {
	s := &l.sessions
	s.turns.Lock()
	defer s.turns.Unlock()
	var lost []*used
	for _, u := range s.list() {
		if u.def.Group != 0 || u.def.Leader != node {
			continue
		}
		if !up || !u.Led() && !l.follow(u, func() {}) { // it may have found the link before
			lost = append(lost, u)
		}
	}
	lose(lost, l.cluster.Grace(node))
}

// forget takes out the session of a queue that is deleted, nil if there is none.
func (s *sessions) forget(id uint64) *used {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.all[id]
	delete(s.all, id)
	if s.gone[0] == nil {
		s.gone[0] = make(map[uint64]bool)
	}
	s.gone[0][id] = true
	return u
}

// review is called when a state has taken effect.
func (s *sessions) review() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone[0], s.gone[1] = nil, s.gone[0]
}

// sessionOf implements peer.ServiceOptions.Session.
func (l *Leaders) sessionOf(id uint64) queue.Handle {
	select {
	case <-l.recovered:
	default:
		return nil
	}
	q := l.cluster.State().QueueByID(id)
	if q == nil {
		return nil
	}
	h := l.Handle(q)
	if u, ok := h.(*used); ok && !u.Has(nil) {
		if e := l.queues.get(id); e != nil { // the session may wait for the former leader, which passes on here what it has of this node
			return e.queue
		}
	}
	return h
}

// numberOf returns the number that stands for a node in the logs of queues.
func numberOf(node string) (n uint64) {
	for i := 0; i < len(node); i++ { // FNV-1a
		n = (n ^ uint64(node[i])) * 1099511628211
	}
	return n >> 16
}
