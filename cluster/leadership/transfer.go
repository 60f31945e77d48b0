package leadership

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// transfer is the sending side of a move, and arrivals the receiving side. The queue is sent in
// parts, each durable on the target when send returns. One goroutine owns it.
type transfer struct {
	leaders  *Leaders
	handoff  *queue.Handoff
	queue    *meta.Queue
	to       string
	run      uint64    // this node's incarnation
	toRun    uint64    // the target's incarnation that holds the copy
	name     uint64    // random id of this attempt
	pausedAt time.Time // when the queue was paused
	parts    int
	last     int64        // bytes of the last part, with the bodies that were left out
	sent     int64        // bytes of all parts
	copied   atomic.Int64 // messages sent so far; read by other goroutines
}

func (l *Leaders) newTransfer(from *queue.Queue, q *meta.Queue, to string) *transfer {
	return &transfer{leaders: l, handoff: from.StartHandoff(), queue: q, to: to, run: l.cluster.Run().Incarnation, name: rand.Uint64()}
}

const (
	// transferChunk bounds the bytes of data in one request.
	transferChunk = 256 << 10
	// transferRanges bounds the ranges of requeued offsets in one request.
	transferRanges = 16 << 10
)

// stuckTime is how long the target may accept nothing, for example on a hung disk, before the move
// is aborted. Publishers are throttled during the copy, and all clients wait for its last part.
const stuckTime = 15 * time.Second

var errStuck = errors.New("takes no messages")

// copy sends the queue's content and then its changes, while it stays in service.
func (t *transfer) copy(ctx context.Context) error {
	_, err := groups.CopyRounds(func() (int64, error) {
		err := t.send(ctx, false)
		return t.last, err
	})
	return err
}

// send sends the next part. The queue must be paused if last is set.
func (t *transfer) send(ctx context.Context, last bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(t.leaders.stuckTime, func() { cancel(errStuck) })
	defer timer.Stop()
	err := t.sendPart(ctx, last, timer)
	if err != nil && errors.Is(context.Cause(ctx), errStuck) {
		return fmt.Errorf("node %s %w", t.leaders.cluster.NodeName(t.to), errStuck)
	}
	return err
}

// sendPart does the work of send. It resets timer whenever the target accepts a request.
func (t *transfer) sendPart(ctx context.Context, last bool, timer *time.Timer) error {
	// Clients wait for the last part, so it spends no round trip on an offer.
	packed := !last && t.leaders.cluster.State().Knows(meta.FeaturePacking)
	stream, err := t.open(ctx, packed)
	if err != nil {
		return err
	}
	t.last = 0
	put := func(r *peerv1.ReceiveRequest) error {
		if err := stream.Send(r); err != nil {
			return fmt.Errorf("node %s: %w", t.leaders.cluster.NodeName(t.to), reasonOf(stream, err))
		}
		timer.Reset(t.leaders.stuckTime)
		n := int64(proto.Size(r))
		t.last += n
		t.sent += n
		return nil
	}
	begin := &peerv1.Begin{Queue: t.queue.ID, Run: t.run, Durable: t.queue.Durable, Arrival: t.name, Further: t.parts > 0,
		Now: t.leaders.cluster.Clock().Now()}
	t.parts++
	if err := put(&peerv1.ReceiveRequest{Begin: begin}); err != nil {
		return err
	}
	blocks := blockSender{put: put}
	if packed {
		blocks.answer = func() (*peerv1.ReceiveResponse, error) { return t.named(stream.Recv()) }
	}
	if err := t.handoff.Send(ctx, func(k *queue.MovedBlock) error {
		if len(k.Records) > 0 {
			t.copied.Add(int64(k.Count))
		}
		return blocks.add(k)
	}); err != nil {
		return err
	}
	if err := blocks.flush(); err != nil {
		return err
	}
	t.last += blocks.omitted
	if last {
		rest, err := t.handoff.Rest()
		if err != nil {
			return err
		}
		if err := t.sendRest(put, rest); err != nil {
			return err
		}
	}
	r, err := t.named(stream.CloseAndRecv())
	if err != nil {
		return err
	}
	t.toRun = r.GetRun()
	return nil
}

// outgoingPart is the sender's end of Receive or ReceivePacked.
type outgoingPart = grpc.GenericClientStream[peerv1.ReceiveRequest, peerv1.ReceiveResponse]

func (t *transfer) open(ctx context.Context, packed bool) (*outgoingPart, error) {
	conn, err := t.leaders.network.Conn(t.to)
	if err != nil {
		return nil, err
	}
	client, part := peerv1.NewMoveServiceClient(conn), new(outgoingPart)
	if packed {
		part.ClientStream, err = client.ReceivePacked(ctx)
	} else {
		part.ClientStream, err = client.Receive(ctx)
	}
	return part, err
}

// named passes on a response of the target, and adds the target's name to an error.
func (t *transfer) named(r *peerv1.ReceiveResponse, err error) (*peerv1.ReceiveResponse, error) {
	if err != nil {
		return nil, fmt.Errorf("node %s: %s", t.leaders.cluster.NodeName(t.to), status.Convert(err).Message())
	}
	return r, nil
}

// reasonOf returns why a stream broke, which Send does not report.
func reasonOf(stream *outgoingPart, err error) error {
	if _, why := stream.CloseAndRecv(); why != nil {
		return errors.New(status.Convert(why).Message())
	}
	return err
}

// sendBlock sends k with the packed form of its records.
func sendBlock(put func(*peerv1.ReceiveRequest) error, k *queue.MovedBlock, carried, marks []byte) error {
	err := put(&peerv1.ReceiveRequest{Block: &peerv1.Block{Base: k.Base, Count: k.Count, Size: uint64(len(carried)), Gone: k.Gone,
		Redelivered: k.Redelivered, Failures: k.Failures, Marks: marks}})
	for rest := carried; err == nil && len(rest) > 0; {
		n := min(len(rest), transferChunk)
		err = put(&peerv1.ReceiveRequest{Data: rest[:n]})
		rest = rest[n:]
	}
	return err
}

func (t *transfer) sendRest(put func(*peerv1.ReceiveRequest) error, m *queue.MovedQueue) error {
	for i := range m.Subqueues {
		l := &m.Subqueues[i]
		for rest, first := l.Requeued, true; first || len(rest) > 0; first = false {
			n := min(len(rest), transferRanges)
			lane := &peerv1.Lane{Number: uint32(l.Number), Next: l.Next, Fresh: l.Fresh, Unseen: l.Fresh - l.Seen, Found: l.Found, Begin: l.Begin}
			for _, r := range rest[:n] {
				lane.Requeued = append(lane.Requeued, r.First, r.Last)
			}
			rest = rest[n:]
			if err := put(&peerv1.ReceiveRequest{Lane: lane}); err != nil {
				return err
			}
		}
	}
	for _, k := range m.Keys {
		if err := put(&peerv1.ReceiveRequest{Keys: k}); err != nil {
			return err
		}
	}
	end := &peerv1.End{Redelivered: m.Redelivered, Mark: m.Mark, Unacked: uint64(m.Unacked), Used: m.Used, Lineage: m.EngineID, Held: uint64(time.Since(t.pausedAt).Milliseconds())}
	end.Streams = m.Sequences
	for _, s := range m.Senders {
		end.Senders = append(end.Senders, s.Queue, s.Run, s.Taken)
		if len(s.Refused) > 0 {
			r := &peerv1.Refused{Sender: s.Queue, Highest: s.Highest}
			for _, n := range s.Refused {
				r.Numbers = append(r.Numbers, n.First, n.Last)
			}
			end.Refused = append(end.Refused, r)
		}
	}
	return put(&peerv1.ReceiveRequest{End: end})
}

// giveUp resumes the queue here and tells the target to delete its copy.
func (t *transfer) giveUp() {
	t.handoff.Abort()
	if t.parts > 0 {
		t.leaders.tasks.Spawn(t.forget)
	}
}

// forget tells the target that the move is cancelled, retrying until it answers or restarts.
func (t *transfer) forget() {
	l := t.leaders
	run := membership.RunOf(l.cluster.State(), t.to)
	for backoff, ok := new(tasks.Backoff), true; ok && membership.RunOf(l.cluster.State(), t.to) == run; {
		if conn, err := l.network.Conn(t.to); err == nil {
			ctx, cancel := context.WithTimeout(l.tasks.Staying(), l.opts.CommitTimeout)
			_, err = peerv1.NewMoveServiceClient(conn).Forget(ctx, &peerv1.ForgetRequest{Queue: t.queue.ID, Arrival: t.name})
			cancel()
			if err == nil {
				return
			}
		}
		ok = backoff.Wait(l.tasks.Staying())
	}
}
