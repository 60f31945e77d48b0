package admin

import (
	"context"
	"fmt"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/history"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maxTaken bounds the messages in one answer of a get.
const maxTaken = 10_000

// PartWriter receives one part of the messages of a get, and may change it. An error ends the get.
type PartWriter func(*adminv1.GetMessagesResponse) error

type partsKey struct{}

// InParts returns a context in which an in-process GetMessages takes any count. If the messages do
// not fit into one answer, write gets all of them in parts, and the answer has none. They are settled
// only after the last part, so an error leaves them all in the queue.
func InParts(ctx context.Context, write PartWriter) context.Context {
	return context.WithValue(ctx, partsKey{}, write)
}

// getting is one call of GetMessages.
type getting struct {
	svc       *queueService
	request   *adminv1.GetMessagesRequest
	handle    queue.Handle
	bodyBytes int
	write     PartWriter // nil unless InParts

	taken     []queue.Range
	count     int // of taken
	remaining int
	part      []*adminv1.Message // not passed to write yet
	partBytes int
}

// GetMessages returns the messages to the queue if the call is canceled.
func (svc *queueService) GetMessages(ctx context.Context, r *adminv1.GetMessagesRequest) (*adminv1.GetMessagesResponse, error) {
	g, most := &getting{svc: svc, request: r}, uint32(maxTaken)
	g.write, _ = ctx.Value(partsKey{}).(PartWriter)
	if g.write != nil {
		most = math.MaxInt32
	}
	count, bodyBytes, err := bounds(r.GetCount(), 1, most, r.GetBodyBytes(), maxMessage)
	if err != nil {
		return nil, err
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	h, err := access.QueueForRead(r.GetName())
	if err == nil {
		err = svc.checkNotPaused(h.ID())
	}
	if err != nil {
		return nil, toStatus(err)
	}
	g.handle, g.bodyBytes = h, bodyBytes
	outcome := queue.Release
	defer func() {
		for _, offsets := range g.taken {
			svc.broker.Records().History().Offsets(operator(ctx), h.ID(), offsets, history.KindOf(outcome), "")
		}
		settle(ctx, h, outcome, g.taken)
	}()
	for g.count < count && ctx.Err() == nil {
		if g.full() && (g.remaining == 0 || g.write == nil) {
			break
		}
		if g.full() {
			if err := g.write(g.takePart()); err != nil {
				return nil, err
			}
		}
		p, remaining, ok, err := h.Get(false)
		if err != nil {
			return nil, toStatus(access.QueueError(err, r.GetName()))
		}
		g.remaining = remaining
		if !ok {
			break
		}
		if err := g.add(ctx, p); err != nil {
			return nil, err
		}
	}
	if err := g.finish(ctx, count); err != nil {
		return nil, err
	}
	switch r.GetAckMode() {
	case adminv1.AckMode_ACK_MODE_ACKNOWLEDGE:
		outcome = queue.Ack
	case adminv1.AckMode_ACK_MODE_REJECT:
		outcome = queue.Drop
	}
	return g.takePart(), nil
}

func (g *getting) full() bool { return len(g.part) == maxTaken || g.partBytes >= maxShown }

func (g *getting) takePart() *adminv1.GetMessagesResponse {
	out := &adminv1.GetMessagesResponse{Messages: g.part, Remaining: uint64(g.remaining)}
	g.part, g.partBytes = nil, 0
	return out
}

// add notes a message that the queue has handed out.
func (g *getting) add(ctx context.Context, p queue.Piece) error {
	g.svc.broker.Records().History().Delivered(operator(ctx), g.handle.ID(), false, p)
	g.count++
	if last := len(g.taken) - 1; last >= 0 && g.taken[last].Last+1 == p.First {
		g.taken[last].Last++
	} else {
		g.taken = append(g.taken, queue.Range{First: p.First, Last: p.First})
	}
	var rec block.Record
	if _, err := block.Parse(p.Records, p.Tail, &rec); err != nil {
		return status.Error(codes.DataLoss, err.Error())
	}
	if g.svc.broker.LikeRabbitMQ() {
		convert.RestoreCC(&rec)
	}
	g.part = append(g.part, messageOf(&rec, p.First, rec.Priority, p.Redelivered, p.Failures, g.bodyBytes))
	g.partBytes += min(len(rec.Body), g.bodyBytes) + len(rec.Properties)
	return nil
}

// finish tells the caller if it gets fewer messages than it wants and the queue has, and writes the
// last part if there were others. After an error, the messages must go back.
func (g *getting) finish(ctx context.Context, wanted int) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	name := fmt.Sprintf("queue '%s' in vhost '%s'", text(g.request.GetName()), text(g.request.GetVhost()))
	switch {
	case g.count == wanted || g.remaining == 0:
	case g.full():
		warn(ctx, fmt.Sprintf("the answer is full after %d messages, and %s has %d more", g.count, name, g.remaining))
	case g.count == 0 && g.svc.hasRate(g.handle.ID()):
		return notHere("%s has %d ready messages, but hands out none now because of max-delivery-rate: try again, or peek at them", name, g.remaining)
	default:
		warn(ctx, fmt.Sprintf("%s has %d more messages that it does not hand out now; a peek shows them", name, g.remaining))
	}
	if len(g.part) == g.count {
		return nil
	}
	if err := g.write(g.takePart()); err != nil {
		return err
	}
	if takesForGood(g.request) { // the answer does not show them
		audit.ActorOf(ctx).Removed.Add(&audit.Count{Messages: uint64(g.count)})
	}
	return nil
}

// hasRate reports whether a queue has a delivery rate.
func (svc *queueService) hasRate(id uint64) bool {
	q := svc.broker.State().QueueByID(id)
	if q == nil {
		return false
	}
	set, _ := policy.QueueSettings(tableIn(q.Arguments), svc.broker.Policies(q.VHost).ForQueue(q.Name, q.Type))
	return set.DeliveryRate.Limits()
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
