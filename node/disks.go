package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/diskwatch"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/store/journal"
)

// awaitDisk repeats a start for as long as it fails on the disk.
func awaitDisk(ctx context.Context, log *slog.Logger, start func() (*Node, error)) (*Node, error) {
	for backoff := (tasks.Backoff{First: time.Second}); ; {
		n, err := start()
		// A store that is broken keeps its directory locked until the process ends.
		if !diskread.OfDisk(err) || broken(err) != nil {
			return n, err
		}
		log.Error("the node cannot start while its disk fails, and tries again", "error", err, "remedy", diskread.Remedy)
		if !backoff.Wait(ctx) {
			return nil, fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// guardDisks makes the node unfit while one of its disks hangs or fails. That includes the start and
// the shutdown, during which it may lead as well. The store is open.
func (n *Node) guardDisks() (stop func(context.Context) error) {
	if n.cfg.Store.StallTimeout == 0 {
		return nil
	}
	dir := host{n}.DataDir()
	o := diskwatch.Options{
		Dirs:    []string{dir, metadataDir(dir), messagesDir(dir), replicasDir(dir), filepath.Join(replicasDir(dir), "streams")},
		Timeout: n.cfg.Store.StallTimeout,
		Writers: func() []diskwatch.Writer { return n.writers(dir) },
		Report: func(fault error) {
			if b := n.clustered.Load(); b != nil {
				b.Cluster().SetUnfit(membership.CauseDisk, fault)
			}
		},
		Wrote: func(device uint64, took time.Duration) {
			if b := n.clustered.Load(); b != nil {
				b.Cluster().NoteWrite(device, took)
			}
		},
		Machine: n.cfg.Machine,
	}
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		diskwatch.Run(o, stopping)
	}()
	return func(ctx context.Context) error {
		close(stopping)
		if !tasks.Await(stopped, ctx.Done()) {
			return ctx.Err()
		}
		return nil
	}
}

// writers implements diskwatch.Options.Writers.
func (n *Node) writers(dir string) []diskwatch.Writer {
	if n.phase.Load() != phaseServing {
		return nil
	}
	replicas := n.broker.Leaders().Replicas()
	return []diskwatch.Writer{
		{Dir: metadataDir(dir), Stalled: n.broker.Meta().Stalled()},
		{Dir: messagesDir(dir), Stalled: n.store.Stalled(), Broken: broken(n.store.Trouble())},
		{Dir: replicasDir(dir), Stalled: replicas.Stalled(), Broken: broken(replicas.Trouble())},
	}
}

// broken returns trouble if only a restart ends it, and nil otherwise.
func broken(trouble error) error {
	if errors.Is(trouble, store.ErrBroken) || errors.Is(trouble, journal.ErrBroken) {
		return trouble
	}
	return nil
}
