package groups

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/store/journal"
)

// Operators do not see the group of the broker's records, and it keeps no node from leaving.
// It therefore repairs itself.

// vacateRecordsTime is how long a node that leaves waits for its replacement in that group.
const vacateRecordsTime = 15 * time.Second

// hopelessTime is how long that group may lack a leader for no visible reason before it is given up.
const hopelessTime = 5 * time.Minute

// ownForUsers is own without the group of records.
func (g *Groups) ownForUsers() []*group {
	return slices.DeleteFunc(g.own(), func(p *group) bool { return meta.IsRecordGroup(p.id) })
}

// onlyRecords reports whether the journal serves the group of records and no other.
func (g *Groups) onlyRecords() bool {
	s := g.opts.Cluster.State()
	for range s.ReplicaGroups() {
		return false
	}
	return s.RecordGroup() != nil
}

// loggerOf returns the logger for a group. The group of records logs its routine at debug level,
// because a reader would take those lines for news of a queue or stream.
func (g *Groups) loggerOf(id uint64) *slog.Logger {
	if meta.IsRecordGroup(id) {
		return slog.New(infoAsDebug{g.opts.Logger.Handler()})
	}
	return g.opts.Logger
}

type infoAsDebug struct{ slog.Handler }

func (h infoAsDebug) WithAttrs(attrs []slog.Attr) slog.Handler {
	return infoAsDebug{h.Handler.WithAttrs(attrs)}
}

func (h infoAsDebug) Handle(ctx context.Context, r slog.Record) error {
	if r.Level == slog.LevelInfo {
		if r.Level = slog.LevelDebug; !h.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

// noteTrouble stores the result of an attempt to open a group.
func (g *Groups) noteTrouble(id uint64, err *error) {
	if !meta.IsRecordGroup(id) {
		g.trouble.Store(err)
	}
}

// reviveRecords repairs a group of records that cannot elect a leader. A sole surviving voter goes
// on with its copy. In other cases the group is deleted, and the next record creates a new one.
func (g *Groups) reviveRecords(s *meta.State) {
	def := s.RecordGroup()
	var q Quorum
	if def != nil {
		q = g.Quorum(def)
	}
	left := slices.DeleteFunc(slices.Clone(q.Voters), func(v string) bool { return s.Node(v) == nil })
	j := g.written.Load()
	if !q.Leaderless || len(g.unreachable(left)) > 0 || j != nil && j.Trouble() != nil || g.opts.Cluster.DiskAlarm() {
		g.hopeful = time.Now()
		return
	}
	if member := g.member(def.ID); member != nil && slices.Equal(left, []string{g.node}) &&
		(len(q.Voters) > 1 || errors.Is(member.Fault(), raftfence.ErrMajorityLost)) {
		g.opts.Tasks.Spawn(func() { _ = g.Recover(g.opts.Tasks.Staying(), def.ID) }) // the next round tries again
	}
	if time.Since(g.hopeful) >= hopelessTime && g.opts.Cluster.Meta().IsLeader() {
		ctx, cancel := context.WithTimeout(g.opts.Tasks.Staying(), watchEvery)
		defer cancel()
		if _, err := g.opts.Cluster.Meta().Propose(ctx, meta.DropReplicaGroup{ID: def.ID}); err == nil {
			g.opts.Logger.Warn("the stored audit trail, message history and rates are lost, and start anew", "group", def.ID)
		}
	}
}

// forgetDamagedRecords deletes a single node's records if its journal has lost entries, because the
// segments would no longer match the log.
func (g *Groups) forgetDamagedRecords(s *meta.State, j *journal.Journal) error {
	def := s.RecordGroup()
	if def == nil || j.Loss() != journal.Lost {
		return nil
	}
	g.opts.Logger.Warn("the stored audit trail, message history and rates are damaged, and start anew", "group", def.ID)
	return errors.Join(replica.Forget(j, g.disk, def.ID), os.RemoveAll(string(g.segments(def.ID))))
}
