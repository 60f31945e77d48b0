package diskroom

import (
	"slices"
	"sync/atomic"
	"time"
)

// A loan is room beyond a node's share. The borrower asks all nodes, itself included, one after the
// other in the order of their IDs. So two borrowers never wait for each other.
//
// A node accepts a loan if it fits into the room beside the others that it has accepted. The owner of
// the fullest disk knows that room first-hand, and so has the last word. Accepted loans shrink the
// node's own share. It grants them once its bytes in flight fit into what is left.

// loanGrace is how long a used loan lasts after its message has arrived. By then the slower members have
// written the message too, and each node has measured its disk again.
const loanGrace = time.Second

// lendable returns how much of a room may be lent. The rest keeps small messages flowing, however
// long a large one waits for its queue.
func lendable(room int64) int64 { return room - (room+7)/8 }

// Ask describes a loan to a lender.
type Ask struct {
	ID    uint64
	Bytes int64
}

// loan is a loan of this node. Room.mu guards the writes.
type loan struct {
	Ask
	asked   string      // the last node that is asked so far
	granted atomic.Bool // by all nodes; it stays set
}

// debt is a loan as its lender sees it.
type debt struct {
	Ask
	node              string
	accepted, granted bool
}

func (r *Room) borrow(bytes int64) *loan {
	l := &loan{Ask: Ask{Bytes: bytes}}
	r.change(func() {
		r.lastID++
		l.ID = r.lastID
		r.loans = append(r.loans, l)
	})
	return l
}

func (r *Room) repay(l *loan) {
	r.change(func() {
		r.loans = slices.DeleteFunc(r.loans, func(other *loan) bool { return other == l })
		r.untold = true
	})
}

// asksOf returns the loans that this node wants or has of a node. mu is held.
func (r *Room) asksOf(node string) (asks []Ask) {
	for _, l := range r.loans {
		if l.granted.Load() || node <= l.asked {
			asks = append(asks, l.Ask)
		}
	}
	return asks
}

// grantsFor returns the loans that this node has granted to a node. mu is held.
func (r *Room) grantsFor(node string) (ids []uint64) {
	for _, d := range r.debts {
		if d.node == node && d.granted {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// advanceLoans moves each loan on to the first node that has not granted it, and reports whether any
// has moved. mu is held.
func (r *Room) advanceLoans() (moved bool) {
	for _, l := range r.loans {
		if l.granted.Load() {
			continue
		}
		next := ""
		if !slices.Contains(r.grantsFor(r.self), l.ID) {
			next = r.self
		}
		for node, p := range r.peers {
			if p.up && p.Lends && !slices.Contains(p.Grants, l.ID) && (next == "" || node < next) {
				next = node
			}
		}
		if next != l.asked {
			l.asked = next
			l.granted.Store(next == "")
			moved, r.untold = true, true
		}
	}
	return moved
}

// lend answers what the nodes ask of this one, and sets the limits. mu is held.
func (r *Room) lend() {
	r.updateDebts()
	room, senders := r.least()
	lent := int64(0)
	for _, d := range r.debts {
		if d.granted {
			lent += d.Bytes
		}
	}
	for _, d := range r.debts {
		if d.granted {
			continue
		}
		d.accepted = room == 0 || lent+d.Bytes <= lendable(room)
		if d.accepted {
			lent += d.Bytes
		}
	}
	// The room may have shrunk by the very messages that the loans are for.
	left := room - min(lent, lendable(room))
	share := (left + senders - 1) / senders
	r.limits.Store(&limits{share, room}) // before the look at flying, so that new claims heed it
	if room > 0 && r.flying.Load() > share {
		return
	}
	for _, d := range r.debts {
		if d.accepted && !d.granted {
			d.granted, r.untold = true, true
		}
	}
}

// updateDebts makes the debts match the latest asks. mu is held.
func (r *Room) updateDebts() {
	asks := map[string][]Ask{r.self: r.asksOf(r.self)}
	for node, p := range r.peers {
		if p.up {
			asks[node] = p.Asks
		}
	}
	r.debts = slices.DeleteFunc(r.debts, func(d *debt) bool {
		gone := !slices.Contains(asks[d.node], d.Ask)
		r.untold = r.untold || (gone && d.granted)
		return gone
	})
	for node, list := range asks {
		for _, a := range list {
			if !slices.ContainsFunc(r.debts, func(d *debt) bool { return d.node == node && d.Ask == a }) {
				r.debts = append(r.debts, &debt{Ask: a, node: node})
			}
		}
	}
}
