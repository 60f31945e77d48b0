package simulation

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// A settlement is in danger for a few milliseconds, which a fault at a random time rarely meets. In an
// aimed scenario these faults wait for one, and then strike the leader of its queue.
var sudden = parts{kill, killAll, powerCut, blackout, restart, isolate, resetLink}

// cueTime is how long an event waits for its cue at most.
const cueTime = 2 * time.Second

// sourTime is how long the consumers mostly reject and requeue around an aimed fault, so that the next
// leader must learn of each kind of settlement.
const sourTime = 500 * time.Millisecond

// cue tells the waiting events that a client of l has just seen or sent an outcome.
func (w *world) cue(l *lane, o contract.Outcome) {
	w.Lock()
	defer w.Unlock()
	if next := l.cues[o]; next != nil {
		close(next)
		delete(l.cues, o)
	}
}

// awaitCue returns while the next such outcome is on its way to the leader, or to the disks.
func (w *world) awaitCue(l *lane, o contract.Outcome, rng *rand.Rand) {
	var next chan struct{}
	w.Locked(func() {
		if l.cues[o] == nil {
			l.cues[o] = make(chan struct{})
		}
		next = l.cues[o]
	})
	select {
	case <-next:
		time.Sleep(time.Duration(rng.Int64N(int64(3*w.step() + 500*time.Microsecond))))
	case <-time.After(cueTime):
	}
}

// aim waits for the cue of a fault, and returns it with its victim.
func (w *world) aim(e event) event {
	if w.deployer != nil {
		if aimed, ok := w.deployer.interrupt(e); ok {
			return aimed
		}
	}
	lanes := slices.DeleteFunc(slices.Clone(w.lanes), func(l *lane) bool { return !l.has(queues...) })
	if !w.Aimed || !sudden.has(e.Part) || len(lanes) == 0 {
		return e
	}
	rng := w.random(e, "aim")
	l, nodes := pick(rng, lanes...), w.members()
	ctx, cancel := context.WithTimeout(w.serving, cueTime/10)
	defer cancel()
	// Without an answer, the fault keeps its random victim.
	r, _ := pick(rng, nodes...).Admin().GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: l.vhost, Name: mainQueue})
	if i := slices.IndexFunc(nodes, func(n *testcluster.Node) bool { return n.Name == r.GetQueue().GetLeader() }); i >= 0 {
		e.Node = i
	}
	w.Locked(func() { l.sourEnd = w.Now() + sourTime })
	w.awaitCue(l, pick(rng, contract.Confirmed, contract.Acked, contract.Requeued, contract.Rejected), rng)
	return e
}

// aimChange lets the move or conversion of a lane's queue wait for a requeue.
func (w *world) aimChange(e event, queue string) {
	for _, l := range w.lanes {
		if w.Aimed && l.Name == queue && l.has(queues...) {
			w.awaitCue(l, contract.Requeued, w.random(e, queue))
		}
	}
}
