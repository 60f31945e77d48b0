package leadership

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// spacePoll is how often a running copy checks the disks that it writes to.
const spacePoll = 25 * time.Millisecond

// whileSpace returns run, which copies a queue to nodes, so changed that it fails with a transient
// refusal once one of their disks is tight. A copy frees nothing before it is complete, so it must not
// hold on to its space and wait for more.
func (l *Leaders) whileSpace(nodes []string, run func(context.Context) error) func(context.Context) error {
	check := func() error {
		for _, node := range l.cluster.TightDisks() {
			if slices.Contains(nodes, node) {
				return errTryLater("node %s is short of disk space", l.cluster.NodeName(node))
			}
		}
		return nil
	}
	return func(ctx context.Context) error {
		short := check()
		if short != nil {
			return short
		}
		ctx, cancel := context.WithCancelCause(ctx)
		var watcher sync.WaitGroup
		watcher.Go(func() {
			for short == nil && tasks.Sleep(ctx, spacePoll) {
				short = check()
			}
			cancel(short)
		})
		err := run(ctx)
		cancel(nil)
		if watcher.Wait(); err != nil && short != nil && !errors.Is(err, errClosing) {
			return short
		}
		return err
	}
}

// membersOf returns the nodes of a group, or none if it is gone.
func (l *Leaders) membersOf(group uint64) []string {
	if g := l.cluster.State().ReplicaGroup(group); g != nil {
		return g.Members
	}
	return nil
}
