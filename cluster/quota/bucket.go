package quota

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// These are in seconds at the full rate.
const (
	burst     = 0.2           // what an idle bucket saves up
	sliceTime = 0.01          // the size of a load, see Tenant.Slice
	catchUp   = 2 * sliceTime // how far a connection can fall behind the others, and make up for it
	maxExcess = 0.5           // the most that the cluster makes up for after exceeding a rate
)

// bucket is this node's part of one rate. A load passes whenever the bucket is not in debt, so it
// may be of any size. Waiting loads pass by start-time fair queueing.
type bucket struct {
	mu     sync.Mutex
	limit  float64 // per second in the cluster; above 0
	share  float64 // per second on this node; above 0
	tokens float64
	filled time.Time
	round  float64     // the virtual time: the greatest start of a load that has passed
	line   []*ticket   // ordered by start
	timer  *time.Timer // calls serve; nil until a load has waited
	lifted bool        // the quota is gone

	// Since the last call of divide.
	since time.Time
	paid  float64 // tokens spent; a debt counts as it is paid off, so a large load is no peak
	peak  int     // length of line

	weight float64 // peak, with a slow decay
	excess float64 // what the cluster has used beyond limit
}

// turn is a connection's position in the virtual time of a bucket.
type turn struct {
	in  *bucket
	end float64
}

// ticket is a load that waits in a bucket.
type ticket struct {
	in          *bucket
	start, cost float64
	passed      chan struct{}
}

func newBucket(limit float64) *bucket {
	now := time.Now()
	return &bucket{limit: limit, share: limit, tokens: limit * burst, filled: now, since: now}
}

// fill adds the tokens that are due. mu is held.
func (b *bucket) fill() {
	now := time.Now()
	next := min(b.tokens+b.share*now.Sub(b.filled).Seconds(), b.share*burst)
	b.paid += min(next, 0) - min(b.tokens, 0)
	b.tokens, b.filled = next, now
}

// take returns nil if a load passes at once, and otherwise its ticket.
func (b *bucket) take(t *turn, cost float64) *ticket {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fill()
	if t.in != b {
		// Advance the round, or a stream of new connections would starve the old ones.
		b.round += cost / float64(len(b.line)+1)
		*t = turn{b, b.round}
	}
	start := max(t.end, b.round-b.limit*catchUp)
	t.end = start + cost
	// A connection that waits for each confirm is rarely in line when its turn comes. It may
	// borrow instead, while it is behind the others.
	if b.lifted || b.tokens >= 0 && len(b.line) == 0 || t.end <= b.round && b.tokens > -2*b.limit*catchUp {
		b.pass(start, cost)
		return nil
	}
	k := &ticket{b, start, cost, make(chan struct{})}
	at, _ := slices.BinarySearchFunc(b.line, start, func(o *ticket, start float64) int { return cmp.Or(cmp.Compare(o.start, start), -1) })
	b.line = slices.Insert(b.line, at, k)
	b.peak = max(b.peak, len(b.line))
	b.serve()
	return k
}

func (b *bucket) pass(start, cost float64) {
	b.paid += min(cost, max(b.tokens, 0))
	b.tokens -= cost
	b.round = max(b.round, start)
}

// serve passes the loads that are due and sets the timer for the next. mu is held.
func (b *bucket) serve() {
	for b.fill(); len(b.line) > 0 && (b.tokens >= 0 || b.lifted); {
		k := b.line[0]
		b.line[0], b.line = nil, b.line[1:]
		b.pass(k.start, k.cost)
		close(k.passed)
	}
	if len(b.line) == 0 {
		return
	}
	wait := max(time.Duration(min(-b.tokens/b.share, 1)*float64(time.Second)), time.Millisecond)
	if b.timer != nil {
		b.timer.Reset(wait)
		return
	}
	b.timer = time.AfterFunc(wait, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.serve()
	})
}

// withdraw takes k out of its line, if it is still there.
func (k *ticket) withdraw() {
	k.in.mu.Lock()
	defer k.in.mu.Unlock()
	k.in.line = slices.DeleteFunc(k.in.line, func(o *ticket) bool { return o == k })
}

// setLimit changes the rate. A limit that is not above 0 ends the bucket, and lets all loads pass.
func (b *bucket) setLimit(limit float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lifted = limit <= 0; !b.lifted && limit != b.limit {
		// Scale the debt down too: a slice of a high rate would take hours at a low one.
		b.tokens *= min(limit/b.limit, 1)
		b.share, b.limit, b.excess = b.share*limit/b.limit, limit, 0
	}
	b.serve()
}

// demand is what a node reports of one quota.
type demand struct {
	used float64 // per second, or bytes stored
	// weight is about the number of connections that wait for a rate. 0 means that used is enough.
	// For stored bytes it is the part that is parked.
	weight float64
}

// divide sets the share from the demands of the other nodes, and returns this node's.
func (b *bucket) divide(others []demand) (own demand) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fill()
	elapsed := max(b.filled.Sub(b.since), time.Millisecond).Seconds()
	own.used = b.paid / elapsed
	if b.weight = max(float64(b.peak), 0.9*b.weight, 1); b.peak > 0 || b.tokens < 0 {
		own.weight = b.weight
	}
	b.since, b.paid, b.peak = b.filled, 0, len(b.line)
	b.excess = min(max(b.excess+(own.used+total(others).used-b.limit)*elapsed, 0), b.limit*maxExcess)
	b.share = fairShare(b.limit-b.excess, b.weight, others)
	b.serve()
	return own
}

func total(list []demand) (sum demand) {
	for _, d := range list {
		sum.used += d.used
		sum.weight += d.weight
	}
	return sum
}

// fairShare returns the max-min fair part of rate for a node that would take all it can get. It
// sorts others.
func fairShare(rate, weight float64, others []demand) float64 {
	weights := weight
	for _, d := range others {
		weights += max(d.weight, 1)
	}
	slices.SortFunc(others, func(x, y demand) int { return cmp.Compare(x.used, y.used) })
	for _, d := range others {
		if d.weight == 0 && d.used < rate/weights {
			rate, weights = rate-d.used, weights-1
		}
	}
	return rate * weight / weights
}
