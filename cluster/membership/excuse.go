package membership

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// A slow node that learns of a change excuses itself: it stops trusting its metadata, and only then
// tells the others that they need not wait for it. Whatever its clients send from then on waits for
// an inquiry, which covers every change that was answered before. The excuse ends with an inquiry
// too, whose question tells each node to wait again. No clock takes part in that argument.
//
// Only changes of the topology are excused. Policies and rights also govern queues and deliveries,
// which make no inquiry.

const (
	// quietTime without a change lets the next inquiry end an excuse.
	quietTime = 2 * time.Second
	// Callers of Outdated need the excuse to end. While changes go on, they get a turn of turnTime after
	// each excuse of turnEvery.
	turnEvery, turnTime = 5 * time.Second, 200 * time.Millisecond
)

// excuse is the part of currency for a slow node. currency.mu guards it.
type excuse struct {
	// number is Applied.Excuse. It may be read without the lock.
	number   atomic.Uint64
	allowed  bool
	latest   sighting      // the highest index that a node has reported
	since    time.Duration // when the last excuse began
	turnEnds time.Duration
}

func excused(number uint64) bool { return number%2 == 1 }

func (e *excuse) holds() bool { return excused(e.number.Load()) }

// allowExcuse says whether this node may excuse itself.
func (k *currency) allowExcuse(allowed bool) {
	k.update(func() { k.excuse.allowed = allowed })
}

// beginExcuse takes a reported index, and returns whether an excuse begins with it. mu is held.
func (k *currency) beginExcuse(index uint64) bool {
	e, now := &k.excuse, k.now()
	if index <= e.latest.index {
		return false
	}
	e.latest = sighting{index, now}
	if !e.allowed || e.holds() || len(k.callbacks) > 0 || now < e.turnEnds {
		return false
	}
	k.until.Store(0) // before any notice can carry the number
	e.number.Add(1)
	e.since = now
	return true
}

// excuseEnds reports whether an inquiry that begins now ends an excuse. mu is held.
func (k *currency) excuseEnds() bool {
	e, now := &k.excuse, k.now()
	return e.holds() && (!e.allowed || now-e.latest.at >= quietTime || len(k.callbacks) > 0 && now-e.since >= turnEvery)
}

// excuseOverdue reports whether an excuse must end although no client asks. mu is held.
func (k *currency) excuseOverdue() bool {
	return k.excuseEnds() && (!k.excuse.allowed || len(k.callbacks) > 0)
}

// noteExcuse records another node's Applied.Excuse. A notice of an earlier link may come late.
func (n *nodes) noteExcuse(node string, number uint64) {
	n.change(func() bool {
		o := n.others[node]
		if o == nil || number != 0 && number <= o.excuse {
			return false
		}
		o.excuse = number
		return excused(number)
	})
}

// ofTopology reports whether a change only makes or deletes queues, exchanges or bindings.
func ofTopology(change meta.Command) bool {
	return meta.OfTopology(change) || repeatable(change)
}
