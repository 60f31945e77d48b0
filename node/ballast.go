package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/volume"
)

const (
	// ballastPatience is how long the disk must be full before the node thinks of releasing its ballast.
	ballastPatience = time.Second
	// probeTime is how long the other program gets to show that it is still writing.
	probeTime = time.Second
)

// overfilled reports whether another program has filled the disk, because messages stop at the floor.
func overfilled(free, floor int64) bool { return free < floor*3/4 }

// nextProbe spaces the probes of a full disk out, so that those of a month take half of the ballast.
func nextProbe(hadRoom time.Time) time.Time { return time.Now().Add(time.Since(hadRoom) / 4) }

// awaitRoom lets a node start on a disk that another program has filled. It waits until that program
// has stopped, and releases the ballast of the last run. Without one, the store decides.
func (n *Node) awaitRoom(ctx context.Context) error {
	dir := messagesDir(n.dir.Path())
	b := volume.BallastOf(dir)
	defer n.beginStep(stepStore)
	var probeAt time.Time
	for began := time.Now(); b.Size() > 0; {
		free, err := durable.FreeBytes(dir)
		if err != nil || !overfilled(free, hardFloor(n.cfg.Store.MinFree, n.volume)) {
			break // the store reports the error
		}
		n.beginStep(stepRoom)
		if time.Now().After(probeAt) {
			n.releaseBallast(b, probeAt.IsZero(), ctx.Done())
			probeAt = nextProbe(began)
		}
		if b.Size() > 0 && !tasks.Sleep(ctx, time.Second) {
			return fmt.Errorf("%w: %s", ctx.Err(), stepRoom)
		}
	}
	return nil
}

// keepBallast holds the node's ballast while the disk has room, and releases it when another program
// has taken the room for acknowledgements, purges and deletions, and has stopped. Taking it never raises
// the disk alarm.
func (n *Node) keepBallast() {
	if m := n.cfg.Machine; m.Simulator != nil || m.Disposable {
		return
	}
	b := volume.BallastOf(messagesDir(n.dir.Path()))
	tick := clock.NewTicker(time.Second)
	defer tick.Stop()
	var probeAt time.Time
	for hadRoom := time.Now(); tasks.Await(tick.C(), n.stopWatch); {
		free, floor := n.store.FreeBytes(), n.floor()
		if !overfilled(free, floor) {
			hadRoom, probeAt = time.Now(), time.Time{}
		}
		if b.Size() > 0 && time.Since(hadRoom) > ballastPatience && time.Now().After(probeAt) {
			n.releaseBallast(b, probeAt.IsZero(), n.stopWatch)
			probeAt = nextProbe(hadRoom)
		}
		if !n.broker.Adopted(upgrade.DiskBallast) {
			continue
		}
		size := n.volume.Ballast(n.hasJournal())
		keep := min(max(n.diskLimit(), floor), floor+maxMoveMargin)
		if b.Size() >= size || short(true, free-(size-b.Size())-keep, keep) {
			continue
		}
		if err := b.Grow(size); errors.Is(err, errors.ErrUnsupported) { // after other errors it tries again
			return
		}
	}
}

// releaseBallast releases b, unless another program would take the space, or stop is closed. first is
// set for the first attempt since the disk is full.
func (n *Node) releaseBallast(b *volume.Ballast, first bool, stop <-chan struct{}) {
	stopped := false
	unwanted := b.Probe(func() { stopped = !tasks.SleepUnless(stop, probeTime) })
	if stopped { // the probe was too short to tell, and the next start needs the ballast
		return
	}
	if !unwanted {
		if first {
			n.log.Warn("another program takes all free disk space, so the node keeps its ballast until that stops",
				"ballast", b.Size(), "start_waits", n.phase.Load() == phaseStarting)
		}
		return
	}
	n.log.Warn("the disk is full, so the node releases the space that it has kept for emptying its queues", "released", b.Size())
	if err := b.Release(); err != nil {
		n.log.Warn("the space could not be released", "error", err)
	}
}

// dropBallast releases the ballast of a store that is about to be set aside, where nothing would use it.
func dropBallast(storeDir string) {
	_ = volume.BallastOf(storeDir).Release() // at worst it takes space until the old files are deleted
}
