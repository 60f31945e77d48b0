package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
)

// brokerHost implements cluster.Host. The broker may call it before there is a server.
type brokerHost struct{ *Node }

func (n brokerHost) CloseConnections(match func(id uint64, vhost, user string) bool, reason error) {
	s, all := n.serving.Load(), func(c frontend.Connection) bool { return match(c.ID, c.VHost, c.User) }
	switch {
	case s == nil:
	case errors.Is(reason, meta.SwitchingOver): // links need their connections to stop without repeating messages
		s.CloseConnections(reason, func(c frontend.Connection) bool { return all(c) && !c.Direct() })
		time.AfterFunc(maxGoodbye, func() { s.CloseConnections(reason, all) })
	default:
		s.CloseConnections(reason, all)
	}
}

func (n brokerHost) PoliciesChanged() {
	if s := n.serving.Load(); s != nil {
		s.ReviewAckLimits()
	}
}

func (n brokerHost) Refuse(refuse bool) {
	if s := n.serving.Load(); s != nil {
		s.Refuse(refuse)
	}
}

func (n brokerHost) Removed(err error) {
	if !n.excluded.Swap(true) {
		n.fatal <- err
	}
}

func (n brokerHost) Draining(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxGoodbye)
	defer cancel()
	n.jobs.Yield(ctx)
}

func (n brokerHost) Needed(ctx context.Context, node string) string {
	if n.phase.Load() != phaseServing {
		return n.cfg.Node.Name + " is starting or stopping"
	}
	return n.admin.Irremovable(ctx, node)
}

// Alarmed tells the server what the nodes of the cluster are short of.
func (n brokerHost) Alarmed(names []string) {
	s := n.serving.Load()
	if s == nil {
		return
	}
	if len(names) == 0 {
		s.Unblocked()
		return
	}
	// Clients see RabbitMQ's text, "low on memory & disk".
	names = slices.SortedFunc(slices.Values(names), func(a, b string) int { return strings.Compare(b, a) })
	if reason := "low on " + strings.Join(names, " & "); n.broker.Cluster().AlarmsAreMild() {
		s.BlockedMildly(reason)
	} else {
		s.Blocked(reason)
	}
}

// Withdrawn closes all connections. The clients are better served by another node, and
// may have lost their rights.
func (n brokerHost) Withdrawn(*membership.Unfitness) {
	n.CloseConnections(func(uint64, string, string) bool { return true }, frontend.ErrUnfit)
}

func (n brokerHost) DeliverReply(vhost string, name, record, tail []byte) {
	if s := n.serving.Load(); s != nil {
		s.DeliverReply(vhost, name, record, tail)
	}
}

func (n brokerHost) HasReply(vhost string, name []byte) bool {
	s := n.serving.Load()
	return s != nil && s.HasReply(vhost, name)
}
