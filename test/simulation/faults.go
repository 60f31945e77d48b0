package simulation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// playEvents returns when all events are over and their faults are mended.
func (w *world) playEvents() {
	start := time.Now()
	var all sync.WaitGroup
	for _, track := range append([]parts{{rebalance}, {pauseQueues}, {wrongClock}, {finishUpgrade}, hindrances, shortages, commands, farFaults, siteFaults}, tracks...) {
		all.Go(func() {
			for _, e := range w.Events {
				if track.has(e.Part) {
					time.Sleep(time.Until(start.Add(e.At)))
					w.play(e)
				}
			}
		})
	}
	time.Sleep(eventsEnd)
	all.Wait()
}

// claim returns up to count members that no other event starts or stops until release is called.
func (w *world) claim(s *site, first, count int) (nodes []*testcluster.Node, release func()) {
	w.Lock()
	defer w.Unlock()
	for i := range s.nodes {
		if n := s.nodes[(first+i)%len(s.nodes)]; !w.claimed[n] && len(nodes) < count {
			nodes, w.claimed[n] = append(nodes, n), true
		}
	}
	return nodes, func() {
		for _, n := range nodes {
			w.Locked(func() { delete(w.claimed, n) })
		}
	}
}

func (w *world) play(e event) {
	switch {
	case operations.has(e.Part), e.Part == rebalance, e.Part == pauseQueues:
		w.operate(e)
	case e.Part == finishUpgrade:
		w.finishUpgrade(e)
	case passingFaults.has(e.Part):
		w.playPassing(e)
	case commands.has(e.Part):
		w.pair.command(e)
	case siteFaults.has(e.Part):
		w.pair.disturbSites(e)
	case farFaults.has(e.Part):
		e.Part = e.Part[len(farPrefix):]
		w.disturb(&w.pair.far, e)
	default:
		w.disturb(&w.site, w.aim(e))
	}
}

// strike records a fault of a site while f runs. It excuses nothing while the site has no clients.
func (w *world) strike(s *site, i contract.Incident, f func() error) error {
	i.Span = w.Begin()
	w.Locked(func() {
		if w.Incidents = append(w.Incidents, &i); s != w.primary {
			i.Effect, s.unfelt = 0, append(s.unfelt, &i)
		}
	})
	err := f()
	w.Locked(func() { i.To, i.Err = w.Now(), err })
	return err
}

func (w *world) disturb(s *site, e event) {
	nodes := w.nodesOf(s)
	if shortages.has(e.Part) {
		n, probed := w.shortNode(e, nodes), pick(w.random(e, "probe"), nodes...)
		_ = w.strike(s, incident(e.Part, n), func() error { w.runShort(e, n, probed); return nil })
		return
	}
	if !nodeFaults.has(e.Part) {
		a, b := nodes[e.Node%len(nodes)], nodes[(e.Node+1)%len(nodes)]
		struck := []*testcluster.Node{a, b}
		if e.Part == isolate {
			struck = struck[:1]
		}
		_ = w.strike(s, incident(e.Part, struck...), func() error { w.disturbLinks(s, e, a, b); return nil })
		return
	}
	if e.Part == rejoin {
		w.awaitReplicas(e)
	}
	first, count := e.Node, 1
	if (parts{killAll, blackout, laggingBlackout, damage}).has(e.Part) {
		count = len(nodes)
	}
	lags := laggingCuts.has(e.Part)
	if lags {
		first = leaderFor(e, nodes)
	}
	victims, release := w.claim(s, first, count)
	defer release()
	cutsPower := e.Part == powerCut || e.Part == blackout || lags
	switch {
	case len(victims) == 0:
	case lags:
		w.holdUp(s, e, victims[0])
	case cutsPower && w.beforePowerCut != nil:
		w.beforePowerCut(victims[0])
	}
	var all sync.WaitGroup
	for i, n := range victims {
		all.Go(func() {
			fault := incident(e.Part, n)
			fault.Undoes = given(cutsPower, min(time.Since(n.StoreSynced()), w.Now()))
			if err := w.strike(s, fault, func() error { return w.disturbNode(s, e, n, i) }); err != nil {
				w.Violate("process", "%s of %s: %v", e.Part, n.Name, err)
			}
		})
	}
	all.Wait()
}

func (w *world) disturbLinks(s *site, e event, a, b *testcluster.Node) {
	defer w.healLinks(s)
	switch rng := w.random(e); e.Part {
	case isolate:
		s.cluster.Isolate(a)
		w.outage(s, e, a, 0)
		return
	case cutLink:
		w.cluster.Cut(a, b)
	case resetLink:
		w.cluster.Reset(a, b)
		return
	case slowLink:
		w.cluster.Slow(a, b, upTo(rng, 150*time.Millisecond))
	case clockJump:
		jump := pick(rng, -time.Hour, -3*time.Second, 3*time.Second, 20*time.Minute)
		w.cluster.JumpClock(jump)
		if jump < -patience { // if it lasted, stored messages would become due only after the run
			defer w.cluster.JumpClock(-jump)
		}
	}
	time.Sleep(e.For)
}

func (w *world) healLinks(s *site) {
	s.cluster.EachLink(s.cluster, s.cluster.HealLink)
	nodes := w.nodesOf(s)
	for i, a := range nodes {
		for _, b := range nodes[:i] {
			w.cluster.Slow(a, b, w.linkDelay())
		}
	}
}

// mendDisk restores the speed of a disk. A full one stays full.
func (w *world) mendDisk(n *testcluster.Node) { n.SlowDisk(w.Latency) }

// stallTime is how long a disk hangs until its node must have noticed.
const stallTime = 10 * time.Second

func (w *world) disturbNode(s *site, e event, n *testcluster.Node, rank int) error {
	switch e.Part {
	case damage:
		return w.damage(e, n, rank)
	case rejoin:
		return w.rejoin(e, n)
	case slowDisk:
		n.SlowDisk(upTo(w.random(e), 150*time.Millisecond))
		time.Sleep(e.For)
		w.mendDisk(n)
		return nil
	case hungDisk:
		n.HangDisk()
		w.outage(s, e, n, stallTime)
		w.mendDisk(n)
		return nil
	case kill, killAll:
		n.Kill()
	case powerCut, blackout, laggingPowerCut, laggingBlackout:
		n.SeedDisk(w.random(e, n.Name).Uint64())
		n.PowerCut()
		if laggingCuts.has(e.Part) {
			w.mendDisk(n)
		}
	case restart:
		if err := n.Stop(); err != nil {
			return fmt.Errorf("stop: %w", err)
		}
	}
	w.outage(s, e, n, 0)
	return startNode(n)
}

// startNode starts n as a service manager does. A node refuses to start on a disk without any space.
func startNode(n interface{ Start() error }) error {
	for began := time.Now(); ; time.Sleep(time.Second) {
		if err := n.Start(); !errors.Is(err, store.ErrNoSpace) || time.Since(began) > patience {
			return err
		}
	}
}

// outage waits for the length of e. After the given time, no member may report a healthy cluster.
func (w *world) outage(s *site, e event, victim *testcluster.Node, unnoticed time.Duration) {
	ctx, cancel := context.WithTimeout(w.serving, e.For)
	defer cancel()
	if rng := w.random(e); len(w.nodesOf(s)) > 1 && pause(ctx, unnoticed+upTo(rng, max(e.For-unnoticed, time.Second))) {
		asked := pick(rng, without(w.nodesOf(s), victim)...)
		r, _ := asked.Admin().CheckHealth(ctx, &adminv1.CheckHealthRequest{})
		var bridged bool // an isolated node may have left, or a new one may relay its traffic
		w.Locked(func() {
			bridged = e.Part == isolate && w.during(contract.Span{From: w.Now() - e.For, To: w.Now()}, join, leave)
		})
		w.Judge("health", !r.GetOk(), bridged, "%s reports health at %v, during %s of %s", asked.Name, w.Now(), e.Part, victim.Name)
	}
	<-ctx.Done()
}
