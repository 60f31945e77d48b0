package routing

import (
	"hash/maphash"
	"math/bits"
	"math/rand/v2"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/exchange"
)

const (
	// A cache has room for twice as many routes as its exchange has bindings, within these bounds.
	// So it takes less memory than the bindings do: up to 110 bytes for each route, 14 MB at most.
	minCachedRoutes = 256
	maxCachedRoutes = 1 << 17
	// cacheWays is the number of slots in a set.
	cacheWays = 4
	// A cache allocates its sets only after size/cacheWarmup lookups, so that it costs little for
	// an exchange whose bindings keep changing.
	cacheWarmup = 4
	// cacheKeyLen and cacheQueues bound what is worth remembering: the length of a routing key in
	// bytes and of its route.
	cacheKeyLen = 255
	cacheQueues = 16
	// One in cacheReplace misses in a full set, chosen at random, evicts an entry. With more keys
	// than slots, most misses therefore do not allocate.
	cacheReplace = 8
)

// cache is a set-associative cache from routing key to queues, for routes that depend only on the
// bindings of one direct or topic exchange. A binding change replaces the Exchange and its cache,
// so entries are never stale.
//
// It is safe for concurrent use. An entry is immutable once stored and contains its key, so a
// reader needs only the atomic load. Racing writers at worst lose an entry.
type cache struct {
	lookups atomic.Uint32 // counted until sets is allocated
	sets    atomic.Pointer[[]cacheSet]
}

// cacheSet holds the slots for one hash value. The tags are further hash bits that save comparing
// keys; correctness does not depend on them.
type cacheSet struct {
	tags   [cacheWays]atomic.Uint32
	routes [cacheWays]atomic.Pointer[cachedRoute]
}

// cachedRoute stores a short key and a single queue inline, because in a large cache each extra
// pointer costs a CPU cache miss.
type cachedRoute struct {
	queues []*Queue
	single [1]*Queue
	long   string // the key if it does not fit into short
	length uint8
	short  [47]byte
}

// newCache returns the cache of an exchange of this type, nil if its routes do not depend on the
// key alone.
func newCache(typ *exchange.Type) *cache {
	if typ.Name != exchange.Direct && typ.Name != exchange.Topic {
		return nil
	}
	return &cache{}
}

var cacheSeed = maphash.MakeSeed()

// cacheSize returns the number of routes in the cache of an exchange with so many bindings, a power
// of two.
func cacheSize(bindings int) int {
	return 1 << bits.Len(uint(min(max(2*bindings, minCachedRoutes), maxCachedRoutes)-1))
}

// find returns the set and tag for key. The set is nil during warm-up or if key is too long.
// bindings is the exchange's number of bindings.
func (c *cache) find(key []byte, bindings int) (set *cacheSet, tag uint32) {
	sets := c.sets.Load()
	if sets == nil {
		size := cacheSize(bindings)
		if c.lookups.Add(1) != uint32(size/cacheWarmup) {
			return nil, 0
		}
		made := make([]cacheSet, size/cacheWays)
		sets = &made
		c.sets.Store(sets)
	}
	if len(key) > cacheKeyLen {
		return nil, 0
	}
	hash := maphash.Bytes(cacheSeed, key)
	return &(*sets)[hash&uint64(len(*sets)-1)], uint32(hash >> 32)
}

// route returns the route of key, nil if it is not there.
func (s *cacheSet) route(key []byte, tag uint32) *cachedRoute {
	for i := range s.tags {
		if s.tags[i].Load() == tag {
			if r := s.routes[i].Load(); r != nil && r.has(key) {
				return r
			}
		}
	}
	return nil
}

func (r *cachedRoute) has(key []byte) bool {
	if int(r.length) != len(key) {
		return false
	}
	if len(key) > len(r.short) {
		return r.long == string(key)
	}
	return string(r.short[:r.length]) == string(key)
}

// remember puts the route of key into the set.
func (s *cacheSet) remember(key []byte, tag uint32, queues []*Queue) {
	if len(queues) > cacheQueues {
		return
	}
	at := 0
	for at < cacheWays && s.routes[at].Load() != nil {
		at++
	}
	if at == cacheWays {
		if at = int(rand.Uint32N(cacheWays * cacheReplace)); at >= cacheWays {
			return
		}
	}
	r := &cachedRoute{length: uint8(len(key))}
	if copy(r.short[:], key) < len(key) {
		r.long = string(key)
	}
	r.queues = append(r.single[:0], queues...)
	s.routes[at].Store(r)
	s.tags[at].Store(tag)
}
