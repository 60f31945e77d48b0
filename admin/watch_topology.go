package admin

import (
	"context"
	"errors"
	"hash/crc32"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A revision of the API is an index of the metadata log below a mark of the cluster. Another cluster
// behind the same address, such as a standby, thus refuses it.
const (
	indexBits = 47
	markBits  = 16 // the sum leaves out the sign of a 64-bit integer
)

func markOf(s *meta.State) uint64 {
	return uint64(crc32.ChecksumIEEE([]byte(s.ClusterID()))%(1<<markBits-1)+1) << indexBits
}

// revisionOf returns the revision of a list that shows s.
func revisionOf(s *meta.State) uint64 { return markOf(s) | s.Index() }

const (
	// partBytes is the size at which a response is full. With gRPC's own buffer, it bounds what a watcher
	// that does not read costs; see watcherMemory.
	partBytes = 16 << 10
	// revisionsAtOnce bounds how long a watcher holds the lock of the history.
	revisionsAtOnce = 256
	// watcherTurn is how long a watcher pauses for each watcher of the node, after it has sent all there is.
	// A crowd then gets more changes in each response, instead of more responses.
	watcherTurn = time.Millisecond
	// progressInterval is the longest silence. Each response also proves that the node is current.
	progressInterval = 5 * time.Second
	// maxStall is how long a watcher may leave a response unread.
	maxStall = 30 * time.Second
)

// topologyWatch is one call of WatchTopology. It holds only its place in the history.
type topologyWatch struct {
	broker   *cluster.Broker
	vhost    string // "" for all
	mark     uint64
	watchers *atomic.Int64
	send     func(*adminv1.WatchTopologyResponse) error

	index uint64 // the client has all revisions up to this one
	sent  int    // changes of the next revision that it has too
	spare []byte // the buffer of the last response, which spares a crowd most of its garbage
}

func (svc *watchService) WatchTopology(r *adminv1.WatchTopologyRequest, stream grpc.ServerStreamingServer[adminv1.WatchTopologyResponse]) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	// A list of all vhosts shows a tenant those that it may use. When that changes, no revision says so.
	if c := callerOf(ctx); r.GetVhost() == "" && !c.has(monitoring) {
		return status.Errorf(codes.PermissionDenied, "user '%s' needs the tag monitoring to watch all virtual hosts: name one", c.user.Name)
	}
	w := &topologyWatch{broker: svc.broker, vhost: r.GetVhost(), watchers: svc.watchers}
	if err := w.begin(ctx, r.GetAfterRevision()); err != nil {
		return err
	}
	w.watchers.Add(1)
	defer w.watchers.Add(-1)

	// Only the end of the call releases a blocked Send, so that runs on a goroutine of its own.
	stalled := time.NewTimer(maxStall)
	stalled.Stop()
	w.send = func(m *adminv1.WatchTopologyResponse) error {
		// An election passes within the time that CatchUp waits.
		if c := svc.broker.Cluster(); (!c.Current() || c.Leaderless() != "") && svc.broker.CatchUp(ctx) != nil {
			return status.Error(codes.Unavailable, "this node may have missed changes: try another")
		}
		stalled.Reset(maxStall)
		defer stalled.Stop()
		return stream.Send(m)
	}
	ended := make(chan error, 1)
	go func() { ended <- guard(func() error { return w.run(ctx) }) }()
	select {
	case err := <-ended:
		return err
	case <-stalled.C:
		return status.Errorf(codes.ResourceExhausted, "the reader is too slow: it has left a response unread for %v", maxStall)
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
}

// begin places w after a revision, or after the current one if that is 0.
func (w *topologyWatch) begin(ctx context.Context, revision uint64) error {
	index := revision & (1<<indexBits - 1)
	if index > w.broker.State().Index() { // it comes from a node that is ahead
		if err := w.broker.CatchUp(ctx); err != nil {
			return status.Error(codes.Unavailable, "this node has not reached that revision, and cannot catch up: try another")
		}
	}
	s := w.broker.State()
	w.mark, w.index = markOf(s), index
	switch {
	case revision == 0:
		w.index = s.Index()
	case revision != w.mark|index || index > s.Index():
		return status.Errorf(codes.OutOfRange, "revision %d is not of this cluster: list again", revision)
	}
	return nil
}

// run sends responses until ctx ends. The first comes at once.
func (w *topologyWatch) run(ctx context.Context) error {
	var last time.Time
	for {
		changes, more, err := w.next()
		if err != nil {
			return err
		}
		if len(changes) > 0 || time.Since(last) >= progressInterval {
			out := &adminv1.WatchTopologyResponse{Revision: w.mark | w.index, Fragment: w.sent > 0}
			out.ProtoReflect().SetUnknown(changes) // they are encoded already
			if err := w.send(out); err != nil {
				return err
			}
			last = time.Now()
		}
		if cap(changes) <= 2*partBytes { // Send has copied them
			w.spare = changes[:0]
		}
		if more && ctx.Err() == nil {
			continue
		}
		if err := w.awaitChange(ctx, last.Add(progressInterval)); err != nil {
			return err
		}
	}
}

// awaitChange returns after the watcher's pause, once the metadata has changed or the deadline has come.
func (w *topologyWatch) awaitChange(ctx context.Context, deadline time.Time) error {
	if tasks.Sleep(ctx, time.Duration(w.watchers.Load())*watcherTurn) {
		waiting, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		if err := w.broker.Meta().Await(waiting, w.index+1); err != nil && !errors.Is(err, meta.ErrTimeout) {
			return status.Errorf(codes.Unavailable, "this node has stopped following the metadata: %v", err)
		}
	}
	return status.FromContextError(ctx.Err()).Err()
}

// next returns the encoded changes of one response, and moves w behind them.
func (w *topologyWatch) next() (changes []byte, more bool, _ error) {
	revisions, through, ok := w.broker.Meta().Revisions(w.index, revisionsAtOnce)
	if !ok {
		return nil, false, status.Errorf(codes.OutOfRange, "revision %d is gone, and the oldest that this node can resume from is %d: list again",
			w.mark|w.index, w.mark|through)
	}
	changes = w.spare
	for _, r := range revisions {
		for _, c := range encodedChanges(r)[w.sent:] {
			if len(changes) >= partBytes {
				return changes, true, nil
			}
			if w.vhost == "" || c.vhost == w.vhost {
				changes = append(changes, c.field...)
			}
			w.sent++
		}
		w.index, w.sent = r.Index, 0
	}
	w.index = through
	return changes, len(revisions) == revisionsAtOnce, nil
}
