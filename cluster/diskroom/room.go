package diskroom

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// racers is how many publishers may find room at the same moment without a claim.
const racers = 16

// Report is what one node tells another. Each replaces the last.
type Report struct {
	Room   int64    // see Room.SetOwn
	Lends  bool     // the sender answers Asks; earlier releases do not
	Asks   []Ask    // the loans that the sender wants or has of the receiver
	Grants []uint64 // the IDs of the receiver's loans that the sender has granted
}

// Room is a node's view of the room on all disks, and its count of the bytes in flight.
type Room struct {
	self   string
	tell   func() bool
	limits atomic.Pointer[limits]        // written under mu
	flying atomic.Int64                  // what the senders count, and the claims on the share
	moved  atomic.Pointer[chan struct{}] // closed when there may be more room; nil unless something waits

	mu     sync.Mutex
	own    int64 // see SetOwn
	peers  map[string]*peer
	loans  []*loan // of this node
	lastID uint64
	debts  []*debt     // what nodes have asked of this one, oldest first
	timer  *time.Timer // calls review; nil unless it is due
	untold bool        // the other nodes may lack the latest reports
}

type limits struct{ share, room int64 }

type peer struct {
	Report
	up bool
}

// New returns a Room without a limit. tell must send each reachable node its [Room.ReportFor], in the
// order in which they were made, and report whether it could. It must not block.
func New(self string, tell func() bool) *Room {
	// A grant for an earlier run must not match a new loan.
	r := &Room{self: self, tell: tell, peers: map[string]*peer{}, lastID: rand.Uint64() >> 1}
	r.limits.Store(new(limits))
	return r
}

// SetOwn sets how many more bytes of published messages this node's disk takes. A full one has 1,
// because 0 stands for no bound.
func (r *Room) SetOwn(bytes int64) {
	r.change(func() { r.own, r.untold = bytes, true })
}

// Linked notes that a node has become reachable, or is lost. A lost one's room and loans do not count.
func (r *Room) Linked(node string, up bool) {
	r.change(func() {
		if up {
			r.peer(node).up = true
		} else {
			delete(r.peers, node)
		}
	})
}

// Heard takes the report of another node.
func (r *Room) Heard(node string, report Report) {
	r.change(func() { r.peer(node).Report = report })
}

func (r *Room) peer(node string) *peer {
	if r.peers[node] == nil {
		r.peers[node] = new(peer)
	}
	return r.peers[node]
}

// ReportFor returns what another node must know now.
func (r *Room) ReportFor(node string) Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Report{Room: r.own, Lends: true, Asks: r.asksOf(node), Grants: r.grantsFor(node)}
}

// change calls edit with mu held, and draws the consequences.
func (r *Room) change(edit func()) {
	r.mu.Lock()
	edit()
	r.lend()
	for r.advanceLoans() {
		r.lend()
	}
	untold := r.untold
	r.untold = false
	if slices.ContainsFunc(r.debts, func(d *debt) bool { return d.accepted && !d.granted }) {
		r.reviewSoon()
	}
	r.mu.Unlock()
	r.wake()
	if untold && !r.tell() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.untold = true
		r.reviewSoon()
	}
}

// reviewPause is the time between looks at the bytes in flight, and between attempts to tell.
const reviewPause = 50 * time.Millisecond

// reviewSoon has change run again. mu is held.
func (r *Room) reviewSoon() {
	if r.timer == nil {
		r.timer = time.AfterFunc(reviewPause, func() { r.change(func() { r.timer = nil }) })
	}
}

// least returns the room of the fullest disk, and the number of nodes that share it. mu is held.
func (r *Room) least() (room, senders int64) {
	room, senders = r.own, 1
	for _, p := range r.peers {
		if p.up {
			senders++
		}
		if p.Room > 0 && (room == 0 || p.Room < room) {
			room = p.Room
		}
	}
	return room, senders
}

// Limits returns how many bytes this node may have in flight without a loan, and the room of the
// fullest disk. Both are 0 for any number. It takes no lock.
func (r *Room) Limits() (share, room int64) {
	l := r.limits.Load()
	return l.share, l.room
}

// Ample reports whether n bytes may go to their queues without a claim.
func (r *Room) Ample(n int) bool {
	share, _ := r.Limits()
	return share == 0 || r.flying.Load()+racers*int64(n) <= share/2
}

// Hopeless reports whether d has to wait until the fullest disk has more room.
func (r *Room) Hopeless(d Demand) bool {
	_, room := r.Limits()
	return d.Replicated && room > 0 && d.Bytes > lendable(room)
}

// Flying returns the bytes that count against the share.
func (r *Room) Flying() int64 { return r.flying.Load() }

// Count adds n bytes, which may be negative, to those in flight.
func (r *Room) Count(n int64) {
	if n != 0 {
		r.flying.Add(n)
	}
	if n < 0 {
		r.wake()
	}
}

// watch returns a channel that the next wake closes.
func (r *Room) watch() <-chan struct{} {
	for {
		if moved := r.moved.Load(); moved != nil {
			return *moved
		}
		r.moved.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

func (r *Room) wake() {
	if moved := r.moved.Load(); moved != nil && r.moved.CompareAndSwap(moved, nil) {
		close(*moved)
	}
}
