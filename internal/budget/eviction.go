package budget

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// checks is how often the accounts are looked at within pool.patience.
	checks = 10
	// A client has stopped if it fills less than 1/slowest of its reservations within pool.patience.
	// A trickle of bytes therefore keeps no memory for good.
	slowest = 128
	// steady is the number of bytes that always suffices, so that slow lines finish large messages.
	steady = 16 << 10
	// An account that goes on while others wait gives way after minTurn checks. If it holds too much
	// for that, it is evicted after maxTurn. See pool.endTurn.
	minTurn, maxTurn = checks / 5, 6 * checks
)

// watch arranges for a check while reservations wait. mu is held.
func (p *pool) watch() {
	if !p.watched && len(p.line) > 0 {
		p.watched = true
		time.AfterFunc(p.patience/checks, p.check)
	}
}

// check evicts the accounts that hold up the line.
func (p *pool) check() {
	p.mu.Lock()
	holders := slices.Collect(maps.Keys(p.holders))
	p.mu.Unlock()
	excused := make(map[*Account]bool, len(holders))
	for _, a := range holders {
		excused[a] = a.client.Excused()
	}
	stopped, owners := p.stopped(excused), make(map[string]bool)
	for _, a := range stopped {
		owners[a.client.Owner()] = true
	}
	p.demote(owners)
	for _, a := range stopped {
		p.budget.evicted.Add(1)
		a.client.Evict()
	}
}

// stopped notes the progress of the holders, and returns those to evict.
func (p *pool) stopped(excused map[*Account]bool) (list []*Account) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watched = false
	p.watch()
	p.still++
	stuck := len(p.line) > 0 && p.still >= checks
	smallWaits := slices.ContainsFunc(p.line, func(w *waiter) bool { return w.account.counted+w.bytes <= p.small })
	least := p.used // that the owner of a waiting account holds
	for _, w := range p.line {
		least = min(least, p.owners[w.account.owner])
	}
	for a, isExcused := range excused {
		if len(p.line) == 0 {
			a.turn, a.overdue = 0, false
		} else if a.waits == 0 {
			a.turn = min(a.turn+1, maxTurn)
		}
		if stuck && a.overdue && a == p.finisher && !a.evicted {
			a.evicted, list = true, append(list, a)
		}
		if isExcused || a.waits > 0 || a.counted <= p.allowance || a.arrived.Load() >= min(a.counted/slowest, steady) {
			a.arrived.Store(0)
			a.idle = 0
			continue
		}
		a.idle = min(a.idle+1, checks)
		inTheWay := a == p.finisher || (a.counted > p.small || smallWaits) && p.owners[a.owner] >= least
		if stuck && a.idle == checks && !a.evicted && inTheWay {
			a.evicted, list = true, append(list, a)
		}
	}
	return list
}

// demote moves the accounts of some users to the end of the line. Other users then wait for one
// eviction, however many of those clients have stopped.
func (p *pool) demote(owners map[string]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.line {
		if owners[w.account.owner] {
			p.newTicket(w.account)
		}
	}
	slices.SortStableFunc(p.line, func(a, b *waiter) int { return cmp.Compare(a.account.ticket, b.account.ticket) })
	p.serve()
}
