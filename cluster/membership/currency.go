package membership

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// A change of the metadata is answered without waiting for a node that is slow (waitLimit), or that
// no other node hears. Such a node must not act on what it has. It learns that from its own clock
// and links, before the others can have given up on it:
//
//   - Another node has reported an index that this one has not applied within a quarter of
//     waitLimit.
//   - Its process has not run for half of waitLimit, or two thirds of the failure timeout.
//   - It reaches a majority again, has just started, or was unfit.
//
// From then on its metadata is in doubt, and its clients wait for an inquiry (inquiry.go). A node
// that is cut off cannot know of changes, and goes on with what it has.

var (
	errLagging = errors.New("its metadata has not caught up with that of the other nodes")
	errWaiting = errors.New("the wait for current metadata was given up")
)

// currency decides whether this node may act on its metadata.
type currency struct {
	cluster *Cluster
	base    time.Time // times below count from it
	// grace is how long a reported index may stay unapplied, and pause how long the process may stand
	// still, without a doubt.
	grace, pause time.Duration
	wake         chan struct{} // capacity 1

	// until is the time up to which the metadata counts as current. It is a time and not a flag,
	// because after a pause a client's reader may run before any other goroutine.
	until   atomic.Int64
	lagging atomic.Bool // see Cluster.Unfit

	mu        sync.Mutex // guards the rest; may be locked under nodes.mu
	watching  bool       // run is running, and there are other nodes
	looked    time.Duration
	applied   uint64
	ahead     []sighting // by ascending index, all beyond applied
	doubt     bool       // another inquiry must begin
	returning bool       // the doubt follows a withdrawal
	// begun and finished count the inquiries.
	begun, finished uint64
	changed         tasks.Broadcast // closed at the next update; nil without a waiter
	callbacks       []func()        // see Outdated
	excuse          excuse
}

// sighting is an index that another node has applied, and when this node learned that.
type sighting struct {
	index uint64
	at    time.Duration
}

func newCurrency(c *Cluster) *currency {
	k := &currency{cluster: c, base: time.Now(), wake: make(chan struct{}, 1),
		grace: c.waitLimit() / 4, pause: min(c.waitLimit()/2, c.FailureTimeout()*2/3)}
	k.until.Store(math.MaxInt64)
	return k
}

func (k *currency) now() time.Duration { return time.Since(k.base) }

func (k *currency) current() bool {
	until := k.until.Load()
	return until == math.MaxInt64 || int64(k.now()) < until
}

// update calls edit under the lock, derives until, and wakes those who wait.
func (k *currency) update(edit func()) {
	k.mu.Lock()
	if k.watching && k.now() >= k.deadline() { // before edit can remove the evidence
		k.doubt = true
		k.cluster.notePause(k.now() - k.looked)
	}
	edit()
	switch {
	case k.cluster.withdrawn.Load() || k.doubt || k.begun > k.finished || k.excuse.holds():
		k.until.Store(0)
	case k.watching:
		k.until.Store(int64(k.deadline()))
	default:
		k.until.Store(math.MaxInt64)
	}
	k.changed.Wake()
	var due []func()
	if len(k.callbacks) > 0 && k.current() {
		due, k.callbacks = k.callbacks, nil
		k.excuse.turnEnds = k.now() + turnTime
	}
	k.mu.Unlock()
	if due != nil {
		k.cluster.tasks.Spawn(func() {
			for _, ready := range due {
				ready()
			}
		})
	}
}

// deadline returns when a doubt arises unless something happens first. mu is held.
func (k *currency) deadline() time.Duration {
	if len(k.ahead) > 0 {
		return min(k.looked+k.pause, k.ahead[0].at+k.grace)
	}
	return k.looked + k.pause
}

// maxSightings bounds currency.ahead.
const maxSightings = 32

// noteReported records that another node has applied index. It returns true if this node excuses
// itself, and must tell the others.
func (k *currency) noteReported(index uint64) (excuses bool) {
	k.update(func() {
		excuses = k.beginExcuse(index)
		now, last := k.now(), len(k.ahead)-1
		switch {
		case index <= k.applied || last >= 0 && index <= k.ahead[last].index:
		case last >= 0 && (now-k.ahead[last].at < k.grace/8 || len(k.ahead) == maxSightings):
			k.ahead[last].index = index // the earlier time errs on the safe side
		default:
			k.ahead = append(k.ahead, sighting{index, now})
		}
	})
	return excuses
}

// noteApplied records that index has taken effect on this node.
func (k *currency) noteApplied(index uint64) {
	k.update(func() {
		k.applied = index
		for len(k.ahead) > 0 && k.ahead[0].index <= index {
			k.ahead = k.ahead[1:]
		}
	})
}

// noteWithdrawal records that Cluster.withdrawn has changed.
func (k *currency) noteWithdrawal() {
	k.lagging.Store(true) // first: the inquiry that the doubt starts must clear it
	k.update(func() { k.doubt, k.returning = true, true })
	k.rouse()
}

func (k *currency) rouse() { tasks.Signal(k.wake) }

// await returns nil once the metadata has every change that was answered before the call, or once
// exempt returns true.
func (k *currency) await(cancel <-chan struct{}, exempt func() bool) error {
	k.mu.Lock()
	needed := k.begun + 1 // one that is under way may have asked too early
	k.mu.Unlock()
	for {
		k.mu.Lock()
		changed, finished := k.changed.Next(), k.finished
		k.doubt = k.doubt || k.excuse.holds() && k.begun < needed
		k.mu.Unlock()
		if err := k.cluster.withdrawal(); err != nil {
			return err
		}
		if finished >= needed || k.current() || exempt() {
			return nil
		}
		k.rouse()
		select {
		case <-changed:
		case <-cancel:
			return errWaiting
		case <-k.cluster.tasks.Leaving():
			return errWaiting
		}
	}
}

// Current reports whether this node's metadata has every change that a client was told of, as far
// as the node can know. It takes no lock.
func (c *Cluster) Current() bool { return c.currency.current() }

// AwaitRoutes waits until this node may route a message that it has received before the call. It
// fails at once if the node has withdrawn, with an *Unfitness, and when cancel is closed.
func (c *Cluster) AwaitRoutes(cancel <-chan struct{}) error {
	return c.currency.await(cancel, func() bool { return false })
}

// AwaitRights is AwaitRoutes for logins and permissions. It does not wait on a node whose disk is
// full: that may be unable to catch up until consumers have made room.
func (c *Cluster) AwaitRights(cancel <-chan struct{}) error {
	return c.currency.await(cancel, c.nodes.diskFull)
}

// Outdated is the opposite of Current, for callers that cannot wait. If it returns true, it calls
// ready once on another goroutine when the metadata is current again.
func (c *Cluster) Outdated(ready func()) bool {
	k := c.currency
	if k.current() {
		return false
	}
	k.update(func() { k.callbacks = append(k.callbacks, ready) })
	k.rouse()
	return true
}
