package budget

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

// pool is a share of the budget, with the line of those who wait for it.
type pool struct {
	budget    *Budget
	use       Use   // names the share
	allowance int64 // an account with no more bytes never waits
	small     int64 // an account with no more bytes passes the line while there is room
	patience  time.Duration
	waiting   atomic.Int32 // len(line)

	mu      sync.Mutex
	used    int64
	holders map[*Account]struct{} // those above the allowance
	owners  map[string]int64      // the bytes of the holders
	line    []*waiter             // by ticket
	tickets uint64
	// finisher may exceed the share, and is never nil while the line is not empty. It keeps that
	// right until it is back at finisherHad bytes or endTurn finds room, so the excess of several
	// accounts cannot add up.
	finisher    *Account
	finisherHad int64
	watched     bool // a call of check is due
	still       int  // checks since the head of the line was last served
}

// waiter is a reservation that waits.
type waiter struct {
	account *Account
	use     Use
	bytes   int64
	granted chan struct{}
}

// request is grant for a reservation that is not in the line. mu is held, as for all methods here.
func (p *pool) request(a *Account, u Use, n int64) bool {
	if a.counted <= p.allowance && a.waits == 0 {
		p.newTicket(a)
	}
	return p.grant(a, u, n, len(p.line) == 0 || a.ticket <= p.line[0].account.ticket)
}

func (p *pool) newTicket(a *Account) {
	p.tickets++
	a.ticket, a.turn, a.overdue = p.tickets, 0, false
}

// endTurn follows the release of n bytes of a transaction or a large message, before the recount.
// An account whose work overlaps never falls to the allowance, and would stay first for good. So
// after minTurn it goes to the end of the line. A finisher does so only while all that is reserved
// fits the share, because the next one adds its excess to that.
func (p *pool) endTurn(a *Account, n int64) {
	switch _, share := p.bounds(); {
	case a.turn < minTurn || a.waits > 0:
	case a != p.finisher:
		p.newTicket(a)
	case p.used-n <= share:
		p.finisher = nil
		p.newTicket(a)
	default:
		a.overdue = a.turn == maxTurn
	}
}

// grant reserves n bytes if the rules allow it. first means that no older account waits.
func (p *pool) grant(a *Account, u Use, n int64, first bool) bool {
	large, share := p.bounds()
	own, all := a.counted+n, p.used+n
	if p.finisher != nil {
		all -= p.finisher.counted
	}
	switch {
	case a.closed, a == p.finisher, own <= p.allowance:
	case own <= p.small && all <= share:
	case first && all <= large, p.modest(a, n, share-all):
	case first && p.finisher == nil:
		p.finisher, p.finisherHad = a, max(a.counted, p.allowance)
	default:
		return false
	}
	a.add(u, n)
	p.recount(a)
	return true
}

// recount follows each change of an account.
func (p *pool) recount(a *Account) {
	before := a.counted
	a.counted = max(a.Total()-a.aside, 0)
	p.used += a.counted - before
	if a.counted > p.allowance {
		p.attribute(a.owner, a.counted)
	}
	if before > p.allowance {
		p.attribute(a.owner, -before)
	}
	switch was, is := before > p.allowance, a.counted > p.allowance; {
	case is && !was:
		if p.holders == nil {
			p.holders = make(map[*Account]struct{})
		}
		p.holders[a], a.idle = struct{}{}, 0
	case was && !is:
		delete(p.holders, a)
	}
	if f := p.finisher; f != nil {
		if large, _ := p.bounds(); f.counted <= p.finisherHad || p.used <= large {
			p.finisher = nil
		}
	}
}

func (p *pool) enqueue(w *waiter) {
	at := sort.Search(len(p.line), func(i int) bool { return p.line[i].account.ticket > w.account.ticket })
	if p.line = slices.Insert(p.line, at, w); len(p.line) == 1 {
		p.still = 0
	}
	w.account.waits++
	p.waiting.Store(int32(len(p.line)))
	p.watch()
}

// serve grants the waiting reservations that have become possible.
func (p *pool) serve() {
	rest := p.line[:0]
	for _, w := range p.line {
		a, first := w.account, len(rest) == 0
		if !p.grant(a, w.use, w.bytes, first) {
			rest = append(rest, w)
			continue
		}
		if a.waits, a.idle = a.waits-1, 0; first {
			p.still = 0
		}
		close(w.granted)
	}
	clear(p.line[len(rest):])
	p.line = rest
	p.waiting.Store(int32(len(rest)))
}
