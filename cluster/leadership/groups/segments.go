package groups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/store/segment"
)

// streamsDir, in Options.Dir, has a directory of segments for each group of streams.
const streamsDir = "streams"

func (g *Groups) segments(id uint64) segment.Dir {
	return segment.Dir(filepath.Join(g.opts.Dir, streamsDir, strconv.FormatUint(id, 10)))
}

// SegmentBytes returns the size of this node's copies of streams.
func (g *Groups) SegmentBytes() (n int64) {
	for _, p := range g.own() {
		if member := g.member(p.id); member != nil {
			n += member.SegmentBytes()
		}
	}
	return n
}

// deleteStraySegments deletes the segments of groups for which this node has neither a log nor a
// membership. opening is held.
func (g *Groups) deleteStraySegments(s *meta.State) {
	dirs, _ := os.ReadDir(filepath.Join(g.opts.Dir, streamsDir)) // most nodes have none
	for _, dir := range dirs {
		id, err := strconv.ParseUint(dir.Name(), 10, 64)
		if def := s.ReplicaGroup(id); err != nil || slices.Contains(g.journal.Groups(), id) || def != nil && slices.Contains(def.Members, g.node) {
			continue
		}
		if err := os.RemoveAll(string(g.segments(id))); err != nil {
			g.opts.Logger.Warn("what is left of a group of streams could not be deleted", "group", id, "error", err)
		}
	}
}

// nameStream adds the name of the stream to a fault that reports damaged offsets.
func (g *Groups) nameStream(fault error) error {
	if d, ok := errors.AsType[*block.DamageError](fault); ok {
		if q := g.opts.Cluster.State().QueueByID(d.Queue); q != nil {
			return fmt.Errorf("stream '%s' in vhost '%s': %w", q.Name, q.VHost, fault)
		}
	}
	return fault
}
