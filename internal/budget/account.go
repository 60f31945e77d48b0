package budget

import (
	"slices"
	"sync/atomic"
)

// Client is the other end of an Account. A timer calls its methods, which must not wait for I/O.
type Client interface {
	// Owner names the tenant. After an eviction, its accounts go to the end of the line.
	Owner() string
	// Describe names the client for an operator.
	Describe() string
	// Excused reports whether the node, and not the client, is the reason that nothing arrives.
	Excused() bool
	// Evict ends the connection or request, which then closes the account.
	Evict()
}

// Account holds the reservations of one connection or request.
type Account struct {
	pool    *pool
	client  Client
	arrived atomic.Int64 // bytes since idle was last reset
	total   atomic.Int64 // sum of held; changed under pool.mu
	named   atomic.Bool  // owner is set

	// pool.mu guards the rest.
	owner   string
	held    [InFlight]int64
	aside   int64
	counted int64  // its part of pool.used: total without aside
	ticket  uint64 // its place in the line, which it keeps while it exceeds the allowance
	waits   int32  // its entries in the line
	idle    int8   // checks without progress
	turn    int8   // checks for which it has gone on while others waited, since it got its ticket
	overdue bool   // it has completed work after maxTurn, and still cannot give way
	evicted bool
	closed  bool
}

// Open returns an account for a client that has logged in.
func (b *Budget) Open(c Client) *Account { return &Account{pool: &b.users, client: c} }

// OpenStranger returns an account for a handshake.
func (b *Budget) OpenStranger(c Client) *Account { return &Account{pool: &b.strangers, client: c} }

// Total returns the reserved bytes.
func (a *Account) Total() int64 { return a.total.Load() }

// Arrived notes that the client has filled n more bytes of what it has reserved.
func (a *Account) Arrived(n int) { a.arrived.Add(int64(n)) }

// TryReserve reserves n bytes unless it would have to wait.
func (a *Account) TryReserve(u Use, n int64) bool {
	p := a.pool
	a.name(n)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.request(a, u, n)
}

// name asks for the owner when n more bytes take the account above the allowance for the first time.
func (a *Account) name(n int64) {
	p := a.pool
	if a.named.Load() || a.Total()+n <= p.allowance {
		return
	}
	owner := a.client.Owner()
	p.mu.Lock()
	defer p.mu.Unlock()
	if a.counted > p.allowance { // by concurrent reservations
		p.attribute(a.owner, -a.counted)
		p.attribute(owner, a.counted)
	}
	a.owner = owner
	a.named.Store(true)
}

// Reserve waits until it has reserved n bytes, or returns false when cancel is closed. The caller
// must bound what one account reserves in all.
func (a *Account) Reserve(u Use, n int64, cancel <-chan struct{}) bool {
	p := a.pool
	a.name(n)
	w := &waiter{account: a, use: u, bytes: n, granted: make(chan struct{})}
	p.mu.Lock()
	if p.request(a, u, n) {
		p.mu.Unlock()
		return true
	}
	p.enqueue(w)
	p.mu.Unlock()
	select {
	case <-w.granted:
		return true
	case <-cancel:
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.line, w)
	if i >= 0 {
		p.line = slices.Delete(p.line, i, i+1)
		a.waits--
		p.serve()
	}
	return i < 0
}

// Release gives back n reserved bytes.
func (a *Account) Release(u Use, n int64) {
	if n != 0 {
		a.change(func() {
			if a.add(u, -n); u == Transactions || n > a.pool.small {
				a.pool.endTurn(a, n)
			}
		})
	}
}

// Move keeps n reserved bytes for another use.
func (a *Account) Move(from, to Use, n int64) {
	a.change(func() {
		a.add(from, -n)
		a.add(to, n)
	})
}

// SetAside lets others use the room of the account's reservations until back is called. It is for
// waits that have no known end. The caller must bound the sum; see Budget.Aside.
func (a *Account) SetAside() (back func()) {
	var bytes int64
	shift := func(n int64) {
		a.aside += n
		a.pool.budget.aside.Add(n)
	}
	a.change(func() {
		bytes = a.counted
		shift(bytes)
	})
	return func() { a.change(func() { shift(-bytes) }) }
}

// Close releases all reservations. Later ones succeed and have no effect.
func (a *Account) Close() {
	a.change(func() {
		for u, n := range a.held {
			a.add(Use(u), -n)
		}
		a.closed = true
	})
}

// change calls f with the pool locked, and passes on the room that f has made.
func (a *Account) change(f func()) {
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	before, finisher := a.counted, p.finisher
	f()
	if p.recount(a); a.counted < before || a.waits > 0 || p.finisher != finisher {
		p.serve()
	}
}

// add changes a reservation. pool.mu is held, and pool.recount must follow.
func (a *Account) add(u Use, n int64) {
	if !a.closed {
		a.held[u] += n
		a.total.Add(n)
		a.pool.budget.Count(u, n)
	}
}
