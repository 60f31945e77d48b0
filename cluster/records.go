package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/history"
)

// Records returns the streams in which the broker keeps its own records.
func (b *Broker) Records() *records.Store { return b.records }

// History returns the history of messages.
func (b *Broker) History() *history.Recorder { return b.history }

// Audit returns the audit trail.
func (b *Broker) Audit() *audit.Trail { return b.audit }

// VHostID returns the meta.VHost.ID of the vhost that a was made for, or 0 if a is nil.
func (a *Access) VHostID() uint64 {
	if a == nil {
		return 0
	}
	return a.vhostID
}

// RecordsLeader returns the id of the node that leads the streams of records, or "".
func (b *Broker) RecordsLeader() string {
	if g := b.State().RecordGroup(); g != nil {
		return b.leaders.Replicas().Leader(g.ID)
	}
	return ""
}

func (b *Broker) openRecords() {
	o := records.Options{NodeID: b.opts.NodeID, NodeName: cmp.Or(b.opts.Node.DisplayName, b.opts.NodeID), Tasks: b.tasks,
		Dir: b.opts.Meta.Dir, Logger: b.log, State: b.State, Propose: b.cluster.Propose, Room: b.roomForRecords,
		Handle: func(q *meta.Queue) records.Handle {
			if h := b.leaders.StreamHandle(q); h != nil && b.reachesMajority(q) {
				return h
			}
			return nil
		}}
	b.records = records.New(o)
	b.openBins(o)
	b.history = history.New(b.records, b.State, b.ownerOf, cmp.Or(b.opts.HistoryBytes, 512<<20))
	b.audit = audit.New(b.records, b.opts.AuditRetention, b.opts.AuditBytes)
}

// ownerOf returns the key of the user whose connection to this node owns q, or "".
func (b *Broker) ownerOf(q *meta.Queue) string {
	if user, ok := b.owners.Load(q.Connection); ok && q.Owner.Node == b.opts.NodeID {
		return user.(string)
	}
	return ""
}

// followHistory applies the compiled policies of s to the history of messages. mu is held.
func (b *Broker) followHistory(s *meta.State) {
	switch b.history.Follow(s, b.policies.byVHost); {
	case b.history.On() && b.unfollowLetters == nil:
		b.unfollowLetters = b.sender.Follow(b.history.DeadLettered)
	case !b.history.On() && b.unfollowLetters != nil:
		b.unfollowLetters()
		b.unfollowLetters = nil
	}
}

func concernsHistory(c meta.Change) bool {
	p, ok := c.Entity().(*meta.Policy)
	return ok && history.Asked(p) > 0
}

// finishTime is how long a stopping node tries to store its last records.
const finishTime = time.Second

func (b *Broker) finishRecords(ctx context.Context) {
	limit := finishTime
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/5)
	}
	ctx, cancel := context.WithTimeout(b.tasks.Staying(), limit)
	defer cancel()
	b.losses.StoreAll()
	slices.Concat(b.audit.Writers, b.history.Writers, b.losses.Writers).Finish(ctx)
}

// recordsFloor is the free space that records need. The first may create the journal, which takes
// several files.
func (b *Broker) recordsFloor() int64 { return cmp.Or(8*b.opts.Machine.JournalFileSize, 512<<20) }

// roomForRecords implements records.Options.Room.
func (b *Broker) roomForRecords() error {
	floor := b.recordsFloor()
	if free, err := b.opts.Machine.FreeBytes(b.opts.Meta.Dir); err == nil && free < floor {
		return fmt.Errorf("less than %d MiB of disk are free", floor>>20)
	}
	if b.cluster.DiskAlarm() {
		return errors.New("a node has a disk alarm")
	}
	return nil
}
