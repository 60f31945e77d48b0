package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store"
)

// lostMessages is what to do when the disk has lost messages of classic queues.
var lostMessages = "the disk has lost messages of classic queues, and the log names the files: they are in a backup only " +
	fmt.Sprintf("(%s); check the disk", shell.Help("backup restore"))

// remedyOf says what to do about what keeps the node from storing messages.
func remedyOf(clusterID string, trouble error) string {
	switch {
	case broken(trouble) != nil:
		return "a write has failed: look at the disk, then restart the node"
	case groups.Remedy(clusterID, trouble) != "":
		return groups.Remedy(clusterID, trouble)
	}
	return "remove the cause; the log says when the store is well again"
}

// openStore opens the store. A member of a cluster starts with an empty one if its files are beyond
// repair, because its quorum queues need it.
func (n *Node) openStore(o store.Options) (*store.Store, error) {
	files, _ := os.ReadDir(o.Dir) // Open reports any error but a missing directory
	n.newStore = len(files) == 0
	s, err := store.Open(o)
	if !errors.Is(err, store.ErrBeyondRepair) || !membership.HasPeers(rosterFile(n.dir.Path())) {
		return s, err
	}
	dropBallast(o.Dir)
	aside := o.Dir + ".damaged"
	if failed := os.Rename(o.Dir, aside); failed != nil { // an earlier one is never deleted
		return nil, errors.Join(err, failed)
	}
	n.log.Error("the store of messages is set aside, and begins empty", "kept_as", aside, "error", err)
	n.keysLost = true
	s, err = store.Open(o)
	if err == nil {
		if err = durable.SyncDir(n.dir.Path()); err != nil {
			return nil, errors.Join(err, s.Close(context.Background()))
		}
	}
	return s, err
}

// watchDisk says what the damage found at the start has cost, starts the scrub, and ends the node
// if it cannot apply the metadata. The broker is open.
func (n *Node) watchDisk() {
	found := n.store.Stats()
	n.keysLost = (n.keysLost || found.KeysLost) && n.hasClassicQueues()
	if n.keysLost {
		n.log.Error("the store of messages was damaged and is repaired, as far as that goes", "remedy", lostMessages)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.watch.Go(func() { n.scrub(ctx, found.Damaged > 0) })
	n.watch.Go(func() {
		defer cancel()
		if tasks.Await(n.broker.Meta().Stopped(), n.stopWatch) {
			n.fatal <- n.broker.Meta().Failure()
		}
	})
}

func (n *Node) hasClassicQueues() bool {
	for q := range n.broker.State().AllQueues() {
		if q.Lasts(meta.ThroughRestart) && q.Group == 0 && q.Leader == n.dir.NodeID() {
			return true
		}
	}
	return false
}

// firstScrub bounds the time until the first pass, for nodes that restart often.
const firstScrub = 10 * time.Minute

// scrub verifies the store until ctx ends. After damage the first pass begins at once, to find the
// blocks that it has hit.
func (n *Node) scrub(ctx context.Context, damaged bool) {
	interval := n.cfg.Store.ScrubInterval
	if damaged {
		n.scrubOnce(ctx)
	}
	for pause := min(interval, firstScrub); pause > 0; pause = interval {
		if !tasks.Sleep(ctx, pause) {
			return
		}
		n.scrubOnce(ctx)
	}
}

func (n *Node) scrubOnce(ctx context.Context) {
	before := n.store.Stats().Corrupt
	if err := n.store.Scrub(ctx); err != nil && ctx.Err() == nil {
		n.log.Warn("the stored messages could not be verified", "error", err)
	}
	if found := n.store.Stats().Corrupt - before; found > 0 {
		n.log.Error("the scrub has found damaged messages", "blocks", found, "remedy", lostMessages)
	}
}

// describeDamage adds the damage since the start that the node cannot repair by itself.
func (n *Node) describeDamage(u *admin.Usage) {
	s := n.store.Stats()
	if n.keysLost || s.Corrupt > 0 || s.BadTable {
		u.Damage = fmt.Sprintf("%d damaged places in files, %d blocks of messages that cannot be read", s.Damaged, s.Corrupt)
		u.DamageRemedy = lostMessages
	}
	if s.BadTable {
		u.DamageRemedy = "restart the node, which restores a damaged table from the other files; check the disk"
	}
}
