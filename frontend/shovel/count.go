package shovel

import (
	"context"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	saveEvery   = time.Second
	saveTimeout = 5 * time.Second
)

// stored returns the shovel's parameter as it is now, or nil if it was deleted or set again.
func (s *shovel) stored() *meta.Parameter {
	p := s.parameter
	if now := s.links.Broker.State().Parameter(p.VHost, p.Component, p.Name); now != nil && now.Revision == p.Revision {
		return now
	}
	return nil
}

// count counts the messages that leave the source until stop is called. For a numeric
// src-delete-after it keeps the total in the metadata, at intervals and at the stop.
func (s *shovel) count(ctx context.Context, r *link.Reporter) (stop func() int64) {
	before := r.Status()
	moved := func() int64 {
		now := r.Status()
		return int64(now.Forwarded + now.Dropped - before.Forwarded - before.Dropped)
	}
	if s.deleteAfter < 0 {
		return moved
	}
	counting, cancel := context.WithCancel(ctx)
	var saving sync.WaitGroup
	saving.Go(func() {
		for tasks.Sleep(counting, saveEvery) {
			s.save(counting, s.moved+moved())
		}
	})
	return func() int64 {
		cancel()
		saving.Wait()
		s.save(context.WithoutCancel(ctx), s.moved+moved())
		return moved()
	}
}

func (s *shovel) save(ctx context.Context, total int64) {
	p := s.stored()
	if p == nil || p.Moved >= total {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	// After a failure the next save tries again. Without one, the effect is that of a crash.
	_, _ = s.links.Broker.Cluster().Propose(ctx, meta.CountMoved{Parameter: meta.Parameter{
		VHost: p.VHost, Component: p.Component, Name: p.Name, Revision: p.Revision, Moved: total}})
}
