package membership

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// stampEvery is how often a node looks for writes. A rollback by less than that can go unnoticed.
	stampEvery = 500 * time.Millisecond
	// compareEvery is how often nodes compare their metadata while nothing changes.
	compareEvery = 10 * time.Second
	// compareTimeout bounds a call, and so the time for which a hung node delays a start.
	compareTimeout = time.Second
)

// history compares this node's past with what the other nodes know. It finds a rollback of this
// node by the stamps (rollback.go), and a fork of the metadata by its hash (fork.go).
type history struct {
	peerv1.UnimplementedHistoryServiceServer
	cluster *Cluster
	stamps  *stamps
	asked   chan struct{} // closed when each node has been asked once, with or without success

	judging  sync.Mutex  // held while a rollback is acted on, and while settled is set
	settled  atomic.Bool // the node has caught up with a leader
	rollback atomic.Pointer[Rollback]
	forked   atomic.Pointer[error] // see judgeFork

	mu    sync.Mutex
	peers map[string]*witness // also removed nodes: one that returns may remember a stamp
}

// witness is another node, as history sees it.
type witness struct {
	node  string
	heard atomic.Bool          // it has answered this process
	busy  atomic.Bool          // run has started a call that has not ended
	last  atomic.Pointer[news] // what the last call has told it; nil if that failed

	calling tasks.Mutex // held during a call, and guards since
	since   uint64      // the greatest stamp of this node that it may rightly remember

	// differsAt is an index at which its metadata differs from this node's, or 0. forked is its own
	// verdict. history.mu guards both.
	differsAt uint64
	forked    bool
}

// news is what a call tells another node.
type news struct {
	stamp  uint64
	state  meta.StateHash
	forked bool
	at     time.Time
}

// newHistory returns nil for a node that can have no peers, or has no file for its stamps.
func newHistory(c *Cluster) *history {
	if c.network == nil || c.opts.StampFile == "" {
		return nil
	}
	h := &history{cluster: c, stamps: loadStamps(c.opts.StampFile, c.clock), asked: make(chan struct{}), peers: map[string]*witness{}}
	peerv1.RegisterHistoryServiceServer(c.network.Server(), h)
	return h
}

func (h *history) witness(node string) *witness {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.peers[node] == nil {
		h.peers[node] = &witness{node: node, since: h.stamps.found.Own}
	}
	return h.peers[node]
}

// witnesses returns the other nodes, and forgets the stamps of those that have been removed.
func (h *history) witnesses() (list []*witness) {
	c := h.cluster
	nodes := c.peers()
	if h.settled.Load() {
		nodes = nil
		for n := range c.meta.State().Nodes() {
			if n.Name != c.opts.NodeID {
				nodes = append(nodes, n.Name)
			}
		}
		h.stamps.keepOnly(nodes)
	}
	for _, node := range nodes {
		list = append(list, h.witness(node))
	}
	return list
}

// run asks the other nodes once the metadata is open, and keeps them informed until the node stops.
func (h *history) run() {
	c := h.cluster
	var first sync.WaitGroup
	for _, w := range h.witnesses() {
		first.Go(func() { h.compare(w) })
	}
	first.Wait()
	close(h.asked)
	c.tasks.Spawn(h.keepStamps) // apart, so that a disk that hangs stops no comparison

	tick := clock.NewTicker(stampEvery)
	defer tick.Stop()
	for tasks.Await(tick.C(), c.tasks.Leaving()) {
		h.judgeFork()
		h.tell()
	}
}

// tell starts a call to each node for which there is news.
func (h *history) tell() {
	now := h.news()
	for _, w := range h.witnesses() {
		if last := w.last.Load(); last != nil && time.Since(last.at) < compareEvery {
			if now.at = last.at; now == *last {
				continue
			}
		}
		if !w.busy.Swap(true) {
			h.cluster.tasks.Spawn(func() {
				defer w.busy.Store(false)
				h.compare(w)
			})
		}
	}
}

// keepStamps advances the stamp after writes, and saves those of the other nodes. The stamp stays
// as it is until the node has settled, so that one that stops before that is found out again.
func (h *history) keepStamps() {
	c := h.cluster
	tick := clock.NewTicker(stampEvery)
	defer tick.Stop()
	var stamped uint64 // the result of writes at the last stamp
	for leaving := false; !leaving; {
		leaving = !tasks.Await(tick.C(), c.tasks.Leaving())
		writes := stamped
		if h.settled.Load() && !leaving && len(h.witnesses()) > 0 {
			writes = h.writes()
		}
		if err := h.stamps.save(writes != stamped); err != nil {
			c.log.Debug("the stamp of the data directory cannot be written", "error", err)
		} else if writes != stamped {
			stamped = writes
			h.tell()
		}
	}
}

// writes returns a number other than 0 that changes when the node writes to its data directory.
func (h *history) writes() uint64 {
	n := 1 + h.cluster.meta.State().Index()
	if more := h.cluster.opts.Writes; more != nil {
		n += more()
	}
	return n
}

func (h *history) news() news {
	stamp, _ := h.stamps.read()
	return news{stamp: stamp, state: h.cluster.meta.Hash(math.MaxUint64), forked: h.forked.Load() != nil, at: time.Now()}
}

// compare makes one call to a node, and reports whether it has answered. A node of an earlier
// release answers that it knows nothing.
func (h *history) compare(w *witness, options ...grpc.CallOption) bool {
	c := h.cluster
	conn, err := c.network.Conn(w.node)
	if err != nil {
		return false
	}
	w.calling.Lock()
	defer w.calling.Unlock()
	ctx, cancel := context.WithTimeout(c.tasks.Staying(), compareTimeout)
	defer cancel()
	told, since := h.news(), w.since
	if w.last.Load() == nil {
		// Only ask. A stamp that may or may not arrive would raise since without an answer.
		told.stamp = 0
	}
	w.since = max(since, told.stamp)
	r, err := peerv1.NewHistoryServiceClient(conn).Compare(ctx,
		&peerv1.CompareRequest{Stamp: told.stamp, Since: since, History: encodeHistory(told.state, told.forked)}, options...)
	if err != nil && status.Code(err) != codes.Unimplemented || !h.judgeRollback(w, since, r) {
		w.last.Store(nil)
		return false
	}
	if r.GetStamp() > since { // it has not taken the new stamp
		w.since, told.stamp = max(w.since, r.GetStamp()), 0
	}
	h.check(w, r.GetHistory())
	w.heard.Store(true)
	w.last.Store(&told)
	return true
}

// ask is compare for a node that has just sent a message, and to which gRPC may not have
// reconnected yet.
func (h *history) ask(w *witness) bool {
	if conn, err := h.cluster.network.Conn(w.node); err == nil {
		conn.ResetConnectBackoff()
	}
	return h.compare(w, grpc.WaitForReady(true))
}

// Compare implements peerv1.HistoryServiceServer. It waits for no write.
func (h *history) Compare(ctx context.Context, r *peerv1.CompareRequest) (*peerv1.CompareResponse, error) {
	c := h.cluster
	caller, ok := network.Caller(ctx)
	if !ok {
		return nil, status.Error(codes.Unauthenticated, "the calling node is not known")
	}
	answer := &peerv1.CompareResponse{Stamp: h.stamps.remember(caller.Node, r.GetStamp(), r.GetSince())}
	if c.isOpen() {
		h.check(h.witness(caller.Node), r.GetHistory())
		answer.Run = RunOf(c.meta.State(), caller.Node)
		answer.History = encodeHistory(c.meta.Hash(r.GetHistory().GetIndex()), h.forked.Load() != nil)
	}
	return answer, nil
}
