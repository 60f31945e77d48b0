package simulation

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// Some promises hold only on a calm cluster, so the faults excuse most of their cases. Those are tried
// again when the faults have passed, which must have left no lasting effect. Seeds with a standby leave
// most of that to the others.

// awaitCalm waits until no fault is an excuse any more.
func (w *world) awaitCalm() {
	w.awaitUnless(func() bool { return w.During(w.Begin(), contract.Slow|contract.Alarm) || w.Troubled(w.Begin()) })
	w.await("relay", w.linkedDirectly)
	w.awaitUnless(func() bool { return w.Troubled(w.Begin()) })
}

// judgeRequest requires that only another event makes an operator's request fail, or else the excuse
// that the caller knows of.
func (v *visitor) judgeRequest(what string, n *testcluster.Node, from time.Duration, err error, excused bool) {
	s := contract.Span{From: from, To: v.Now()}
	v.Locked(func() { excused = excused || v.During(s, contract.Losses|contract.Alarm) })
	if excused {
		v.excused++
	}
	v.Judge("operation", err == nil, excused, "%s through %s in %v: %v", what, n.Name, s, err)
}

// retryRequests makes one request for each that was excused.
func (v *visitor) retryRequests(request func()) {
	if v.pair != nil {
		return
	}
	v.awaitUnless(func() bool { return v.During(v.Begin(), contract.Losses|contract.Alarm) })
	for range v.excused {
		request()
	}
}

// failsAfterFaults reports whether consumers requeue a message up to its delivery limit even then.
func (l *lane) failsAfterFaults(id string) bool {
	return l.vhost == turnLane && l.has(deliveryLimit) && strings.ContainsAny(id[len(id)-1:], "147")
}

// lateStall outlasts a lease and what the last fault excuses.
const lateStall = 10 * time.Second

// stallsAfterFaults reports whether c holds its deliveries beyond their leases now. It does so once.
func (c *consumer) stallsAfterFaults() bool {
	l := c.lane
	if c.stalled || c.faulty.Err() == nil || c.into != &l.Deliveries || l.vhost != turnLane || !l.has(leases) {
		return false
	}
	c.stalled = true
	return true
}

// retryAlarms raises the alarm of each shortage again, and probes it through every node.
func (w *world) retryAlarms() {
	for _, e := range w.Events {
		if !shortages.has(e.Part) || w.pair != nil {
			continue
		}
		w.awaitUnless(func() bool { return w.Troubled(w.Begin()) })
		if e.Part == fullDisk {
			e.Part = diskAlarm
		}
		e.For = contract.AlarmTime + 2*probeTime
		nodes := w.members()
		n := nodes[e.Node%len(nodes)]
		_ = w.Record(incident(e.Part, n), func() error { w.runShort(e, n, nodes...); return nil })
		w.await("health", w.healthy)
	}
}

// retryWills has one more device visit a node for each that has met a fault.
func (w *world) retryWills(earlier []*contract.Will, visit func(*visitor, *testcluster.Node) error) {
	if w.pair != nil {
		return
	}
	w.awaitCalm()
	var all sync.WaitGroup
	for i, will := range earlier {
		var troubled bool
		w.Locked(func() { troubled = w.Troubled(contract.Span{From: will.Connect.From, To: will.Ended}) })
		if !troubled {
			continue
		}
		all.Go(func() {
			v := w.newVisitor(wills, "retrial", i)
			if err := visit(v, pick(v.rng, w.members()...)); err != nil {
				w.Violate("will", "%s cannot connect after the faults: %v", v.name, err)
			}
		})
	}
	all.Wait()
}

// A temporaryUse declares t in variant 0 or 1, and looks at it through every node while it is in use.
type temporaryUse func(v *visitor, n *testcluster.Node, t *contract.Temporary, variant int) error

// retryTemporaries has each node declare and use new temporary queues, and looks at them through
// every node once they must be gone.
func (w *world) retryTemporaries(p part, lifetime contract.Lifetime, use temporaryUse) []*contract.Temporary {
	w.awaitCalm()
	w.awaitUnless(func() bool { return w.AwaitsClients(w.Begin()) })
	var list []*contract.Temporary
	var all sync.WaitGroup
	nodes := w.members()
	for i, n := range slices.Repeat(nodes, 2) {
		v := w.newVisitor(p, "retrial", i)
		t := &contract.Temporary{VHost: v.vhost, Name: v.name, Lifetime: lifetime}
		list = append(list, t)
		all.Go(func() {
			if err := use(v, n, t, i/len(nodes)); err != nil {
				w.Violate(string(lifetime), "%s fails through %s after the faults: %v", t.Name, n.Name, err)
				return
			}
			time.Sleep(t.Uses[0].End.To + contract.DeletionTime + time.Millisecond - w.Now())
			v.lookEverywhere(t)
		})
	}
	all.Wait()
	return list
}

func (v *visitor) lookEverywhere(t *contract.Temporary) {
	for _, n := range v.members() {
		v.look(n, t)
	}
}
