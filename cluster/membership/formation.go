package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Formation says how a node without metadata finds its cluster. Without either list it makes one of its own.
type Formation struct {
	// Join are addresses of members of a running cluster.
	Join []string
	// Initial are the addresses of all first members of a new cluster, this node's among them, the same on all of them.
	Initial []string
	// InitialWait, unless 0, is the time after which a minority of Initial founds the cluster.
	InitialWait time.Duration
	// Wait is how long a node without either list listens for a cluster that it has belonged to.
	Wait time.Duration
}

// ErrFormation says that a node cannot become part of the cluster that it is configured for.
var ErrFormation = errors.New("cluster formation")

// formation finds the cluster that a node belongs to. It knows nothing of the metadata.
type formation struct {
	Formation
	network *network.Network // nil for a node that stays alone
	log     *slog.Logger
}

// begin decides how a node without metadata begins: with a cluster of its own, or as a member of the one that it returns addresses
// of.
func (f *formation) begin(ctx context.Context) (join []string, err error) {
	switch {
	case f.network == nil:
		return nil, nil
	case len(f.Join) > 0:
		return f.Join, nil
	case len(f.Initial) > 0:
		return f.makeInitial(ctx, f.Initial)
	}
	return f.awaitCallers(ctx, f.Wait)
}

// makeInitial finds out whether this node makes the cluster. Only the first of the list does, and only when it sees more than half
// of the list and none of that is in a cluster: so it does not make a second one when it comes back with an empty disk. As
// listeners answer before, the order of starts does not matter. A node that is not in the list
// waits until the cluster is there, and joins it.
//
// With InitialWait the first node that can be reached founds the cluster instead. It waits that
// long even if it sees all others: one of them may have decided to found just before it came.
func (f *formation) makeInitial(ctx context.Context, list []string) (join []string, err error) {
	began, said := time.Now(), time.Now()
	for wait := tasks.FirstPause; ; wait = min(2*wait, maxJoinPause) {
		seen, self, first, missing := 0, false, false, []string(nil)
		waited := time.Since(began) >= f.InitialWait
		for i, address := range list {
			probe, cancel := context.WithTimeout(ctx, probeTimeout)
			id, err := f.network.Probe(probe, address)
			cancel()
			switch {
			case errors.Is(err, network.ErrSelf):
				self, first = true, first || i == 0 || f.InitialWait > 0 && seen == 0
				seen++
			case final(err):
				return nil, fmt.Errorf("%w: %s of cluster.initial: %w", ErrFormation, address, err)
			case err != nil:
				missing = append(missing, address)
			case id.Cluster != "":
				return []string{address}, nil
			default:
				seen++
			}
		}
		if first && waited && (f.InitialWait > 0 || seen > len(list)/2) {
			return f.awaitCallers(ctx, 0)
		}
		if time.Since(said) > sayAgain {
			said = time.Now()
			f.log.Warn("waiting for the first members of the cluster", "initial", list, "missing", missing,
				"this_node", f.network.Advertised(), "is_listed", self)
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w; missing of cluster.initial: %v", ErrFormation, context.Cause(ctx), missing)
		case <-time.After(wait):
		}
	}
}

const (
	probeTimeout = 2 * time.Second
	// leaderAttempt is longer than an election takes: a node without a leader after that asks whether it still is a member.
	leaderAttempt = 3 * time.Second
	voteTimeout   = 5 * time.Second
)

// check looks whether what the node is configured to join is the cluster own, which it belongs to. Addresses where nobody answers do not
// count: the node needs no one of them any more.
func (f *formation) check(ctx context.Context, own string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	foreign := make([]bool, len(f.Join))
	var probes sync.WaitGroup
	for i, address := range f.Join {
		probes.Go(func() {
			id, err := f.network.Probe(ctx, address)
			foreign[i] = errors.Is(err, network.ErrForeignCluster) || err == nil && own != "" && id.Cluster != "" && id.Cluster != own
		})
	}
	probes.Wait()
	if i := slices.Index(foreign, true); i >= 0 {
		return fmt.Errorf("%w: %s belongs to another cluster, and this node has data of its own (cluster %s): a node that joins "+
			"needs an empty data directory", ErrFormation, f.Join[i], own)
	}
	return nil
}

// lookAround has the network learn who answers at the configured addresses. Nodes that have all moved while none of them ran would not
// find each other otherwise.
func (f *formation) lookAround(ctx context.Context) {
	if f.network == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for _, address := range slices.Concat(f.Join, f.Initial) {
		probes.Go(func() {
			if _, err := f.network.Probe(ctx, address); err != nil {
				f.log.Debug("nobody of use at a configured address", "address", address, "error", err)
			}
		})
	}
	probes.Wait()
}
