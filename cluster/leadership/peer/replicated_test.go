package peer

import (
	"errors"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestProxyOfOneEpoch checks that proxies of another epoch or of a lost link cannot get a message,
// which would never be settled.
func TestProxyOfOneEpoch(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1, Replicated: true, Epoch: 2})
	q.Begin()
	u := newUser(t, l, "user")
	h := u.links.Replicated(leaderName, 1, 2)
	_, answered := publish(h, 0, 1, 16, true, nil)
	testwait.Closed(t, "confirm", answered)

	unavailable := func(what string, h ReplicatedQueue) {
		t.Helper()
		if _, _, ok, err := h.Get(false); ok || !errors.Is(err, queue.ErrUnavailable) {
			t.Errorf("%s: got %t, %v; want %v", what, ok, err, queue.ErrUnavailable)
		}
		if s, err := q.Status(); err != nil || s.Ready != 1 || s.Unacked != 0 {
			t.Errorf("%s: then %d messages are ready and %d not settled, %v; want 1 and 0", what, s.Ready, s.Unacked, err)
		}
	}
	unavailable("the epoch before", u.links.Replicated(leaderName, 1, 1))
	h = u.links.Replicated(leaderName, 1, 2)
	u.cut()
	u.wait()
	unavailable("the link before", h)
	if next := u.links.Replicated(leaderName, 1, 2); next == h {
		t.Error("the next link has the same handle")
	}
}

// TestClaimAgain claims a delivery twice, as a node does that has not waited for the first answer.
func TestClaimAgain(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1, Replicated: true, Epoch: 2})
	q.Begin()
	u := newUser(t, l, "user")
	h := u.links.Replicated(leaderName, 1, 2)
	_, answered := publish(h, 0, 1, 16, true, nil)
	testwait.Closed(t, "confirm", answered)
	p, _, ok, err := h.Get(false)
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	u.cut()
	u.wait()
	h = u.links.Replicated(leaderName, 1, 2)
	held := []queue.Range{{First: p.First, Last: p.First}}
	for range 2 {
		if void, taken, err := h.Claim(held); err != nil || len(void)+len(taken) > 0 {
			t.Errorf("void %v, taken %v, %v; want the delivery back", void, taken, err)
		}
	}
	h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Ack, Ranges: held})
	testwait.Until(t, "an empty queue", func() bool {
		s, err := q.Status()
		return err == nil && s.Ready+s.Unacked == 0
	})
}
