package history

import "github.com/brokerd/brokerd/cluster/meta"

// Place is a queue or, if that is empty, a routing key at an exchange.
type Place struct{ Queue, Exchange, RoutingKey string }

// Reader limits one search to what a user may see. Hidden events count for no limit.
type Reader struct {
	State *meta.State
	User  string // an auth.Identity.Key
	// Administrator also shows the exclusive queues of others, and the predecessors of a queue.
	Administrator bool
	MayRead       func(Place) bool

	allowed map[Place]bool  // caches MayRead, which may ask another server
	owned   map[uint64]bool // the user's exclusive queues, as the first pass finds them
}

// Reads is MayRead with a cache.
func (r *Reader) Reads(p Place) bool {
	if p.Queue != "" {
		p = Place{Queue: p.Queue} // its consumers see the routing keys anyway
	}
	allowed, known := r.allowed[p]
	if !known {
		if r.allowed == nil || len(r.allowed) == maxHits {
			r.allowed = map[Place]bool{}
		}
		allowed = r.MayRead(p)
		r.allowed[p] = allowed
	}
	return allowed
}

func (r *Reader) sees(from *Source, m *Message) bool {
	if from.Queue != "" && !r.Administrator {
		q := r.State.Queue(from.VHost, from.Queue)
		if q != nil && q.ID != from.queueID {
			return false
		}
		// The records of older releases do not say that a queue is exclusive.
		if (from.exclusive || q != nil && q.Exclusive) && !r.owns(from) {
			return false
		}
	}
	return r.Reads(Place{from.Queue, string(m.Exchange), string(m.RoutingKey)})
}

func (r *Reader) owns(from *Source) bool {
	if r.owned == nil {
		r.owned = map[uint64]bool{}
	}
	if from.owner == r.User && len(r.owned) < maxHits {
		r.owned[from.queueID] = true
	}
	return r.owned[from.queueID]
}
