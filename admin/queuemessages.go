package admin

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Bounds of what is shown of messages.
const (
	defaultCount = 10
	maxCount     = 1000     // messages in a peek
	defaultBody  = 64 << 10 // bytes
	maxBody      = 1 << 20  // bytes of a peeked body
	maxExamined  = 10_000   // messages that a filtered peek looks at
	peekBatch    = 256
	maxShown     = 32 << 20 // body bytes at which an answer is full
	maxMessage   = 1 << 30  // bytes; exceeds any message
)

// bounds checks count and body_bytes.
func bounds(count, fallback, mostCount, body, mostBody uint32) (n int, limit int, err error) {
	if count > mostCount {
		return 0, 0, violation("count", "got %d, want at most %d", count, mostCount)
	}
	if body > mostBody {
		return 0, 0, violation("body_bytes", "got %d, want at most %d", body, mostBody)
	}
	return int(cmp.Or(count, fallback)), int(cmp.Or(body, defaultBody)), nil
}

func messageOf(r *block.Record, offset uint64, priority uint8, redelivered bool, failures uint32, limit int) *adminv1.Message {
	return &adminv1.Message{
		Exchange: text(string(r.Exchange)), RoutingKey: text(string(r.RoutingKey)), Properties: propertiesOf(r.Properties),
		Body: append([]byte(nil), r.Body[:min(len(r.Body), limit)]...), BodySize: uint64(len(r.Body)), Redelivered: redelivered,
		Offset: offset, Priority: uint32(priority), Enqueued: timeOf(r.Arrived), Expires: timeOf(r.Deadline),
		DeliveryCount: failures,
	}
}

// peeker is the engine of a queue or a stream.
type peeker interface {
	Peek(from queue.PeekFrom, limit int) ([]queue.Peeked, *uint64, error)
}

// inspect finds a queue that the caller may read. The engine is nil if another node leads it.
func (svc *queueService) inspect(access *cluster.Access, name string) (*meta.Queue, peeker, error) {
	q, engine, err := access.Inspect(name)
	if err != nil || engine != nil {
		return q, engine, err
	}
	if s := svc.broker.StreamEngine(q.ID); s != nil {
		return q, s, nil
	}
	return q, nil, nil
}

// inspectAnywhere is inspect, but returns either the engine or a client of the node that has it.
func (svc *queueService) inspectAnywhere(ctx context.Context, access *cluster.Access, name string) (*meta.Queue, peeker, adminv1.QueueServiceClient, error) {
	q, engine, err := svc.inspect(access, name)
	if err != nil || engine != nil {
		return q, engine, nil, toStatus(err)
	}
	conn, err := svc.peers.awaitLeader(ctx, q)
	if err != nil {
		return nil, nil, nil, err
	}
	if conn != nil && !fromPeer(ctx) {
		return q, nil, adminv1.NewQueueServiceClient(conn), nil
	}
	if q, engine, err = svc.inspect(access, name); err == nil && engine == nil {
		return nil, nil, nil, errMoving(q)
	}
	return q, engine, nil, toStatus(err)
}

// PeekMessages runs on the queue's leader.
func (svc *queueService) PeekMessages(ctx context.Context, r *adminv1.PeekMessagesRequest) (*adminv1.PeekMessagesResponse, error) {
	s, err := newSearch(r.GetCount(), r.GetBodyBytes(), r.GetFilter())
	if err != nil {
		return nil, err
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	q, engine, leader, err := svc.inspectAnywhere(ctx, access, r.GetName())
	if err != nil {
		return nil, err
	}
	if leader != nil {
		return leader.PeekMessages(svc.peers.forPeer(ctx), r, grpc.MaxCallRecvMsgSize(maxAnswer))
	}
	from := queue.PeekFrom{}
	switch r.GetFrom() {
	case adminv1.PeekFrom_PEEK_FROM_TAIL:
		from.Order = queue.PeekBackward
	case adminv1.PeekFrom_PEEK_FROM_OFFSET:
		from.At = &r.Offset
	}
	out, err := s.run(ctx, engine.Peek, from)
	if err != nil {
		return nil, toStatus(cmp.Or(ctx.Err(), access.QueueError(err, q.Name)))
	}
	return out, nil
}

// search is a checked request for messages.
type search struct {
	count, bodyBytes int
	filter           *messageFilter
}

func newSearch(count, bodyBytes uint32, filter *adminv1.MessageFilter) (s search, err error) {
	if s.count, s.bodyBytes, err = bounds(count, defaultCount, maxCount, bodyBytes, maxBody); err == nil {
		s.filter, err = newMessageFilter(filter)
	}
	return s, err
}

// run collects one answer from peek.
func (s search) run(ctx context.Context, peek func(queue.PeekFrom, int) ([]queue.Peeked, *uint64, error), from queue.PeekFrom) (*adminv1.PeekMessagesResponse, error) {
	out := &adminv1.PeekMessagesResponse{}
	count, limit, f, shown := s.count, s.bodyBytes, s.filter, 0
	for len(out.Messages) < count && shown < maxShown && ctx.Err() == nil {
		want := count - len(out.Messages)
		if f != nil {
			want = min(peekBatch, maxExamined-int(out.Examined))
		}
		if want <= 0 {
			break
		}
		list, next, err := peek(from, min(want, peekBatch))
		if err != nil {
			return nil, err
		}
		for i := range list {
			m := &list[i]
			if len(out.Messages) == count || shown >= maxShown { // the next request resumes here
				out.NextOffset = m.Offset
				return out, nil
			}
			out.Examined++
			if f.match(m.Record.RoutingKey, m.Record.Properties, m.Record.Body) {
				one := messageOf(&m.Record, m.Offset, m.Priority, m.Redelivered, m.Failures, limit)
				one.Ref, one.Due = refOf(m), timeOf(m.Due())
				out.Messages = append(out.Messages, one)
				shown += min(len(m.Record.Body), limit)
			}
		}
		if next == nil {
			out.End = true
			return out, nil
		}
		from.At = next
		out.NextOffset = *next
	}
	return out, ctx.Err()
}
