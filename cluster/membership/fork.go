package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/internal/shell"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// RejoinRemedy is what to do about a node on the smaller side of a fork.
var RejoinRemedy = "stop that node, let it rejoin with its messages (" + shell.Server("rejoin --help") + "), and start it"

// Fork is another node whose metadata is not that of this node.
type Fork struct {
	Node string // its id
	// Index is one at which the two states differ, or 0 if only the node has noticed.
	Index uint64
	// Smaller means that the node has found itself on the smaller side, and has withdrawn.
	Smaller bool
}

// Forks returns the nodes whose metadata differs from this node's, by id.
func (c *Cluster) Forks() (list []Fork) {
	h := c.history
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range h.peers {
		if (w.differsAt != 0 || w.forked) && (!h.settled.Load() || c.meta.State().Node(w.node) != nil) {
			list = append(list, Fork{w.node, w.differsAt, w.forked})
		}
	}
	slices.SortFunc(list, func(a, b Fork) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// NeverHad reports whether the cluster is known not to have passed through a state. This node must be
// caught up. It asks the others, because a snapshot comes without the hashes of earlier states.
func (c *Cluster) NeverHad(ctx context.Context, state meta.StateHash) (bool, error) {
	if s := c.meta.State(); state.Index == 0 || state.Index > s.Index() {
		return state.Index != 0, nil
	}
	var failure error
	answered := false
	for _, node := range slices.Concat(c.Reached(), c.meta.Voters()) {
		if node == c.opts.NodeID {
			continue
		}
		h, err := c.historyAt(ctx, node, state.Index)
		if err != nil && status.Code(err) != codes.Unimplemented {
			failure = fmt.Errorf("asking node %s for its history: %w", c.NodeName(node), err)
		} else if answered = true; h.GetIndex() == state.Index && h.GetHashVersion() == meta.HashVersion && !h.GetForked() {
			return h.GetHash() != state.Hash, nil
		}
	}
	if answered {
		return false, context.Cause(ctx)
	}
	return false, failure
}

// historyAt asks a node for its hash at index. The request has no hash version, so the node does not
// take it for this node's state.
func (c *Cluster) historyAt(ctx context.Context, node string, index uint64) (*peerv1.History, error) {
	conn, err := c.network.Conn(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.CommitTimeout)
	defer cancel()
	r, err := peerv1.NewHistoryServiceClient(conn).Compare(ctx, &peerv1.CompareRequest{History: &peerv1.History{Index: index}})
	return r.GetHistory(), err
}

func encodeHistory(s meta.StateHash, forked bool) *peerv1.History {
	return &peerv1.History{Index: s.Index, Hash: s.Hash, HashVersion: meta.HashVersion, Forked: forked}
}

// check compares the hash of a node with this node's at the same index. The verdict stands until
// the two are found equal at that index or a later one.
func (h *history) check(w *witness, theirs *peerv1.History) {
	if theirs == nil {
		return
	}
	c := h.cluster
	own := c.meta.Hash(theirs.GetIndex())
	same := own.Index != 0 && own.Index == theirs.GetIndex() && theirs.GetHashVersion() == meta.HashVersion
	h.mu.Lock()
	w.forked = theirs.GetForked()
	differs := same && own.Hash != theirs.GetHash() && w.differsAt == 0
	if differs {
		w.differsAt = own.Index
	} else if same && own.Hash == theirs.GetHash() && own.Index >= w.differsAt {
		w.differsAt = 0
	}
	h.mu.Unlock()
	if differs {
		c.log.Error("the metadata of another node differs from that of this one", "node", c.NodeName(w.node), "index", own.Index,
			"remedy", fmt.Sprintf("%s names the node that must rejoin", shell.Offer(c.ID(), "doctor")))
		h.judgeFork()
	}
}

// MayReplace implements meta.Witnesses.
func (h *history) MayReplace(leader string) bool {
	if !h.awaitAsked() {
		return false
	}
	w := h.witness(leader)
	answered := h.ask(w)
	h.mu.Lock()
	defer h.mu.Unlock()
	return answered && w.differsAt == 0
}

// judgeFork makes this node unfit if it refuses the leader of a majority, or differs from a majority
// of the voters. The verdict stands as long as the process runs: the others would overwrite the
// replicas of a node that came back while one of them restarts.
func (h *history) judgeFork() {
	c := h.cluster
	why := c.meta.Forked()
	if forks := c.Forks(); why == nil && len(forks) > 0 {
		voters := c.meta.Voters()
		forks = slices.DeleteFunc(forks, func(f Fork) bool { return f.Smaller || !slices.Contains(voters, f.Node) })
		if len(forks) > len(voters)/2 {
			why = fmt.Errorf("%w: its state at index %d differs from that of %d of %d voters", raftfork.ErrForked,
				forks[0].Index, len(forks), len(voters))
		}
	}
	if why == nil || h.forked.Load() != nil {
		return
	}
	why = fmt.Errorf("the metadata of node %s: %w; %s", c.describe().DisplayName, why, RejoinRemedy)
	if h.forked.CompareAndSwap(nil, &why) {
		c.SetUnfit(CauseForked, why)
	}
}

// err returns the verdict of judgeFork. h may be nil.
func (h *history) err() error {
	if h == nil || h.forked.Load() == nil {
		return nil
	}
	return *h.forked.Load()
}
