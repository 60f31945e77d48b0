package membership

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// A node that has withdrawn (fitness.go) has no links, but still sends beats. The others ask it why,
// so that an operator who asks any of them learns the cause.

// fitnessPoll is the interval between those questions, and how long one waits for its answer.
const fitnessPoll = time.Second

// Fitness implements peerv1.MembershipServiceServer.
func (m *membershipService) Fitness(context.Context, *peerv1.FitnessRequest) (*peerv1.FitnessResponse, error) {
	u := m.cluster.Unfit()
	if u == nil {
		return &peerv1.FitnessResponse{}, nil
	}
	return &peerv1.FitnessResponse{Cause: string(u.Cause), Reason: strings.ToValidUTF8(u.Error(), "?")}, nil
}

// followWithdrawals keeps other.unfit up to date until the node closes.
func (n *nodes) followWithdrawals() {
	c := n.cluster
	tick := clock.NewTicker(fitnessPoll)
	defer tick.Stop()
	for tasks.Await(tick.C(), c.tasks.Leaving()) {
		var asked sync.WaitGroup
		n.mu.Lock()
		for name, o := range n.others {
			if o.up || o.silent {
				o.unfit = nil
			} else {
				asked.Go(func() { n.noteFitness(name, n.askFitness(name)) })
			}
		}
		n.mu.Unlock()
		asked.Wait()
	}
}

// askFitness returns why a node is unfit, nil if it is not or does not say.
func (n *nodes) askFitness(node string) *Unfitness {
	conn, err := n.cluster.network.Conn(node)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.cluster.tasks.Staying(), fitnessPoll)
	defer cancel()
	r, err := peerv1.NewMembershipServiceClient(conn).Fitness(ctx, &peerv1.FitnessRequest{})
	if err != nil || r.GetCause() == "" {
		return nil
	}
	return &Unfitness{Cause(r.GetCause()), errors.New(r.GetReason())}
}

func (n *nodes) noteFitness(node string, u *Unfitness) {
	news := false
	n.mu.Lock()
	if o := n.others[node]; o != nil && !o.up {
		news, o.unfit = o.unfit == nil && u != nil, u
	}
	n.mu.Unlock()
	if news && u.Cause != CauseBehind { // each node is behind for a moment when it returns
		n.cluster.log.Warn("node is unfit to serve", "node", n.cluster.NodeName(node), "cause", u.Cause, "reason", u.Err)
	}
}
