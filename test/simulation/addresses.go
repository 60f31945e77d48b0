package simulation

import (
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// These processes start while a member is down, and the member must still get its place back. Like the
// other second processes, they excuse nothing.
const (
	cloneFirst    part = "clone-first"    // it has a copy of the member's data, and advertises its address
	reusedAddress part = "reused-address" // an unrelated broker with the same secret listens at that address
)

var beforeMembers = parts{cloneFirst, reusedAddress}

// runClone starts a clone before its original, and keeps it running until that is back.
func (w *world) runClone(e event, member *testcluster.Node) error {
	var clone *testcluster.Node
	var start sync.WaitGroup
	defer start.Wait()
	defer func() {
		if clone != nil {
			clone.Kill()
		}
	}()
	w.whileDown(pick(w.random(e), kill, restart), member, func() {
		dir, err := member.CopyData()
		w.require("setup", err)
		clone = member.Clone(dir)
		start.Go(func() { _ = clone.Start() }) // it waits until it is ended
		time.Sleep(e.For)
	})
	w.Judge("second process", !clone.Running(), false, "a clone serves beside %s", member.Name)
	w.await("second process", func() error { return w.doctorNames(clone) })
	return clone.Stop()
}

// lendAddress runs an unrelated broker at the address of a member that is down.
func (w *world) lendAddress(e event, member *testcluster.Node) (err error) {
	stranger := member.Stranger()
	w.whileDown(pick(w.random(e), kill, restart), member, func() {
		w.require("second process", stranger.Start())
		time.Sleep(e.For)
		nodes := slices.Collect(stranger.Broker().State().Nodes())
		w.Judge("second process", len(nodes) == 1, false, "a broker at the address of %s is one of %d nodes", member.Name, len(nodes))
		err = stranger.Stop()
	})
	return err
}
