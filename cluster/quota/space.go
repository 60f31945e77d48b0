package quota

import (
	"sync"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// reserve is the part of the limit that workers may use above it.
	reserve = 0.1
	// spaceSlices is the least number of loads that fill the limit, see Tenant.Slice.
	spaceSlices = 100
	// leastOverdraft is how many bytes even a small limit may be overdrawn by.
	leastOverdraft = 64 << 10
)

// space enforces the limit on a vhost's stored bytes on this node.
type space struct {
	mu     sync.Mutex
	limit  float64
	stored float64 // in the cluster, as last measured
	parked float64 // a part of stored
	// ceiling is the limit for workers. It is fixed when the vhost becomes full, so the reserve also
	// exists after a large message, or with a limit below what was stored already.
	ceiling float64
	sources int     // other nodes whose bytes stored includes
	nodes   float64 // that share the free space; 0 before the first measurement
	// admitted holds the bytes since the last measurement, and those of the period before, which
	// the reports of other nodes may still lack.
	admitted [2]float64
	// overdrawn is what Tenant.Overdraw has added since the space was last not full.
	overdrawn float64
	changed   tasks.Broadcast // closed when waiting loads should try again; nil if none waits
}

// take admits a load, or returns a channel to wait on. full distinguishes a reached limit from the
// wait for the next measurement.
func (s *space) take(bytes float64, worker, link bool) (wait <-chan struct{}, full bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	free := s.limit - s.stored
	if worker {
		free = s.ceiling - s.stored
	}
	if link {
		free += s.parked
	}
	if (s.admitted[0]+s.admitted[1])*s.nodes < free {
		s.admitted[0] += bytes
		return nil, false
	}
	return s.changed.Next(), free <= 0 && s.nodes > 0
}

// measured starts the next period. The bytes of a new source do not use up the reserve.
func (s *space) measured(limit, stored, parked float64, nodes, sources int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit != s.limit || min(stored, s.stored) < limit || sources > s.sources {
		s.ceiling = max(limit, stored) + limit*reserve
	}
	if limit != s.limit || stored != s.stored || parked != s.parked || s.admitted[1] > 0 || s.nodes == 0 {
		s.changed.Wake()
	}
	s.limit, s.stored, s.parked, s.nodes, s.sources = limit, stored, parked, float64(nodes), sources
	s.admitted = [2]float64{0, s.admitted[0]}
	if stored < limit {
		s.overdrawn = 0
	}
}

func (s *space) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Wake()
}

// Overdraw notes bytes that could not wait for the quotas any longer. It returns the reason of a quota
// that is now overdrawn on this node by more than its reserve, or "".
func (t Tenant) Overdraw(bytes uint64) (reason string) {
	for i := range stages {
		if q := t.stage(i); q != nil && q.space != nil {
			s := q.space
			s.mu.Lock()
			if s.overdrawn += float64(bytes); s.overdrawn > max(s.limit*reserve/max(s.nodes, 1), leastOverdraft) {
				reason = q.reason
			}
			s.mu.Unlock()
		}
	}
	return reason
}
