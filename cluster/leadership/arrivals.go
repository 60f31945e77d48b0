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
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/clock"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// arrivals are queues that come from other nodes. What has arrived is kept until the metadata say that this node leads the queue, or that
// it never will by this attempt: the command that moves a queue names the runs of both nodes, so it does nothing once one of them
// has begun another. If this node goes down before it leads the queue, its next start deletes what has arrived.
type arrivals struct {
	cluster *membership.Cluster
	store   Log

	mu      sync.Mutex
	byQueue map[uint64]*arrival
	stamp   uint64 // the last one
}

// arrival is one attempt to move a queue here.
type arrival struct {
	*queue.IncomingQueue
	from    string
	fromRun uint64
	run     uint64    // of this node
	name    uint64    // as the sender calls it
	still   time.Time // since when the queue is held still there
	busy    bool      // a part is coming; whoever takes it in abandons the arrival if it is over
	ready   bool      // all of it is here
	over    bool      // forgotten, or replaced by another attempt
	taken   bool      // the queue has it
}

// arrivedLog marks the ids under which the log has queues that came from other nodes. Queues do not have such ids.
const arrivedLog = 1 << 62

// newLogID returns an id that the log has never had anything under, because what it had of the same queue before may still be on its way out.
func newLogID() uint64 { return rand.Uint64()>>2 | arrivedLog }

// The identity of what the log has under such an id is the queue's id and a stamp. The greatest stamp counts: what has a lesser one
// was there before the queue left.

const identityLen = 16

func (s *arrivals) identity(queue uint64) []byte {
	s.stamp = max(s.stamp+1, uint64(time.Now().UnixNano()))
	b := binary.BigEndian.AppendUint64(nil, queue)
	return binary.BigEndian.AppendUint64(b, s.stamp)
}

// logs tells which ids of the log belong to which queue.
type logs struct {
	queues map[uint64]uint64 // by id in the log
	newest map[uint64]uint64 // id in the log, by queue
}

// queueOf returns the queue of an id in the log.
func (l *logs) queueOf(id uint64) uint64 {
	if id&arrivedLog == 0 {
		return id
	}
	return l.queues[id]
}

// of returns the id in the log under which a queue is.
func (l *logs) of(queue uint64) uint64 {
	if id, ok := l.newest[queue]; ok {
		return id
	}
	return queue
}

// identify finds out which queues have come from other nodes, and takes the identities out of their states.
func (s *arrivals) identify(recovered map[uint64]*block.Recovered) *logs {
	l := &logs{queues: make(map[uint64]uint64), newest: make(map[uint64]uint64)}
	stamps := make(map[uint64]uint64)
	for id, r := range recovered {
		if id&arrivedLog == 0 || id>>63 != 0 {
			continue
		}
		for i, st := range r.States {
			if st.Desc.Base != queue.ReservedState || len(st.Value) != identityLen {
				continue
			}
			q, stamp := binary.BigEndian.Uint64(st.Value), binary.BigEndian.Uint64(st.Value[8:])
			r.States = append(r.States[:i:i], r.States[i+1:]...)
			l.queues[id] = q
			s.stamp = max(s.stamp, stamp)
			if stamp > stamps[q] {
				stamps[q], l.newest[q] = stamp, id
			}
			break
		}
	}
	return l
}

// begin takes note of an attempt, or returns the one that a further part belongs to, nil if it is over. A new attempt replaces an earlier
// one, which its sender has given up.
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

// empty returns what there is of a queue of which nothing has arrived.
func (s *arrivals) empty(q *meta.Queue) *queue.IncomingQueue {
	s.mu.Lock()
	identity := s.identity(q.ID)
	s.mu.Unlock()
	return queue.NewIncomingQueue(s.store, newLogID(), q.Durable, identity)
}

// own returns an arrival for a queue that this node leads already, in another way. It is here until it is taken, or withdrawn.
func (s *arrivals) own(q *meta.Queue) *arrival {
	a := &arrival{IncomingQueue: s.empty(q), busy: true}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byQueue[q.ID] = a
	return a
}

// offer says that all of an own arrival is there.
func (s *arrivals) offer(a *arrival) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.ready = true
}

// withdraw ends an own arrival, unless the queue has it.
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

// finish says that a part of a is here, and whether that was the last one, or that it will not come. It returns false if nobody wants
// it any more.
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

// forget ends an attempt.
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

// take returns what has arrived of a queue that this node leads now, nil if there is nothing.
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

// review gives up what this node will never lead by this attempt. It does not wait.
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

// Review gives up what comes from other nodes and will never be led here by the state s. It does not wait.
func (l *Leaders) Review(s *meta.State) {
	l.sessions.review()
	l.arrivals.review(s)
}

// callerOf returns the node that makes a call.
func callerOf(ctx context.Context) (string, error) {
	id, ok := network.Caller(ctx)
	if !ok {
		return "", status.Error(codes.Unauthenticated, "the calling node is not known")
	}
	return id.Node, nil
}

// Receive implements peerv1.MoveServiceServer.
func (m *moveService) Receive(stream grpc.ClientStreamingServer[peerv1.ReceiveRequest, peerv1.ReceiveResponse]) error {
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
	last, err := receivePart(stream, a, ahead(begin, time.UnixMilli(clock.Now())))
	if !l.arrivals.finish(begin.GetQueue(), a, err == nil, last) {
		if err == nil {
			err = errGivenUp
		}
		return status.Error(codes.Aborted, err.Error())
	}
	l.arrivals.review(l.cluster.State()) // what has changed meanwhile
	return stream.SendAndClose(&peerv1.ReceiveResponse{Run: a.run})
}

var errGivenUp = errors.New("the move was given up")

// clockNoise is how much clocks may seem to differ because a message was under way.
const clockNoise = time.Second

// ahead returns how many milliseconds the clock of this node is ahead of that of the sender.
func ahead(m *peerv1.Begin, now time.Time) int64 {
	if d := now.Sub(time.UnixMilli(m.GetNow())); m.GetNow() != 0 && d.Abs() > clockNoise {
		return d.Milliseconds()
	}
	return 0
}

// receivePart reads a part of a queue, and returns when it is durable. ahead is how far the clock of this node is ahead of the sender's, in
// milliseconds. last says that it had the end of the queue.
func receivePart(stream grpc.ClientStreamingServer[peerv1.ReceiveRequest, peerv1.ReceiveResponse], a *arrival, ahead int64) (last bool, err error) {
	var moved queue.MovedQueue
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
		case r.GetBlock() != nil:
			k, err := receiveBlock(stream, r.GetBlock())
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
					Seen: l.GetFresh() - min(l.GetUnseen(), l.GetFresh())})
			}
			for at := 0; at+1 < len(l.GetRequeued()); at += 2 {
				moved.Subqueues[i].Requeued = append(moved.Subqueues[i].Requeued, queue.Range{First: l.GetRequeued()[at], Last: l.GetRequeued()[at+1]})
			}
		case len(r.GetKeys()) > 0:
			moved.Keys = append(moved.Keys, r.GetKeys())
		case r.GetEnd() != nil:
			e := r.GetEnd()
			moved.Redelivered, moved.Mark, moved.Unacked, moved.Used = e.GetRedelivered(), e.GetMark(), int(e.GetUnacked()), e.GetUsed()
			moved.EngineID, a.still = e.GetLineage(), time.Now().Add(-time.Duration(e.GetHeld())*time.Millisecond)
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

// shiftTimes has the messages live as long as they would have on the other node. Records that are damaged are found by Put.
func shiftTimes(records []byte, ms int64) {
	for len(records) >= block.PrefixLen {
		n := block.RecordLen(records)
		block.ShiftTimes(records, ms)
		records = records[min(max(n, block.PrefixLen), len(records)):]
	}
}

// receiveBlock reads the data of a block.
func receiveBlock(stream grpc.ClientStreamingServer[peerv1.ReceiveRequest, peerv1.ReceiveResponse], k *peerv1.Block) (*queue.MovedBlock, error) {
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
	return &queue.MovedBlock{Base: k.GetBase(), Count: k.GetCount(), Records: records, Gone: k.GetGone(),
		Redelivered: k.GetRedelivered(), Failures: k.GetFailures()}, nil
}
