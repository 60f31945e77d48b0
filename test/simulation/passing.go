package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// A passing fault strikes one node and ends by itself. It excuses no loss, and the cluster must
// become healthy afterwards without a restart.
const (
	readErrors   part = "read-errors" // of some or all files; the node may start meanwhile
	diskStall    part = "disk-stall"
	networkStall part = "network-stall"
	largeLoss    part = "large-packet-loss"
	wrongClock   part = "wrong-clock" // it excuses no refusal or repetition either
)

const longestPassing = 50 * time.Second

var (
	// hindrances take the place of the harsh faults in a scenario, which would excuse their losses.
	hindrances  = parts{readErrors, diskStall, networkStall, largeLoss}
	harshFaults = slices.Concat(nodeFaults, linkFaults, shortages, parts{clockJump})

	passingFaults = append(parts{wrongClock}, hindrances...)
)

// displaces reports whether a scenario with a has no b, unless both are in focus.
func displaces(a, b part) bool {
	return (hindrances.has(a) && harshFaults.has(b)) || (a == wrongClock && b == clockJump)
}

// withPassingFaults adds those in focus. Without a focus, a third of the seeds get a hindrance, and
// a third a wrong clock.
func (s scenario) withPassingFaults(focus parts) scenario {
	for _, kinds := range []parts{hindrances, {wrongClock}} {
		rng := s.random("passing", kinds[0])
		if focus.has(kinds...) {
			kinds = focus.among(kinds)
		} else if len(focus) > 0 || rng.IntN(3) > 0 {
			continue
		}
		e := event{Part: pick(rng, kinds...), At: calmStart + upTo(rng, 10*time.Second), Node: rng.IntN(60)}
		e.For = time.Second + upTo(rng, pick(rng, 20*time.Second, longestPassing-time.Second))
		s.Events = slices.DeleteFunc(s.Events, func(other event) bool { return displaces(e.Part, other.Part) && !focus.has(other.Part) })
		s.Events = append(s.Events, e)
		if !s.plans(keepsakes) {
			s.Events = append(s.Events, event{Part: keepsakes})
		}
	}
	return s
}

func (w *world) playPassing(e event) {
	if e.Part == wrongClock { // other events may restart the node meanwhile
		nodes := w.members()
		w.pass(e, nodes[e.Node%len(nodes)])
		return
	}
	victims, release := w.claim(&w.site, e.Node, 1)
	defer release()
	for _, n := range victims {
		w.pass(e, n)
	}
}

// chokeTime is how long a busy link that loses large packets takes at most to count as cut.
const chokeTime = 9 * time.Second

// choke waits for that, or for the end of e, and returns the time. Unlike an isolated node, the victim
// goes on leading meanwhile, so the other nodes feel the failure of their links to it.
func (w *world) choke(e event) time.Duration {
	wait := min(e.For, chokeTime)
	_ = w.Record(contract.Incident{Name: "choke", Effect: contract.Cut | contract.Passing, Struck: contract.Never}, func() error {
		time.Sleep(wait)
		return nil
	})
	return wait
}

func (w *world) pass(e event, n *testcluster.Node) {
	err := w.Record(incident(e.Part, n), func() error {
		switch e.Part {
		case readErrors:
			return w.failReads(e, n)
		case wrongClock:
			jump := pick(w.random(e), -2*keepTime, -5*time.Second, 5*time.Second, 2*keepTime, 2*keepTime)
			n.JumpClock(jump)
			defer n.JumpClock(-jump)
		case diskStall:
			n.HangDisk()
			defer w.mendDisk(n)
		case networkStall:
			w.cluster.Isolate(n)
			defer w.healLinks(&w.site)
		case largeLoss:
			w.cluster.LoseLarge(n)
			defer w.healLinks(&w.site)
			e.For -= w.choke(e)
		}
		time.Sleep(e.For)
		return nil
	})
	if err != nil {
		w.Violate("process", "%s of %s: %v", e.Part, n.Name, err)
	}
}

// failReads makes files unreadable. A running node reads little, so most of these events restart it.
func (w *world) failReads(e event, n *testcluster.Node) error {
	rng := w.random(e)
	files := pick(rng, "", "messages/", "messages/", ".sst", "replicas/", "metadata/")
	mended := make(chan struct{})
	fail := func() {
		n.FailReads(func(name string) bool { return strings.Contains(name, files) })
		time.AfterFunc(e.For, func() {
			n.MendDisk()
			w.mendDisk(n)
			close(mended)
		})
	}
	if rng.IntN(4) == 0 {
		fail()
		<-mended
		return nil
	}
	stop := contract.Incident{Name: "stop", Effect: contract.Stop, Nodes: []string{n.Name}, Struck: contract.Never, Detail: files}
	err := w.Record(stop, func() error {
		err := n.Stop()
		fail()
		if err != nil {
			return fmt.Errorf("stop: %w", err)
		}
		return startNode(n)
	})
	<-mended
	return err
}
