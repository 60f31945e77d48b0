package simulation

import (
	"slices"
	"strings"
	"sync"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// A second process starts beside a member while the lanes go on, and then the member restarts. That
// follows the other faults, because a copy may rightly replace a member that no node reaches. The
// second process itself excuses nothing.
const (
	secondCopy  part = "second-copy"  // it has an older copy of the member's data directory
	secondEmpty part = "second-empty" // it has the member's name and address, and no data
)

var (
	besideMembers   = parts{secondCopy, secondEmpty}
	secondProcesses = slices.Concat(besideMembers, beforeMembers)
)

// secondEvents returns the second process in focus. Without a focus, some seeds have one.
func (s scenario) secondEvents(focus parts) []event {
	rng, kinds := s.random("second process"), focus.among(secondProcesses)
	if len(focus) == 0 && rng.IntN(10) == 0 {
		kinds = secondProcesses
	}
	if turn := int(s.Seed % seriesLength); len(focus) == 0 && turn < len(beforeMembers) { // eventTurns is full
		kinds = parts{beforeMembers[turn]}
	}
	if len(kinds) == 0 {
		return nil
	}
	return []event{{Part: pick(rng, kinds...), For: faultLength(rng), Node: rng.IntN(60)}}
}

// playSecondProcesses needs a healthy cluster, and leaves one.
func (w *world) playSecondProcesses() {
	for _, e := range w.Events {
		nodes := w.members()
		if secondProcesses.has(e.Part) && len(nodes) >= startNodes {
			w.await("relay", w.linkedDirectly)
			member := nodes[e.Node%len(nodes)]
			run := w.runBeside
			switch e.Part {
			case cloneFirst:
				run = w.runClone
			case reusedAddress:
				run = w.lendAddress
			}
			w.require("process", w.Record(incident(e.Part, member), func() error { return run(e, member) }))
		}
	}
}

// runBeside runs a second process during a restart of member, and may restart it too meanwhile.
func (w *world) runBeside(e event, member *testcluster.Node) error {
	rng, second := w.random(e), w.newSecond(e, member)
	var starts sync.WaitGroup
	defer starts.Wait()
	defer second.Kill()
	start := func() { _ = second.Start() } // it waits until it is ended
	starts.Go(start)
	w.await("second process", func() error { return w.doctorNames(second) })
	w.whileDown(pick(rng, kill, restart), member, func() {
		if rng.IntN(2) == 0 {
			second.Kill()
			starts.Wait()
			starts.Go(start)
		}
		time.Sleep(e.For)
		w.Judge("second process", !second.Running(), false, "the %s serves in place of %s", e.Part, member.Name)
	})
	return second.Stop()
}

func (w *world) newSecond(e event, member *testcluster.Node) (second *testcluster.Node) {
	if e.Part == secondEmpty {
		return member.Clone(w.t.TempDir())
	}
	w.whileDown(restart, member, func() {
		dir, err := member.CopyData()
		w.require("setup", err)
		second = member.Namesake(dir)
	})
	return second
}

// whileDown kills or stops n, calls f, and waits until n is back.
func (w *world) whileDown(fault part, n *testcluster.Node, f func()) {
	w.require("process", w.strike(&w.site, incident(fault, n), func() error {
		if fault == kill {
			n.Kill()
		} else if err := n.Stop(); err != nil {
			return err
		}
		f()
		return startNode(n)
	}))
	w.await("health", w.healthy)
}

func (w *world) doctorNames(second *testcluster.Node) error {
	r, err := w.admin().Diagnose(w.call(), &adminv1.DiagnoseRequest{Checks: []string{"second_processes"}})
	named := slices.ContainsFunc(r.GetFindings(), func(f *adminv1.Finding) bool { return strings.Contains(f.GetFinding(), second.Host()) })
	return unless(named, "the doctor does not name the process at %s: %v %v", second.Host(), r, err)
}
