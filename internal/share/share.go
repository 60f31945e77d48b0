// Package share divides memory that cannot be taken back among tenants.
//
// A tenant may hold seven eighths of what the others leave of a [Pool]. One tenant alone can thus
// use most of it, and the next one still finds room, although nobody knows their number in advance.
package share

import (
	"sync"
	"sync/atomic"
)

// Pool is safe for concurrent use, and calls no other code. Its zero value has the size 0.
type Pool struct {
	size, used atomic.Int64

	mu   sync.Mutex
	held map[string]int64 // by tenant; no value is 0
}

// Resize sets the size in bytes. What tenants hold above a lower one stays theirs.
func (p *Pool) Resize(bytes int64) { p.size.Store(bytes) }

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
	used := p.Used() + n
	most := 7 * max(p.Size()-used, 0)
	return used <= most || p.Held(tenant)+n <= most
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
	if p.held == nil {
		p.held = make(map[string]int64)
	}
	if p.held[h.Tenant] += n; p.held[h.Tenant] == 0 {
		delete(p.held, h.Tenant)
	}
	p.used.Add(n)
	return n
}
