package diskroom

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const mib = 1 << 20

func idle() bool { return true }
func busy() bool { return false }

// network carries reports between rooms, one at a time, when a test says so.
type network struct {
	names  []string
	rooms  []*Room
	onWay  map[[2]int][]Report
	refuse bool
}

// newNetwork returns nodes with the given rooms, which know of each other.
func newNetwork(rooms ...int64) *network {
	n := &network{onWay: map[[2]int][]Report{}}
	for i := range rooms {
		n.names = append(n.names, fmt.Sprint("node", i))
		n.rooms = append(n.rooms, New(n.names[i], func() bool { return n.tell(i) }))
	}
	for i, r := range n.rooms {
		for k, name := range n.names {
			if k != i {
				r.Linked(name, true)
			}
		}
		r.SetOwn(rooms[i])
	}
	n.settle()
	return n
}

func (n *network) tell(from int) bool {
	for to, name := range n.names {
		if link := [2]int{from, to}; to != from && !n.refuse {
			n.onWay[link] = append(n.onWay[link], n.rooms[from].ReportFor(name))
		}
	}
	return !n.refuse
}

func (n *network) deliver(from, to int) {
	if link := [2]int{from, to}; len(n.onWay[link]) > 0 {
		report := n.onWay[link][0]
		n.onWay[link] = n.onWay[link][1:]
		n.rooms[to].Heard(n.names[from], report)
	}
}

func (n *network) settle() {
	for range 50 {
		for i := range len(n.rooms) * len(n.rooms) {
			n.deliver(i/len(n.rooms), i%len(n.rooms))
		}
	}
}

// pass lets some fake time go by, in which the rooms' timers run alone.
func (n *network) pass(d time.Duration) {
	time.Sleep(d) // of fake time
	synctest.Wait()
	n.settle()
}

// gets reports whether a claim succeeds once all reports have arrived.
func (n *network) gets(c *Claim) bool {
	if c.Try(idle) == nil {
		return true
	}
	n.settle()
	return c.Try(idle) == nil
}

func (n *network) claim(node int, bytes int64) *Claim {
	return new(n.rooms[node].Claim(Demand{bytes, true}))
}

func TestClaimsOnTheShare(t *testing.T) {
	r := newNetwork(mib).rooms[0]
	try := func(d Demand, idle func() bool) <-chan struct{} { return new(r.Claim(d)).Try(idle) }
	r.Count(mib / 2)
	again := try(Demand{1 << 10, true}, busy)
	if again == nil || try(Demand{1 << 10, true}, nil) == nil {
		t.Fatal("a busy sender, or the broker itself, takes the second half of the share")
	}
	if try(Demand{mib / 2, true}, idle) != nil {
		t.Error("an idle sender waits behind another one")
	}
	if try(Demand{1, true}, idle) == nil {
		t.Error("more than the room is in flight")
	}
	if try(Demand{}, busy) != nil {
		t.Error("a transient message waits for the disk")
	}
	if d := (Demand{mib + 1, true}); try(d, idle) == nil || !r.Hopeless(d) {
		t.Error("a replicated message that exceeds the room is not hopeless")
	}
	if try(Demand{mib + 1, false}, idle) != nil {
		t.Error("a message that the store can refuse waits for ever")
	}
	r.Count(-mib / 2)
	if !tasks.Closed(again) {
		t.Error("a confirm does not wake those that wait")
	}
}

// All nodes ask at once, and the reports arrive in any order.
func TestLoansFitIntoTheRoomAndTakeTurns(t *testing.T) {
	rng := testwait.Rand(t)
	for range 200 {
		const room = 16 * mib
		rooms := []int64{0, 100 * mib, 100 * mib, 100 * mib}
		rooms[rng.IntN(len(rooms))] = room
		n := newNetwork(rooms...)
		waiting, held := map[*Claim]bool{}, map[*Claim]bool{}
		for i := range 2 * len(rooms) {
			waiting[n.claim(i/2, (3+rng.Int64N(12))*mib)] = true
		}
		for step := 0; len(waiting) > 0; step++ {
			if step == 100_000 {
				t.Fatalf("%d claims wait for ever", len(waiting))
			}
			n.deliver(rng.IntN(len(rooms)), rng.IntN(len(rooms)))
			sum := int64(0)
			for c := range waiting {
				if c.Try(idle) == nil {
					held[c] = true
					delete(waiting, c)
				}
			}
			for c := range held {
				sum += c.Bytes
				if rng.IntN(200) == 0 {
					c.Withdraw()
					delete(held, c)
				}
			}
			if sum > room {
				t.Fatalf("%d bytes are in flight to a disk with room for %d", sum, room)
			}
		}
	}
}

func TestLoans(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *network){
		"the owner of the disk has the last word": func(t *testing.T, n *network) {
			n.rooms[2].SetOwn(8 * mib) // the others do not know yet
			c := n.claim(0, 10*mib)
			c.Try(idle)
			n.settle()
			if c.loan.granted.Load() {
				t.Error("the loan exceeds the room")
			}
		},
		"small messages pass a large one that is stuck": func(t *testing.T, n *network) {
			if !n.gets(n.claim(0, 14*mib)) || !n.gets(n.claim(0, 100<<10)) || !n.gets(n.claim(1, 100<<10)) {
				t.Error("a message waits although the disks have room")
			}
		},
		"the shares shrink first": func(t *testing.T, n *network) {
			n.rooms[1].Count(5 * mib)
			c := n.claim(0, 14*mib)
			if n.gets(c) {
				t.Fatal("the loan and the messages in flight exceed the room")
			}
			n.rooms[1].Count(-5 * mib)
			n.pass(reviewPause)
			if !n.gets(c) {
				t.Error("the loan is not granted")
			}
		},
		"a used loan lasts until the disks are measured": func(t *testing.T, n *network) {
			first, second := n.claim(0, 10*mib), n.claim(1, 10*mib)
			n.gets(first)
			first.End()
			if n.gets(second) {
				t.Fatal("the room is lent again at once")
			}
			n.pass(loanGrace)
			if !n.gets(second) {
				t.Error("the loan does not end")
			}
		},
		"a lost node neither borrows nor lends": func(t *testing.T, n *network) {
			n.gets(n.claim(0, 10*mib))
			n.rooms[1].Linked(n.names[0], false)
			n.rooms[2].Linked(n.names[0], false)
			n.rooms[0].tell = func() bool { return true }
			if !n.gets(n.claim(1, 10*mib)) {
				t.Error("the loan waits for the lost node")
			}
		},
		"an earlier release is not asked": func(t *testing.T, n *network) {
			n.rooms[1].tell = func() bool { return true }
			n.rooms[0].Heard(n.names[1], Report{})
			if !n.gets(n.claim(0, 10*mib)) {
				t.Error("the loan waits for an answer that never comes")
			}
		},
		"a report that a link has refused is repeated": func(t *testing.T, n *network) {
			c := n.claim(0, 10*mib)
			n.refuse = true
			c.Try(idle)
			n.refuse = false
			n.pass(reviewPause)
			if !n.gets(c) {
				t.Error("the loan is not granted")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newNetwork(100*mib, 100*mib, 16*mib)) })
		})
	}
}
