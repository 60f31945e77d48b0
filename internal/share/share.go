// Package share divides memory that cannot be taken back among tenants.
//
// A tenant may hold seven eighths of what the others leave of a [Pool]. One tenant alone can thus
// use most of it, and the next one still finds room, although nobody knows their number in advance.
// While the node has memory to spare, it may lend that to a pool, and no share applies.
package share

import (
	"sync"
	"sync/atomic"
)

// Pool is safe for concurrent use, and calls no other code. Its zero value has the size 0.
type Pool struct {
	// Waiting is where callers count those that wait for their share.
	Waiting atomic.Int64

	size, used atomic.Int64
	loan       atomic.Int64 // bytes beyond size; see Lend
	lender     atomic.Pointer[Lender]

	mu    sync.Mutex
	held  map[string]int64 // by tenant; no value is 0
	parts map[part]int     // references; see Holding.Refer
}

// Named is a Pool with words for an operator.
type Named struct {
	*Pool
	Holds string // a plural, such as "deduplication keys"
}

// Resize sets the size in bytes. What tenants hold above a lower one stays theirs.
func (p *Pool) Resize(bytes int64) { p.size.Store(bytes) }

// Lend lets any tenant take the free bytes, which were measured just now, whatever its share. If
// there are none, the pool keeps as much of the loan as is in use, so that its last eighth remains for
// the tenants that hold little.
func (p *Pool) Lend(free int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	loan := p.Used() - (p.Size() - p.Size()/8)
	if free > 0 {
		loan += free
	} else {
		loan = min(loan, p.loan.Load())
	}
	p.loan.Store(max(loan, 0))
}

// Lender is asked before a tenant is refused. It may call Pool.Lend, and reports the last result of fits.
type Lender func(fits func() bool) bool

// SetLender sets the pool's lender, or removes it if l is nil.
func (p *Pool) SetLender(l *Lender) { p.lender.Store(l) }

// Size returns the value of Resize.
func (p *Pool) Size() int64 { return p.size.Load() }

// Used returns the bytes of all tenants.
func (p *Pool) Used() int64 { return p.used.Load() }

// Held returns the bytes of one tenant.
func (p *Pool) Held(tenant string) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held[tenant]
}

// Fits reports whether the tenant may take n more bytes. It reserves nothing, and takes no lock
// while an eighth of the pool is free.
func (p *Pool) Fits(tenant string, n int64) bool {
	if p.fits(tenant, n) {
		return true
	}
	ask := p.lender.Load()
	return ask != nil && (*ask)(func() bool { return p.fits(tenant, n) })
}

func (p *Pool) fits(tenant string, n int64) bool {
	size := p.Size()
	left := max(size+p.loan.Load()-p.Used()-n, 0)
	return left > size/8 || p.Held(tenant)+n <= 7*left
}

// Holding is what one object of a tenant holds. Without a Pool it has no bound. Calls of Set must
// not overlap.
type Holding struct {
	Pool   *Pool
	Tenant string
	bytes  int64
}

// Fits is Pool.Fits.
func (h *Holding) Fits(n int64) bool { return h.Pool == nil || h.Pool.Fits(h.Tenant, n) }

// Set changes the bytes that the object holds, whether or not they fit, and returns the difference.
func (h *Holding) Set(bytes int64) int64 {
	n, p := bytes-h.bytes, h.Pool
	if n == 0 || p == nil {
		return 0
	}
	h.bytes = bytes
	p.mu.Lock()
	defer p.mu.Unlock()
	h.add(n)
	return n
}

// Impose is Set for bytes that cannot always be refused. What exceeds the tenant's share is lent to
// the pool, so that only this tenant is refused for it. lent counts those bytes between the calls;
// they are the first that the tenant gives back.
func (h *Holding) Impose(bytes int64, lent *int64) {
	n, p := bytes-h.bytes, h.Pool
	if n == 0 || p == nil {
		return
	}
	h.bytes = bytes
	p.mu.Lock()
	defer p.mu.Unlock()
	left := p.Size() + p.loan.Load() - p.Used()
	room := max(left-p.Size()/8, (7*left-p.held[h.Tenant])/8, 0) // see Fits
	more := max(n-room, 0)
	if n < 0 {
		more = -min(-n, *lent)
	}
	*lent += more
	p.loan.Store(max(p.loan.Load()+more, 0))
	h.add(n)
}

// part is a run of bytes, known by its address.
type part struct {
	tenant string
	at     *byte
	length int
}

// Refer adds 1 or -1 to the references to b, which is not empty. The tenant holds b once, however
// many of its objects refer to it. h must have a Pool.
func (h *Holding) Refer(b []byte, n int) {
	p, key := h.Pool, part{h.Tenant, &b[0], len(b)}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.parts == nil {
		p.parts = make(map[part]int)
	}
	had := p.parts[key]
	if had+n == 0 {
		delete(p.parts, key)
	} else {
		p.parts[key] = had + n
	}
	if had == 0 || had+n == 0 {
		h.add(int64(n * len(b)))
	}
}

// add charges n bytes to the tenant. Pool.mu is held.
func (h *Holding) add(n int64) {
	p := h.Pool
	if p.held == nil {
		p.held = make(map[string]int64)
	}
	if p.held[h.Tenant] += n; p.held[h.Tenant] == 0 {
		delete(p.held, h.Tenant)
	}
	p.used.Add(n)
}

// Large returns the tenants that could not double what they hold without a loan, in no order.
func (p *Pool) Large() (tenants []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for tenant, n := range p.held {
		if 2*n > 7*(p.Size()-p.Used()-n) {
			tenants = append(tenants, tenant)
		}
	}
	return tenants
}
