package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/admin/majority"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// errNeeded is wrapped by the refusal to let a node go.
var errNeeded = errors.New("a majority needs the node")

const (
	// spareTime is how long a caller without a deadline waits until a node can be spared.
	spareTime = 30 * time.Second
	// removeTime bounds the same for a node that is down: its groups may be electing leaders.
	removeTime = 10 * time.Second
	// sparePause is the minimum time between checks. Up to as much is added at random.
	sparePause = 250 * time.Millisecond
)

// need says what has no majority without a node.
type need struct {
	reason  string // "" if the node can be spared
	passing bool   // waiting may help
	groups  []uint64
}

// departures lets a node stop, leave or be removed only if the majorities can do without it.
type departures struct {
	broker  *cluster.Broker
	amqp    *frontend.Server
	log     *slog.Logger
	members *memberService
}

// Needed says what would have no majority if this node stopped, "" if there is nothing.
// ids are the replica groups among that.
func (s *Server) Needed(ctx context.Context) (reason string, ids []uint64) {
	n := s.departures.needOf(ctx, s.opts.Broker.NodeID(), majority.Stop)
	return n.reason, n.groups
}

// Irremovable says what would have no majority if a node that is down were removed, "" for nothing.
func (s *Server) Irremovable(ctx context.Context, node string) string {
	return s.departures.needOf(ctx, node, majority.Remove).reason
}

// needOf asks the members of all groups whether they can do without a node.
func (dep *departures) needOf(ctx context.Context, node string, way majority.Way) (n need) {
	s, d := dep.broker.State(), majority.Departure{Node: dep.broker.Cluster().NodeName(node), Way: way, Nodes: nodesOf(dep.broker)}
	queues := 0
	for _, g := range dep.members.survey(ctx, s) {
		short, lacks := g.shortfall(s, d)
		if short == nil {
			continue
		}
		grows := way != majority.Remove && len(s.DueMembers(g.def)) > len(g.def.Members)
		n.groups, n.passing = append(n.groups, g.def.ID), n.passing || !short.Lasting || grows
		if g.sample.Hidden() {
			n.reason = cmp.Or(n.reason, fmt.Sprintf("%s would have no %s (%s)", doctor.ContentsOf(s, g.def.ID), lacks, short.Reason))
			continue
		}
		queues += s.QueuesInGroup(g.def.ID)
		n.reason = fmt.Sprintf("%d quorum queues would have no majority, such as '%s' in vhost '%s' (%s)",
			queues, text(g.sample.Name), text(g.sample.VHost), short.Reason)
	}
	// A removal is a change of the metadata, which fails by itself without a majority.
	if short := d.Metadata(); short != nil && way != majority.Remove {
		n.passing = n.passing || !short.Lasting
		n.reason = fmt.Sprintf("the metadata of the cluster would have no majority (%s)", short.Reason)
	}
	return n
}

// shortfall returns nil if a group can bear a departure, and else also what it would lack. Messages
// need a majority. Other records wait on their nodes while they have none, and need only a copy.
func (g *surveyed) shortfall(s *meta.State, d majority.Departure) (short *majority.Shortfall, lacks string) {
	if g.err != nil {
		return &majority.Shortfall{Reason: g.err.Error(), Lasting: true}, "majority"
	}
	if s.HoldsMessages(g.def.ID) {
		short = d.Group(g.members)
	}
	if short == nil && meta.IsRecordGroup(g.def.ID) {
		return d.LastCopy(g.members), "whole copy"
	}
	return short, "majority"
}

// awaitSpared calls look until it finds that a node can be spared, for as long as wait. Errors: a
// refusal with errNeeded, and those of look.
func (dep *departures) awaitSpared(ctx context.Context, node string, wait time.Duration, look func() (need, error)) error {
	for end := time.Now().Add(wait); ; {
		n, err := look()
		if err != nil || n.reason == "" {
			return err
		}
		pause := sparePause + rand.N(sparePause)
		if !n.passing || time.Until(end) < pause {
			return &groups.Refusal{What: errNeeded, Later: n.passing,
				Reason: fmt.Sprintf("without %s %s; --force accepts that", dep.broker.Cluster().NodeName(node), n.reason)}
		}
		if !tasks.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}

// claimDeparture marks this node as drained if it can be spared, and else says what needs it.
//
// Nodes that are drained at the same time must not count on each other. So each commits its mark
// and then looks again: the later of two marks sees the earlier one, and its node steps back. If
// both step back, the random pause of awaitSpared parts them.
func (dep *departures) claimDeparture(ctx context.Context, way majority.Way) (need, error) {
	c, self := dep.broker.Cluster(), dep.broker.NodeID()
	claimed := c.Draining(self)
	n := dep.needOf(ctx, self, way)
	for _, id := range n.groups {
		if def := c.State().ReplicaGroup(id); def != nil && n.passing {
			dep.broker.Leaders().Replicas().ReplaceDrained(ctx, def)
		}
	}
	if n.reason != "" || claimed {
		return n, nil
	}
	_, err := c.Propose(ctx, meta.SetDraining{Node: self, Draining: true})
	if err == nil {
		n = dep.needOf(ctx, self, way)
	}
	if err != nil || n.reason != "" { // a proposal that failed may have been committed
		err = errors.Join(err, dep.dropClaim(ctx))
	}
	return n, err
}

// dropClaim undoes claimDeparture, unless the drain has begun.
func (dep *departures) dropClaim(ctx context.Context) error {
	if dep.amqp.Refusing() {
		return nil
	}
	_, err := dep.broker.Cluster().Propose(context.WithoutCancel(ctx), meta.SetDraining{Node: dep.broker.NodeID()})
	return err
}

// awaitDrainable waits until this node may be drained, and tells the client what it waits for.
func (dep *departures) awaitDrainable(ctx context.Context, r *adminv1.DrainNodeRequest, send func(*adminv1.DrainNodeResponse) error) error {
	wait, told := r.GetWait().AsDuration(), ""
	if r.GetWait() == nil && !r.GetForce() {
		wait = groups.Patience(ctx, spareTime)
	}
	err := dep.awaitSpared(ctx, dep.broker.NodeID(), wait, func() (need, error) {
		n, err := dep.claimDeparture(ctx, majority.Stop)
		if err == nil && n.passing && wait > 0 && n.reason != told {
			told = n.reason
			err = send(&adminv1.DrainNodeResponse{Step: "waiting, because without the node " + told, Waiting: true})
		}
		return n, err
	})
	if errors.Is(err, errNeeded) && r.GetForce() {
		dep.log.Warn("the node is drained by force", "reason", err)
		return nil
	}
	return err
}

// leave takes this node out of its cluster once the others keep their majorities by themselves.
func (dep *departures) leave(ctx context.Context, force bool) (moved int, err error) {
	self := dep.broker.NodeID()
	if !force {
		look := func() (need, error) { return dep.claimDeparture(ctx, majority.Leave) }
		if err := dep.awaitSpared(ctx, self, groups.Patience(ctx, spareTime), look); err != nil {
			return 0, err
		}
	}
	if moved, err = dep.broker.Leaders().Leave(ctx, force); err != nil && dep.broker.Cluster().Draining(self) {
		err = errors.Join(err, dep.dropClaim(ctx))
	}
	return moved, err
}

// awaitRemovable returns when the groups of a node that is down can take its vote away. A removed
// node never comes back, so a group that needs it would stand still for ever.
func (dep *departures) awaitRemovable(ctx context.Context, node string, force bool) error {
	if force || dep.broker.Cluster().Reachable(node) { // the removal refuses a node that runs
		return nil
	}
	return dep.awaitSpared(ctx, node, min(removeTime, groups.Patience(ctx, removeTime)), func() (need, error) {
		return dep.needOf(ctx, node, majority.Remove), nil
	})
}
