package groups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/store/journal"
)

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

// reviveRecords lets the group of records go on with this node's copy if no other voter is left in
// the cluster. In any other case there is a choice between copies, which is the operator's.
func (g *Groups) reviveRecords(s *meta.State) {
	def := s.RecordGroup()
	if def == nil {
		return
	}
	q, member := g.Quorum(def), g.member(def.ID)
	if !q.Leaderless || member == nil || !slices.Equal(Remaining(s, q.Voters), []string{g.node}) {
		return
	}
	if g.written.Load().Trouble() != nil || g.opts.Cluster.DiskAlarm() {
		return
	}
	if len(q.Voters) > 1 || errors.Is(member.Fault(), raftfence.ErrMajorityLost) {
		g.opts.Tasks.Spawn(func() { _ = g.Recover(g.opts.Tasks.Staying(), def.ID) }) // the next round tries again
	}
}

// Remaining returns those of nodes that were not removed from the cluster.
func Remaining(s *meta.State, nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return s.Node(node) == nil })
}

// renewDamagedRecords lets a single node's records start anew if its journal has lost entries, because
// the segments would no longer match the log. It sets those aside. The records must hold no messages.
func (g *Groups) renewDamagedRecords(s *meta.State, j *journal.Journal) error {
	def := s.RecordGroup()
	if def == nil || j.Loss() != journal.Lost {
		return nil
	}
	dir := string(g.segments(def.ID))
	aside := fmt.Sprintf("%s.%d.damaged", dir, j.Run())
	if err := os.Rename(dir, aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	g.opts.Logger.Warn("the stored audit trail, message history and rates are damaged, and start anew", "group", def.ID, "set_aside", aside)
	return replica.Forget(j, g.disk, def.ID)
}
