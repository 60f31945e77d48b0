package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// checkStanding returns ErrRemoved if a member reports that this node is not in the cluster. It
// ignores members that are unreachable or have no leader.
func (c *Cluster) checkStanding(ctx context.Context) error {
	if c.network == nil {
		return nil
	}
	// Raft knows its configuration even while nothing is known to be committed and the state is
	// still empty.
	members, err := c.knownMembers()
	if err != nil {
		return fmt.Errorf("members of the metadata group: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, standingTimeout)
	defer cancel()
	removedFrom := make([]string, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		if m.ID == c.opts.NodeID {
			continue
		}
		asked.Go(func() {
			conn, err := c.network.Conn(m.ID)
			if err != nil {
				return
			}
			r, err := peerv1.NewMembershipServiceClient(conn).Standing(ctx, &peerv1.StandingRequest{})
			if err == nil && !r.GetMember() {
				removedFrom[i] = r.GetClusterId()
			}
		})
	}
	asked.Wait()
	if id := cmp.Or(removedFrom...); id != "" {
		return fmt.Errorf("%w: cluster %s no longer has node %s (%s); it can join again with an empty data directory",
			ErrRemoved, id, c.describe().DisplayName, c.opts.NodeID)
	}
	return nil
}

// standingTimeout bounds checkStanding.
const standingTimeout = 2 * time.Second

// ErrRemoved means that the cluster removed this node while it was unreachable.
var ErrRemoved = errors.New("this node was removed from its cluster")
