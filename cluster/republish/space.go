package republish

import (
	"slices"
	"sync"
	"time"
)

// A source frees the space of its dead letters only when their target has them. So a target on a
// tight disk still gets some whenever it has not grown since the last ones: consumers, purges, limits
// and expiry then drain the source through it.

// roomPause is the least time between two such portions. It lets the reclaiming of space keep up.
const roomPause = 100 * time.Millisecond

// Tight implements queue.Disks.
func (s *Sender) Tight(id uint64) bool {
	nodes := s.opts.TightDisks()
	if len(nodes) == 0 {
		if s.lengths.Load() != nil {
			s.lengths.Store(nil)
		}
		return false
	}
	state := s.opts.State()
	q := state.QueueByID(id)
	if q == nil {
		return false
	}
	if g := state.ReplicaGroup(q.Group); g != nil {
		return slices.ContainsFunc(g.Members, func(node string) bool { return slices.Contains(nodes, node) })
	}
	return slices.Contains(nodes, q.Leader)
}

// WhenRoom implements queue.Disks.
func (s *Sender) WhenRoom(id uint64, again func()) {
	s.poll(roomPause, func() bool {
		room := !s.Tight(id) || s.keepsUp(id)
		if room {
			again()
		}
		return room
	})
}

// keepsUp reports whether a queue has no more ready messages than when keepsUp last held for it.
func (s *Sender) keepsUp(id uint64) bool {
	q := s.opts.State().QueueByID(id)
	if q == nil {
		return true
	}
	status, ok := statusOf(s.opts.Routes().VHost(q.VHost), q)
	s.lengths.CompareAndSwap(nil, new(sync.Map))
	lengths := s.lengths.Load()
	if !ok || lengths == nil {
		return false
	}
	if last, known := lengths.Load(id); known && status.Ready > last.(int) {
		return false
	}
	lengths.Store(id, status.Ready)
	return true
}
