package node

import (
	"context"
	"log/slog"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/metrics"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/store"
)

// Most tests are outside the package, because the test cluster imports it.

var MessagesDir, MetadataDir, ReplicasDir, StampFile = messagesDir, metadataDir, replicasDir, stampFile

func (n *Node) Admin() *admin.Server        { return n.admin }
func (n *Node) Host() admin.Host            { return host{n} }
func (n *Node) Log() *slog.Logger           { return n.log }
func (n *Node) SetQueueMemory(bytes int64)  { n.memory.SetBudget(bytes) }
func (n *Node) Name() string                { return n.cfg.Node.Name }
func (n *Node) NotReady() string            { return n.notReady() }
func (n *Node) Server() *frontend.Server    { return n.server }
func (n *Node) Snapshot() *metrics.Snapshot { return n.snapshot() }
func (n *Node) Store() *store.Store         { return n.store }
func (n *Node) StoreTrouble() error         { return n.storeTrouble() }
func (n *Node) SeemShort(short bool)        { n.shortages.Store(&shortages{short, short}) }
func (n *Node) SeemStopping()               { n.phase.Store(phaseStopping) }

func (n *Node) Administrator(ctx context.Context, given auth.Credentials) error {
	_, stop, err := n.administrator(ctx, given)
	if err == nil {
		stop()
	}
	return err
}

func (n *Node) Join(ctx context.Context, address string) ([]string, error) {
	return n.join(ctx, address)
}

// RejoinTarget is fork.target for a rejoin that has chosen its queues in the state chosen.
func RejoinTarget(chosen, later *meta.State, vhost, queue string) uint64 {
	return (&fork{now: chosen}).target(later, vhost, queue)
}
