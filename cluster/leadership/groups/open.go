package groups

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Open starts this node's members and their maintenance. s must be up to date.
func (g *Groups) Open(s *meta.State) {
	g.atStart.Store(s)
	g.Follow(s)
	g.opts.Tasks.Spawn(g.openFormer)
	g.opts.Tasks.Spawn(g.watch)
}

// Follow opens the groups of which this node has become a member.
func (g *Groups) Follow(s *meta.State) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for def := range s.GroupsWithRecords() {
		if !slices.Contains(def.Members, g.node) {
			continue
		}
		p := g.of(def.ID)
		if p.opened || g.closed {
			continue
		}
		p.opened = true
		if !g.opts.Tasks.Spawn(func() { g.open(p, def) }) {
			return
		}
	}
}

// open starts this node's member of a group, retrying with backoff.
func (g *Groups) open(p *group, def *meta.ReplicaGroup) {
	for backoff := new(tasks.Backoff); ; {
		member, err := g.start(p, def)
		if err == nil {
			g.noteTrouble(p.id, nil)
			g.mu.Lock()
			closed := g.closed
			if !closed {
				p.member = member
			}
			g.mu.Unlock()
			if closed && member != nil {
				_ = member.Close() // the node is shutting down
			}
			return
		}
		remedy := cmp.Or(Remedy(g.opts.Cluster.ID(), err), "remove the cause")
		g.opts.Logger.Error("the log of replicated queues cannot be opened, trying again", "group", p.id, "error", err, "remedy", remedy)
		if g.unwanted(p) {
			return
		}
		why := fmt.Errorf("the log of quorum queues cannot be opened: %w", err)
		g.noteTrouble(p.id, &why)
		if !backoff.Wait(g.opts.Tasks.Staying()) {
			return
		}
	}
}

// unwanted reports whether a group that fails to open has been deleted or has removed this node. If
// so it deletes the local data, so that a member that is added again starts from a fresh copy.
func (g *Groups) unwanted(p *group) bool {
	wanted := func(def *meta.ReplicaGroup) bool { return def != nil && slices.Contains(def.Members, g.node) }
	if wanted(g.opts.Cluster.State().ReplicaGroup(p.id)) || g.opts.Cluster.Meta().ReadIndex(g.opts.Tasks.Staying()) != nil {
		return false
	}
	if def := g.opts.Cluster.State().ReplicaGroup(p.id); def != nil {
		g.mu.Lock()
		leader, out := p.leader, p.out
		g.mu.Unlock()
		if wanted(def) {
			return false
		}
		if !out {
			if leader != "" {
				// The leader answers with Leads.Out if the group has removed this node.
				g.opts.Cluster.Notify(leader, &peerv1.Notice{Level: &peerv1.Level{Group: p.id}})
			}
			return false
		}
	}
	g.opening.Lock()
	defer g.opening.Unlock()
	if g.journal != nil {
		if err := replica.Forget(g.journal, g.disk, p.id); err != nil {
			return false
		}
		g.deleteStraySegments(g.opts.Cluster.State())
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	p.opened, p.out = false, false
	g.noteTrouble(p.id, nil)
	return true
}

func (g *Groups) start(p *group, def *meta.ReplicaGroup) (*replica.Group, error) {
	g.opening.Lock()
	defer g.opening.Unlock()
	if g.closed {
		return nil, nil
	}
	if err := g.openJournal(meta.IsRecordGroup(p.id)); err != nil {
		return nil, err
	}
	var members []raft.Server
	if slices.Contains(def.Founders, g.node) { // the leader adds later members
		for _, m := range def.Founders {
			members = append(members, raft.Server{ID: raft.ServerID(m), Address: raft.ServerAddress(m)})
		}
	}
	var sources []string
	alone := p.alone.Load()
	if alone != nil {
		sources = *alone
	}
	member, err := openAs("replication", replica.Open, replica.Options{
		ID: p.id, Node: g.node, Members: members, Alone: alone != nil, Sources: sources,
		Transport: g.transport(p.id), Journal: g.journal, Snapshots: g.disk, Unsynced: &g.unsynced,
		Store: nodeStore{g.opts.Store, p.id}, Stored: g.storedOf(p.id),
		Timeout: g.opts.Cluster.ElectionTimeout(), Streams: def.Streams,
		Peers: func() []string { return g.peers(p.id) }, RecoveryWait: g.opts.RecoveryWait, ScrubInterval: g.opts.ScrubInterval,
		Absent: g.absent, Away: g.unreached,
		OnDamage: g.noteDamage, SharesBodies: g.sharesBodies, PacksTransfers: g.packsTransfers,
		Budget: g.opts.Budget, FitsWindows: g.fitsWindows,
		Segments: g.segmentDisk(p.id), Room: g.storeRoom(), DiskAlarm: g.diskAlarm, Volume: g.opts.Volume,
		KeepLog: g.opts.Machine.ShortLogs.Keep, SegmentSize: g.opts.Machine.ShortLogs.Segment,
		OnReplaceable: func(m *replica.Group) {
			g.opts.Tasks.Spawn(func() { g.replace(p, m) })
		},
		OnReopen: func(m *replica.Group) {
			g.opts.Tasks.Spawn(func() { g.reopen(p, m) })
		},
		OnLead: func(r *replica.LeaderLog) {
			g.opts.Tasks.Spawn(func() { g.lead(p, r) })
		},
		HandOver: func(to string) error { return g.transfer(p, to) },
		Logger:   g.loggerOf(p.id),
	})
	if err == nil {
		p.alone.Store(nil)
	}
	if err == nil && len(members) > 1 && def.Preferred == g.node && member.Standing().Last <= 1 {
		member.Stand() // the group has never had a leader; a sole member stands by itself
	}
	return member, err
}

func (g *Groups) transport(id uint64) raft.Transport {
	if n := g.opts.Cluster.Network(); n != nil {
		return n.GroupTransport(id)
	}
	_, t := raft.NewInmemTransport(raft.ServerAddress(g.node))
	return t
}

// storedOf returns the store's content at startup for the queues of a group.
func (g *Groups) storedOf(id uint64) map[uint64]*block.Recovered {
	own := map[uint64]*block.Recovered{}
	for stored, r := range g.opts.Stored() {
		if group, queue, ok := splitStoreID(stored); ok && group == id {
			own[queue] = r
		}
	}
	return own
}
