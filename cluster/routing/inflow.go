package routing

import (
	"maps"
	"sync"
	"sync/atomic"
)

// Source identifies an exchange or a publisher in the Inflow of queues.
type Source struct {
	name string // of an exchange
	gone atomic.Bool
}

// Retire removes s from every Inflow.
func (s *Source) Retire() { s.gone.Store(true) }

// Exchange returns the name of the exchange, and whether it still exists.
func (s *Source) Exchange() (name string, exists bool) { return s.name, !s.gone.Load() }

// Inflow records where the messages come from that this node's clients publish to a queue. It is
// safe for concurrent use. Its memory is proportional to the sources that are not retired.
type Inflow struct {
	mu         sync.Mutex
	exchanges  tally
	publishers tally // only of a quorum queue
}

// Count adds a run of n messages to the Inflow of q, if it has one.
func (q *Queue) Count(exchange, publisher *Source, n int) {
	f := q.Inflow
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.exchanges.add(exchange, n)
	if q.Def.Group != 0 {
		f.publishers.add(publisher, n)
	}
}

// Publishers returns the number of open publishers that have sent to a quorum queue.
func (f *Inflow) Publishers() (n uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.publishers.each(func(*Source, uint64) { n++ })
	return n
}

// ByExchange returns the number of messages by the name of the exchange they were published to.
func (f *Inflow) ByExchange() map[string]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	counts := map[string]uint64{}
	f.exchanges.each(func(s *Source, n uint64) { counts[s.name] = n })
	return counts
}

// tally counts messages by source. Most queues have one source, which needs no map.
type tally struct {
	first   *Source
	n       uint64 // of first
	others  map[*Source]uint64
	pruneAt int // size of others above which retired sources are deleted
}

func (t *tally) add(s *Source, n int) {
	if t.first == nil || t.first == s {
		t.first, t.n = s, t.n+uint64(n)
		return
	}
	if t.others == nil {
		t.others = map[*Source]uint64{}
	}
	t.others[s] += uint64(n)
	if len(t.others) > t.pruneAt {
		maps.DeleteFunc(t.others, func(s *Source, _ uint64) bool { return s.gone.Load() })
		t.pruneAt = 2 * len(t.others)
	}
}

// each visits the sources that are not retired.
func (t *tally) each(visit func(*Source, uint64)) {
	if t.first != nil && !t.first.gone.Load() {
		visit(t.first, t.n)
	}
	for s, n := range t.others {
		if !s.gone.Load() {
			visit(s, n)
		}
	}
}
