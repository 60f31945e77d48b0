package slots

import (
	"container/list"
	"context"
	"sync"
)

// Rank says which reserves of a Pool an owner may use.
type Rank int

// The ranks.
const (
	Tenant   Rank = iota
	Operator      // an administrator
	Cluster       // the cluster's own work, and the local socket
)

// Owner is the holder of a share: a user, a vhost or an address.
type Owner struct {
	Name string
	Rank Rank
}

// Pool is safe for concurrent use, and calls no other code. Set the exported fields before its
// first use.
type Pool struct {
	Size    int // for all ranks
	Reserve int // beyond Size, for each rank above Tenant
	Most    int // if not 0, a further bound on what one owner holds

	mu       sync.Mutex
	used     int
	accounts map[Owner]*account // of the owners that hold or wait
	turns    list.List          // of the *account that wait, the next in turn first
}

type account struct {
	owner   Owner
	held    int
	waiting list.List     // of *Claim; the first does not fit
	turn    *list.Element // in Pool.turns; nil unless a claim waits
}

// Claim is a request for slots, and then the slots themselves.
type Claim struct {
	pool    *Pool
	n       int
	granted chan struct{}

	// Pool.mu guards these.
	account *account      // nil after Release
	place   *list.Element // in account.waiting; nil once it is granted
}

// Request asks for n slots, from 1 to Size, and does not wait. The caller must release the claim.
func (p *Pool) Request(o Owner, n int) *Claim {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.accounts[o]
	if a == nil {
		if p.accounts == nil {
			p.accounts = make(map[Owner]*account)
		}
		a = &account{owner: o}
		p.accounts[o] = a
	}
	c := &Claim{pool: p, n: n, granted: make(chan struct{}), account: a}
	if a.turn == nil && c.fits() {
		c.grant()
		return c
	}
	c.place = a.waiting.PushBack(c)
	if a.turn == nil {
		a.turn = p.turns.PushBack(a)
	}
	return c
}

// Take waits for n slots. It returns nil if ctx ends first.
func (p *Pool) Take(ctx context.Context, o Owner, n int) *Claim {
	c := p.Request(o, n)
	select {
	case <-c.granted:
	case <-ctx.Done():
	}
	return c.ifGranted()
}

// TryTake returns one slot, or nil if the owner would have to wait for it.
func (p *Pool) TryTake(o Owner) *Claim { return p.Request(o, 1).ifGranted() }

// Used returns the slots of all owners.
func (p *Pool) Used() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// Granted is closed once the slots are the caller's.
func (c *Claim) Granted() <-chan struct{} { return c.granted }

func (c *Claim) ifGranted() *Claim {
	select {
	case <-c.granted:
		return c
	default:
		c.Release()
		return nil
	}
}

// Release gives the slots back, or withdraws the request. It is a no-op if c is nil or released.
func (c *Claim) Release() {
	if c == nil {
		return
	}
	p := c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	a := c.account
	if a == nil {
		return
	}
	if c.place != nil {
		c.leaveLine()
	} else {
		a.held -= c.n
		p.used -= c.n
	}
	c.account = nil
	if a.held == 0 && a.turn == nil {
		delete(p.accounts, a.owner)
	}
	for next := p.next(); next != nil; next = p.next() {
		p.turns.MoveToBack(next.account.turn)
		next.leaveLine()
		next.grant()
	}
}

// next returns the first claim in turn that fits, or nil. mu is held, as for the methods below.
func (p *Pool) next() *Claim {
	if p.free(Cluster) == 0 {
		return nil // spares the search of a long line
	}
	for e := p.turns.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*account).waiting.Front().Value.(*Claim); c.fits() {
			return c
		}
	}
	return nil
}

func (p *Pool) free(r Rank) int { return p.Size + int(r)*p.Reserve - p.used }

// fits is the rule of the package.
func (c *Claim) fits() bool {
	p, then := c.pool, c.account.held+c.n
	return then <= p.free(c.account.owner.Rank) && (p.Most == 0 || then <= p.Most)
}

func (c *Claim) grant() {
	c.account.held += c.n
	c.pool.used += c.n
	close(c.granted)
}

func (c *Claim) leaveLine() {
	a := c.account
	a.waiting.Remove(c.place)
	c.place = nil
	if a.waiting.Len() == 0 {
		c.pool.turns.Remove(a.turn)
		a.turn = nil
	}
}

// SizeFor returns the least Size of which one owner alone gets n single slots.
func SizeFor(n int) int { return 2*n - 1 }
