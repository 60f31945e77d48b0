package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Bounds of what is shown of messages.
const (
	defaultCount = 10
	maxCount     = 1000     // messages in a peek
	maxTaken     = 10_000   // messages in a get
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

func messageOf(r *block.Record, offset uint64, lane uint8, redelivered bool, failures uint32, limit int) *adminv1.Message {
	return &adminv1.Message{
		Exchange: text(string(r.Exchange)), RoutingKey: text(string(r.RoutingKey)), Properties: propertiesOf(r.Properties),
		Body: append([]byte(nil), r.Body[:min(len(r.Body), limit)]...), BodySize: uint64(len(r.Body)), Redelivered: redelivered,
		Offset: offset, Priority: uint32(lane), Enqueued: timeOf(r.Arrived), Expires: timeOf(r.Deadline),
		DeliveryCount: failures + uint32(r.DeliveryCount),
	}
}

// peeker is the engine of a queue or a stream.
type peeker interface {
	Peek(from queue.PeekFrom, limit int) ([]queue.Peeked, *uint64, error)
}

// inspect finds a queue that the caller may read. The engine is nil if another node leads it.
func (a *api) inspect(access *cluster.Access, name string) (*meta.Queue, peeker, error) {
	q, engine, err := access.Inspect(name)
	if err != nil || engine != nil {
		return q, engine, err
	}
	if s := a.Broker.StreamEngine(q.ID); s != nil {
		return q, s, nil
	}
	return q, nil, nil
}

// inspectAnywhere is inspect, but returns either the engine or a client of the node that has it.
func (a *api) inspectAnywhere(ctx context.Context, access *cluster.Access, name string) (*meta.Queue, peeker, adminv1.QueueServiceClient, error) {
	q, engine, err := a.inspect(access, name)
	if err != nil || engine != nil {
		return q, engine, nil, toStatus(err)
	}
	conn, err := a.awaitLeader(ctx, q)
	if err != nil {
		return nil, nil, nil, err
	}
	if conn != nil && !a.trusted {
		return q, nil, adminv1.NewQueueServiceClient(conn), nil
	}
	if q, engine, err = a.inspect(access, name); err == nil && engine == nil {
		return nil, nil, nil, errMoving(q)
	}
	return q, engine, nil, toStatus(err)
}

// PeekMessages runs on the queue's leader.
func (a *api) PeekMessages(ctx context.Context, r *adminv1.PeekMessagesRequest) (*adminv1.PeekMessagesResponse, error) {
	s, err := newSearch(r.GetCount(), r.GetBodyBytes(), r.GetFilter())
	if err != nil {
		return nil, err
	}
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return nil, err
	}
	q, engine, leader, err := a.inspectAnywhere(ctx, access, r.GetName())
	if err != nil {
		return nil, err
	}
	if leader != nil {
		return leader.PeekMessages(a.forPeer(ctx), r, grpc.MaxCallRecvMsgSize(maxAnswer))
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

// GetMessages returns the messages to the queue if the call is canceled.
func (a *api) GetMessages(ctx context.Context, r *adminv1.GetMessagesRequest) (*adminv1.GetMessagesResponse, error) {
	count, limit, err := bounds(r.GetCount(), 1, maxTaken, r.GetBodyBytes(), maxMessage)
	if err != nil {
		return nil, err
	}
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return nil, err
	}
	h, err := access.QueueForRead(r.GetName())
	if err == nil {
		err = a.checkNotPaused(h.ID())
	}
	if err != nil {
		return nil, toStatus(err)
	}
	out := &adminv1.GetMessagesResponse{}
	var taken []queue.Range
	outcome := queue.Release
	defer func() {
		for _, offsets := range taken {
			a.Broker.History().Offsets(a.operator(ctx), h.ID(), offsets, history.KindOf(outcome), "")
		}
		settle(ctx, h, outcome, taken)
	}()
	for shown := 0; len(out.Messages) < count && shown < maxShown && ctx.Err() == nil; {
		p, remaining, ok, err := h.Get(false)
		if err != nil {
			return nil, toStatus(access.QueueError(err, r.GetName()))
		}
		out.Remaining = uint64(remaining)
		if !ok {
			break
		}
		a.Broker.History().Delivered(a.operator(ctx), h.ID(), false, p)
		taken = append(taken, queue.Range{First: p.First, Last: p.First})
		var rec block.Record
		if _, err := block.Parse(p.Records, p.Tail, &rec); err != nil {
			return nil, status.Error(codes.DataLoss, err.Error())
		}
		out.Messages = append(out.Messages, messageOf(&rec, p.First, rec.Priority, p.Redelivered, p.Failures, limit))
		shown += min(len(rec.Body), limit)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	switch r.GetAckMode() {
	case adminv1.AckMode_ACK_MODE_ACKNOWLEDGE:
		outcome = queue.Ack
	case adminv1.AckMode_ACK_MODE_REJECT:
		outcome = queue.Drop
	}
	return out, nil
}

// settle waits for the queue, so that the caller's next request to any node sees the outcome.
func settle(ctx context.Context, h queue.Handle, o queue.Outcome, taken []queue.Range) {
	if len(taken) == 0 {
		return
	}
	done := make(chan struct{})
	h.Settle(&queue.Settlement{Handle: h, Outcome: o, Ranges: taken, Done: func() { close(done) }})
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// redriveTell is the number of messages between progress reports.
const redriveTell = 100

// RedriveMessages republishes each message to its origin, and removes it from the queue only after
// the confirm. A crash may duplicate a message, but never loses one.
func (a *api) RedriveMessages(r *adminv1.RedriveMessagesRequest, stream grpc.ServerStreamingServer[adminv1.RedriveMessagesResponse]) error {
	if r.Exchange != nil && r.GetOriginalExchange() {
		return violation("original_exchange", "want either this or exchange")
	}
	ctx := stream.Context()
	f, err := newMessageFilter(r.GetFilter())
	if err != nil {
		return err
	}
	access, err := a.act(ctx, r.GetVhost())
	if err != nil {
		return err
	}
	h, err := access.QueueForRead(r.GetName())
	if err == nil {
		err = a.checkNotPaused(h.ID())
	}
	if err != nil {
		return toStatus(err)
	}
	// A publisher can forge x-death, so only those who may write to any queue can bypass the exchange.
	if r.Exchange == nil && access.CheckPublish("") != nil {
		r.OriginalExchange = true
	}
	st, err := h.Status()
	if err != nil {
		return toStatus(access.QueueError(err, r.GetName()))
	}
	d := &redrive{pace: tasks.Pace(ctx.Done(), int64(r.GetRate()), 0), api: a, access: access, request: r, filter: f, handle: h}
	d.progress.Total = uint64(st.Ready)
	if c := r.GetCount(); c > 0 {
		d.progress.Total = min(d.progress.Total, c)
	}
	err = d.run(stream, uint64(st.Ready))
	settle(ctx, h, queue.Return, d.kept) // does not count as a failed delivery
	if err != nil {
		return err
	}
	return stream.Send(proto.CloneOf(&d.progress))
}

// redrive is one call of RedriveMessages.
type redrive struct {
	pace     func(messages int) bool
	api      *api
	access   *cluster.Access
	request  *adminv1.RedriveMessagesRequest
	filter   *messageFilter
	handle   queue.Handle
	progress adminv1.RedriveMessagesResponse
	kept     []queue.Range // skipped; held until the end so that they are not fetched again
}

// run examines at most ready messages.
func (d *redrive) run(stream grpc.ServerStreamingServer[adminv1.RedriveMessagesResponse], ready uint64) error {
	for looked := uint64(1); looked <= ready; looked++ {
		if c := d.request.GetCount(); c > 0 && d.progress.Sent >= c {
			return nil
		}
		if more, err := d.next(stream.Context()); !more {
			return toStatus(err)
		}
		if looked%redriveTell == 0 {
			if err := stream.Send(proto.CloneOf(&d.progress)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *redrive) keep(offset uint64, reason string) {
	d.progress.Skipped++
	d.progress.Reason = text(reason)
	if n := len(d.kept); n > 0 && d.kept[n-1].Last+1 == offset {
		d.kept[n-1].Last++
		return
	}
	d.kept = append(d.kept, queue.Range{First: offset, Last: offset})
}

// next handles one message. more is false after an error, or if the queue is empty.
func (d *redrive) next(ctx context.Context) (more bool, err error) {
	if err := cmp.Or(ctx.Err(), d.access.CheckRead(d.request.GetName())); err != nil {
		return false, err
	}
	p, _, ok, err := d.handle.Get(false)
	if err != nil {
		return false, d.access.QueueError(err, d.request.GetName())
	}
	if !ok {
		return false, d.api.checkNotPaused(d.handle.ID())
	}
	var rec block.Record
	if _, err := block.Parse(p.Records, p.Tail, &rec); err != nil {
		d.keep(p.First, "damaged: "+err.Error())
		return true, nil
	}
	if !d.filter.match(rec.RoutingKey, rec.Properties, rec.Body) {
		d.keep(p.First, "does not pass the filter")
		return true, nil
	}
	m, err := destination{from: d.request.GetName(), exchange: d.request.Exchange, originalExchange: d.request.GetOriginalExchange()}.address(&rec)
	if err == nil && m.Queue != "" && d.api.Broker.State().Queue(d.request.GetVhost(), m.Queue) == nil {
		err = fmt.Errorf("its queue '%.255s' no longer exists", m.Queue)
	}
	if err != nil {
		d.keep(p.First, err.Error())
		return true, nil
	}
	if d.request.GetDryRun() {
		d.keep(p.First, "")
		d.progress.Skipped--
		d.progress.Sent++
		return true, nil
	}
	if !d.pace(1) {
		d.keep(p.First, "")
		return false, ctx.Err()
	}
	routed, confirmed, err := d.api.publish(ctx, d.access, d.request.GetVhost(), m)
	switch {
	case err != nil:
		d.keep(p.First, err.Error())
		var amqp *wire.Error
		if !errors.As(err, &amqp) || errors.Is(err, frontend.ErrBlocked) {
			return false, err
		}
	case !routed:
		d.keep(p.First, "no queue takes it any more")
	case !confirmed:
		d.keep(p.First, "a queue refused it")
	default:
		if q := d.access.State().QueueByID(d.handle.ID()); q != nil {
			d.api.Broker.History().Changed(d.api.operator(ctx), q, history.Removed, "redriven", rec.Properties)
		}
		d.handle.Settle(&queue.Settlement{Handle: d.handle, Outcome: queue.Ack, Ranges: []queue.Range{{First: p.First, Last: p.First}}})
		d.progress.Sent++
	}
	return true, nil
}
