package leadership

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/invariant"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// arrivals holds the queues that are being copied to this node. A copy is kept until the metadata
// makes this node the leader, or shows that the attempt cannot succeed. meta.MoveQueue names the
// runs (incarnations) of both nodes, so that is the case once either has restarted. If this node
// stops before it leads the queue, Recover deletes the copy, except after ClaimCopies.
type arrivals struct {
	cluster *membership.Cluster
	store   Log

	mu      sync.Mutex
	byQueue map[uint64]*arrival
	stamp   uint64 // highest stamp in use; see identityLen
}

// arrival is one attempt to move a queue here.
type arrival struct {
	*queue.IncomingQueue
	from     string
	fromRun  uint64
	run      uint64    // this node's incarnation
	name     uint64    // the sender's id for the attempt
	pausedAt time.Time // when the sender paused the queue
	busy     bool      // a part is being received; finish cleans up if over is set
	ready    bool      // the copy is complete
	over     bool      // cancelled, or replaced by another attempt
	taken    bool      // an engine owns the copy
}

// arrivedLog is set in the log ids of queues that were copied here. No queue id has this bit.
const arrivedLog = 1 << 62

// newLogID returns a fresh log id, because an earlier copy of the same queue may still be awaiting
// deletion.
func newLogID() uint64 { return rand.Uint64()>>2 | arrivedLog }

// identityLen is the size of the record stored with each copy: the queue id and a stamp. The copy
// with the highest stamp is current. Others date from before the queue last left.

const identityLen = 16

func (s *arrivals) identity(queue uint64) []byte {
	s.stamp = max(s.stamp+1, uint64(time.Now().UnixNano()))
	b := binary.BigEndian.AppendUint64(nil, queue)
	return binary.BigEndian.AppendUint64(b, s.stamp)
}

// logs maps between log ids and queue ids.
type logs struct {
	queues map[uint64]uint64 // queue id by log id
	newest map[uint64]uint64 // current log id by queue id
}

// queueOf returns the queue id for a log id.
func (l *logs) queueOf(id uint64) uint64 {
	if id&arrivedLog == 0 {
		return id
	}
	return l.queues[id]
}

// of returns the current log id of a queue.
func (l *logs) of(queue uint64) uint64 {
	if id, ok := l.newest[queue]; ok {
		return id
	}
	return queue
}

// identityOf returns the identity of the log with that id, and its index in r.States. The index is -1
// unless the log was copied here.
func identityOf(id uint64, r *block.Recovered) (queue, stamp uint64, index int) {
	if id&arrivedLog != 0 && id>>63 == 0 {
		for i, st := range r.States {
			if st.Desc.Base == block.ReservedState && len(st.Value) == identityLen {
				return binary.BigEndian.Uint64(st.Value), binary.BigEndian.Uint64(st.Value[8:]), i
			}
		}
	}
	return 0, 0, -1
}

// ClaimCopies makes this node the leader of the classic queues that were copied to it, so that Recover
// keeps the copies. It is for a node that cannot ask its cluster: a move is complete before its target
// has the new metadata. A copy may also be partial or outdated, so the node must serve no client.
func (l *Leaders) ClaimCopies(ctx context.Context) error {
	self := l.cluster.NodeID()
	for id, r := range l.opts.Store.Recovered() {
		queue, _, i := identityOf(id, r)
		q := l.cluster.State().QueueByID(queue)
		if i < 0 || q == nil || q.Group != 0 || q.Leader == self {
			continue
		}
		if _, err := l.cluster.Meta().Propose(ctx, meta.MoveQueue{ID: q.ID, From: q.Leader, To: self}); err != nil {
			return fmt.Errorf("keeping the copy of queue '%s' in vhost '%s': %w", q.Name, q.VHost, err)
		}
	}
	return nil
}

// identify builds the mapping from the identity records in recovered, and removes those records.
func (s *arrivals) identify(recovered map[uint64]*block.Recovered) *logs {
	l := &logs{queues: make(map[uint64]uint64), newest: make(map[uint64]uint64)}
	stamps := make(map[uint64]uint64)
	for id, r := range recovered {
		q, stamp, i := identityOf(id, r)
		if i < 0 {
			continue
		}
		r.States = append(r.States[:i:i], r.States[i+1:]...)
		l.queues[id] = q
		s.stamp = max(s.stamp, stamp)
		if stamp > stamps[q] {
			stamps[q], l.newest[q] = stamp, id
		}
	}
	return l
}

// begin registers a new attempt, replacing any earlier one, which its sender has given up. For a
// later part it returns the existing attempt, or nil if that is over.
func (s *arrivals) begin(from string, m *peerv1.Begin) *arrival {
	s.mu.Lock()
	old := s.byQueue[m.GetQueue()]
	if m.GetFurther() {
		defer s.mu.Unlock()
		if old == nil || old.from != from || old.name != m.GetArrival() || old.busy || old.ready {
			return nil
		}
		old.busy = true
		return old
	}
	a := &arrival{from: from, fromRun: m.GetRun(), run: s.cluster.Run().Incarnation, name: m.GetArrival(), busy: true}
	s.byQueue[m.GetQueue()] = a
	identity := s.identity(m.GetQueue())
	if old != nil {
		old.over = true
	}
	s.mu.Unlock()
	if old != nil && !old.busy {
		old.Abandon()
	}
	a.IncomingQueue = queue.NewIncomingQueue(s.store, newLogID(), m.GetDurable(), identity)
	return a
}

// empty returns an empty copy of q under a fresh log id.
func (s *arrivals) empty(q *meta.Queue) *queue.IncomingQueue {
	s.mu.Lock()
	identity := s.identity(q.ID)
	s.mu.Unlock()
	return queue.NewIncomingQueue(s.store, newLogID(), q.Durable, identity)
}

// own registers an arrival for a quorum queue that is becoming a classic queue on this node. It
// stays until take or withdraw.
func (s *arrivals) own(q *meta.Queue) *arrival {
	a := &arrival{IncomingQueue: s.empty(q), busy: true}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byQueue[q.ID] = a
	return a
}

// offer marks an arrival from own as complete.
func (s *arrivals) offer(a *arrival) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.ready = true
}

// withdraw unregisters an arrival from own, and deletes its copy unless an engine owns it.
func (s *arrivals) withdraw(queue uint64, a *arrival) {
	s.mu.Lock()
	if s.byQueue[queue] == a {
		delete(s.byQueue, queue)
	}
	taken := a.taken
	s.mu.Unlock()
	if !taken {
		a.Abandon()
	}
}

// finish ends the receipt of a part. here is set if it succeeded, and last if it was the final
// part. If it failed or the attempt is over, finish deletes the copy and returns false.
func (s *arrivals) finish(queue uint64, a *arrival, here, last bool) bool {
	s.mu.Lock()
	wanted := here && !a.over
	a.busy, a.ready = false, wanted && last
	if !wanted && s.byQueue[queue] == a {
		delete(s.byQueue, queue)
	}
	s.mu.Unlock()
	if !wanted {
		a.Abandon()
	}
	return wanted
}

// forget cancels an attempt.
func (s *arrivals) forget(from string, queue, name uint64) {
	s.mu.Lock()
	a := s.byQueue[queue]
	if a == nil || a.from != from || a.name != name {
		s.mu.Unlock()
		return
	}
	delete(s.byQueue, queue)
	a.over = true
	busy := a.busy
	s.mu.Unlock()
	if !busy {
		a.Abandon()
	}
}

// take removes and returns the complete copy of a queue, or nil if there is none.
func (s *arrivals) take(queue uint64) *arrival {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.byQueue[queue]
	if a == nil || !a.ready {
		return nil
	}
	delete(s.byQueue, queue)
	a.taken = true
	return a
}

// review deletes the copies whose attempts can no longer succeed. It does not block.
func (s *arrivals) review(state *meta.State) {
	s.mu.Lock()
	var ended []*arrival
	for id, a := range s.byQueue {
		q := state.QueueByID(id)
		if !a.busy && (q == nil || q.Leader != a.from || membership.RunOf(state, a.from) != a.fromRun ||
			membership.RunOf(state, s.cluster.NodeID()) != a.run) {
			delete(s.byQueue, id)
			a.over = true
			ended = append(ended, a)
		}
	}
	s.mu.Unlock()
	for _, a := range ended {
		a.Abandon()
	}
}

// Review cleans up after a metadata change. It deletes incoming copies of queues whose move can no
// longer succeed in s, and does not block.
func (l *Leaders) Review(s *meta.State) {
	l.handles.review()
	l.arrivals.review(s)
	if invariant.Checking {
		l.checkInvariants(s)
	}
}

// callerOf returns the id of the node that made an RPC.
func callerOf(ctx context.Context) (string, error) {
	id, ok := network.Caller(ctx)
	if !ok {
		return "", status.Error(codes.Unauthenticated, "the calling node is not known")
	}
	return id.Node, nil
}

// incomingPart is the target's end of Receive or ReceivePacked.
type incomingPart = grpc.BidiStreamingServer[peerv1.ReceiveRequest, peerv1.ReceiveResponse]

// Receive implements peerv1.MoveServiceServer.
func (m *moveService) Receive(stream grpc.ClientStreamingServer[peerv1.ReceiveRequest, peerv1.ReceiveResponse]) error {
	return m.ReceivePacked(&grpc.GenericServerStream[peerv1.ReceiveRequest, peerv1.ReceiveResponse]{ServerStream: stream})
}

// ReceivePacked implements peerv1.MoveServiceServer.
func (m *moveService) ReceivePacked(stream incomingPart) error {
	l := m.leaders
	caller, err := callerOf(stream.Context())
	if err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	begin := first.GetBegin()
	if begin == nil {
		return status.Error(codes.InvalidArgument, "a queue begins with begin")
	}
	if err := m.open(); err != nil {
		return err
	}
	a := l.arrivals.begin(caller, begin)
	if a == nil {
		return status.Error(codes.Aborted, errGivenUp.Error())
	}
	last, err := l.arrivals.receivePart(stream, a, ahead(begin, l.cluster.Clock().Time()))
	if !l.arrivals.finish(begin.GetQueue(), a, err == nil, last) {
		if err == nil {
			err = errGivenUp
		}
		return status.Error(codes.Aborted, err.Error())
	}
	l.arrivals.review(l.cluster.State()) // review skipped a while it was busy
	return stream.Send(&peerv1.ReceiveResponse{Run: a.run})
}

var errGivenUp = errors.New("the move was given up")

// clockNoise is the apparent clock skew that network delay can explain.
const clockNoise = time.Second

// ahead returns how many milliseconds this node's clock is ahead of the sender's.
func ahead(m *peerv1.Begin, now time.Time) int64 {
	if d := now.Sub(time.UnixMilli(m.GetNow())); m.GetNow() != 0 && d.Abs() > clockNoise {
		return d.Milliseconds()
	}
	return 0
}

// receivePart reads one part of a queue and waits until it is durable. ahead is the clock skew in
// milliseconds. last reports whether it was the final part.
func (s *arrivals) receivePart(stream incomingPart, a *arrival, ahead int64) (last bool, err error) {
	var moved queue.MovedQueue
	var bodies bodypack.Window // of the last offer
	lanes := make(map[uint32]int)
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return false, a.Flush()
		}
		if err != nil {
			return false, err
		}
		switch {
		case r.GetOffer() != nil:
			answer := new(peerv1.ReceiveResponse)
			if bodies, answer.Has, err = findOffered(s.store, r.GetOffer()); err != nil {
				return false, err
			}
			if err := stream.Send(answer); err != nil {
				return false, err
			}
		case r.GetBlock() != nil:
			k, err := receiveBlock(stream, r.GetBlock(), &bodies)
			if err != nil {
				return false, err
			}
			if ahead != 0 {
				shiftTimes(k.Records, ahead)
				queue.ShiftRetries(k.Failures, ahead)
			}
			if err := a.Put(k); err != nil {
				return false, err
			}
		case r.GetLane() != nil:
			l := r.GetLane()
			i, ok := lanes[l.GetNumber()]
			if !ok {
				i = len(moved.Subqueues)
				lanes[l.GetNumber()] = i
				moved.Subqueues = append(moved.Subqueues, queue.MovedSubqueue{Number: int(l.GetNumber()), Next: l.GetNext(), Fresh: l.GetFresh(),
					Seen: l.GetFresh() - min(l.GetUnseen(), l.GetFresh()), Found: l.GetFound(), Begin: l.GetBegin()})
			}
			for at := 0; at+1 < len(l.GetRequeued()); at += 2 {
				moved.Subqueues[i].Requeued = append(moved.Subqueues[i].Requeued, queue.Range{First: l.GetRequeued()[at], Last: l.GetRequeued()[at+1]})
			}
		case len(r.GetKeys()) > 0:
			moved.Keys = append(moved.Keys, r.GetKeys())
		case r.GetEnd() != nil:
			e := r.GetEnd()
			moved.Redelivered, moved.Mark, moved.Unacked, moved.Used = e.GetRedelivered(), e.GetMark(), int(e.GetUnacked()), e.GetUsed()
			moved.EngineID, a.pausedAt = e.GetLineage(), time.Now().Add(-time.Duration(e.GetHeld())*time.Millisecond)
			moved.Sequences = e.GetStreams()
			for s := e.GetSenders(); len(s) >= 3; s = s[3:] {
				moved.Senders = append(moved.Senders, queue.MovedSender{Queue: s[0], Run: s[1], Taken: s[2]})
			}
			for _, f := range e.GetRefused() {
				i := slices.IndexFunc(moved.Senders, func(s queue.MovedSender) bool { return s.Queue == f.GetSender() })
				for n := f.GetNumbers(); i >= 0 && len(n) >= 2; n = n[2:] {
					moved.Senders[i].Highest, moved.Senders[i].Refused = f.GetHighest(), append(moved.Senders[i].Refused, queue.Range{First: n[0], Last: n[1]})
				}
			}
			return true, a.Finish(&moved)
		}
	}
}

// shiftTimes corrects the records' timestamps by ms, which preserves their remaining TTL. Put
// detects corrupt records later.
func shiftTimes(records []byte, ms int64) {
	for len(records) >= block.PrefixLen {
		n := block.RecordLen(records)
		block.ShiftTimes(records, ms)
		records = records[min(max(n, block.PrefixLen), len(records)):]
	}
}

// receiveBlock reads the data of a block.
func receiveBlock(stream incomingPart, k *peerv1.Block, bodies *bodypack.Window) (*queue.MovedBlock, error) {
	if k.GetSize() > block.MaxRecordLen {
		return nil, fmt.Errorf("%w: block of %d bytes at offset %d", block.ErrCorrupt, k.GetSize(), k.GetBase())
	}
	records := make([]byte, 0, k.GetSize())
	for len(records) < int(k.GetSize()) {
		r, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		if len(r.GetData()) == 0 || len(records)+len(r.GetData()) > cap(records) {
			return nil, fmt.Errorf("%w: %d bytes of %d at offset %d, and then something else", block.ErrCorrupt, len(records), k.GetSize(), k.GetBase())
		}
		records = append(records, r.GetData()...)
	}
	records, err := bodies.Unpack(records, k.GetMarks())
	if err != nil {
		return nil, err
	}
	return &queue.MovedBlock{Base: k.GetBase(), Count: k.GetCount(), Records: records, Gone: k.GetGone(),
		Redelivered: k.GetRedelivered(), Failures: k.GetFailures()}, nil
}
