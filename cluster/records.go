package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/changes"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/cluster/republish"
)

// Records is what a node writes down for operators: the audit trail, the history of messages and
// the ledger of losses. All three live in the streams of one store. It is safe for concurrent use.
type Records struct {
	*core

	store   *records.Store
	history *history.Recorder
	audit   *audit.Trail
	losses  *losses.Ledger
	changes changes.Log

	// unfollowLetters is set while the history follows dead letters. Broker.mu guards it.
	unfollowLetters func()
}

// open creates the store and its writers. ownerOf returns the user who owns an exclusive queue, and
// deadLetters reports whether a queue has a dead-letter exchange.
func (rs *Records) open(ownerOf func(*meta.Queue) string, deadLetters func(*meta.Queue) bool) {
	o := &rs.opts
	rs.store = records.New(rs.storeOptions())
	rs.history = history.New(rs.store, rs.cluster.State, ownerOf, cmp.Or(o.HistoryBytes, 512<<20))
	rs.audit = audit.New(rs.store, o.AuditRetention, o.AuditBytes)
	rs.losses = losses.New(losses.Options{
		Store:       rs.store,
		Tasks:       rs.tasks,
		State:       rs.cluster.State,
		MaxAge:      o.AuditRetention,
		MaxBytes:    o.AuditBytes,
		File:        filepath.Join(o.Meta.Dir, "losses.latest"),
		UnboundFile: filepath.Join(o.Meta.Dir, "losses.unbound"),
		Clustered:   func() bool { return len(rs.cluster.Nodes()) > 1 },
		DeadLetters: deadLetters,
	})
}

func (rs *Records) storeOptions() records.Options {
	return records.Options{
		NodeID:   rs.opts.NodeID,
		NodeName: cmp.Or(rs.opts.Node.DisplayName, rs.opts.NodeID),
		Tasks:    rs.tasks,
		Dir:      rs.opts.Meta.Dir,
		Logger:   rs.log,
		State:    rs.cluster.State,
		Propose:  rs.cluster.Propose,
		Room:     rs.room,
		Handle: func(q *meta.Queue) records.Handle {
			if !rs.leaders.Recovered() { // a writer may have its first entry while the node starts
				return nil
			}
			if h := rs.leaders.StreamHandle(q); h != nil && reachesMajority(rs.core, q) {
				return h
			}
			return nil
		},
	}
}

// Store returns the streams that hold the records.
func (rs *Records) Store() *records.Store { return rs.store }

// History returns the history of messages.
func (rs *Records) History() *history.Recorder { return rs.history }

// Audit returns the audit trail.
func (rs *Records) Audit() *audit.Trail { return rs.audit }

// Changes returns the latest changes of the metadata, which are only in memory.
func (rs *Records) Changes() *changes.Log { return &rs.changes }

// Leader returns the id of the node that leads the streams of records, or "".
func (rs *Records) Leader() string {
	if g := rs.cluster.State().RecordGroup(); g != nil {
		return rs.leaders.Replicas().Leader(g.ID)
	}
	return ""
}

// followHistory applies the compiled policies of s to the history of messages. Broker.mu is held.
func (rs *Records) followHistory(s *meta.State, compiled *policies, letters *republish.Sender) {
	rs.history.Follow(s, compiled.byVHost)
	switch {
	case rs.history.On() && rs.unfollowLetters == nil:
		rs.unfollowLetters = letters.Follow(rs.history.DeadLettered)
	case !rs.history.On() && rs.unfollowLetters != nil:
		rs.unfollowLetters()
		rs.unfollowLetters = nil
	}
}

func concernsHistory(c meta.Change) bool {
	p, ok := c.Entity().(*meta.Policy)
	return ok && history.Asked(p) > 0
}

// finishTime is how long a stopping node tries to store its last records.
const finishTime = time.Second

func (rs *Records) finish(ctx context.Context) {
	limit := finishTime
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/5)
	}
	ctx, cancel := context.WithTimeout(rs.tasks.Staying(), limit)
	defer cancel()
	rs.losses.StoreAll()
	slices.Concat(rs.audit.Writers, rs.history.Writers, rs.losses.Writers).Finish(ctx)
}

// recordsFloor is the free space that records need. The first may create the journal, which takes
// several files.
func (o *Options) recordsFloor() int64 { return cmp.Or(8*o.Machine.JournalFileSize, 512<<20) }

// room implements records.Options.Room.
func (rs *Records) room() error {
	floor := rs.opts.recordsFloor()
	if free, err := rs.opts.Machine.FreeBytes(rs.opts.Meta.Dir); err == nil && free < floor {
		return fmt.Errorf("less than %d MiB of disk are free", floor>>20)
	}
	if rs.cluster.DiskAlarm() {
		return errors.New("a node has a disk alarm")
	}
	return nil
}
