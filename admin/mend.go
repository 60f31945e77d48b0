package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// refOf names a message by its offset, its time of arrival and a checksum. The offset alone may
// belong to another message after a restart or a restore, or in a queue that was declared anew.
func refOf(m *queue.Peeked) string {
	r, sum := &m.Record, uint32(0)
	for _, part := range [][]byte{r.Exchange, r.RoutingKey, r.Properties, r.Body} {
		sum = crc32.Update(sum, crc32.IEEETable, part)
	}
	return fmt.Sprintf("%d-%s%08x", m.Offset, strconv.FormatInt(r.Arrived, 36), sum)
}

// holder is a queue, or the store of a delayed exchange. Either engine or leader is set.
type holder struct {
	access *cluster.Access
	def    *meta.Queue
	engine *queue.Queue
	leader adminv1.QueueServiceClient
}

// holderOf finds a holder whose messages the caller may read or, with change, remove.
func (a *api) holderOf(ctx context.Context, vhost, name string, exchange, change bool) (h holder, err error) {
	if h.access, err = a.act(ctx, vhost); err != nil {
		return h, err
	}
	if exchange {
		h.def, err = h.access.DelayStore(name, change)
	} else {
		h.def, _, err = h.access.Inspect(name)
	}
	if err = cmp.Or(err, a.Broker.State().Require(meta.FeatureMending)); err != nil {
		return h, toStatus(err)
	}
	if h.def.IsStream() {
		return h, notHere("'%s' is a stream, whose messages are never delayed or changed", name)
	}
	engine, conn, err := a.engineFor(ctx, h.def)
	if h.engine = engine; conn != nil {
		h.leader = adminv1.NewQueueServiceClient(conn)
	}
	return h, err
}

// with calls do for the message that ref names.
func (h holder) with(ref string, do func(*queue.Peeked) error) error {
	number, check, _ := strings.Cut(ref, "-")
	offset, err := strconv.ParseUint(number, 10, 64)
	if err != nil || check == "" {
		return violation("ref", "got %.100q, want the ref that a list of messages shows", ref)
	}
	m, err := h.engine.Find(offset)
	switch {
	case err != nil:
	case refOf(m) != ref:
		err = queue.ErrNotWaiting
	default:
		err = do(m)
	}
	return h.status(err)
}

// status is toStatus for the errors of the engine.
func (h holder) status(err error) error {
	switch {
	case errors.Is(err, queue.ErrNotWaiting) && h.def.Role() == meta.RoleDelay:
		return status.Error(codes.NotFound, "no delayed message has this ref: it has left, or got a new ref as its time came closer; list the messages again")
	case errors.Is(err, queue.ErrNotWaiting):
		return status.Errorf(codes.NotFound, "no message with this ref waits in queue '%s': it has left, or a consumer holds it", text(h.def.Name))
	case errors.Is(err, queue.ErrNotDelayed):
		return notHere("%v", err)
	case errors.Is(err, queue.ErrGone):
		return errMoving(h.def)
	}
	return toStatus(err)
}

// ListDelayedMessages runs on the holder's leader, like the calls below.
func (a *api) ListDelayedMessages(ctx context.Context, r *adminv1.ListDelayedMessagesRequest) (*adminv1.ListDelayedMessagesResponse, error) {
	s, err := newSearch(r.GetCount(), r.GetBodyBytes(), r.GetFilter())
	if err != nil {
		return nil, err
	}
	h, err := a.holderOf(ctx, r.GetVhost(), r.GetName(), r.GetExchange(), false)
	if err != nil {
		return nil, err
	}
	if h.leader != nil {
		return h.leader.ListDelayedMessages(a.forPeer(ctx), r, grpc.MaxCallRecvMsgSize(maxAnswer))
	}
	found, err := s.run(ctx, h.engine.PeekDelayed, queue.PeekFrom{At: r.Offset})
	if err != nil {
		return nil, h.status(err)
	}
	st, err := h.engine.Status()
	out := &adminv1.ListDelayedMessagesResponse{Messages: found.Messages, Total: uint64(st.Delayed)}
	if r.GetExchange() {
		out.Total = uint64(st.Ready)
	}
	if !found.End {
		out.NextOffset = &found.NextOffset
	}
	return out, h.status(err)
}

func (a *api) DeleteMessage(ctx context.Context, r *adminv1.DeleteMessageRequest) (*adminv1.DeleteMessageResponse, error) {
	h, err := a.holderOf(ctx, r.GetVhost(), r.GetName(), r.GetExchange(), true)
	if err != nil {
		return nil, err
	}
	if h.leader != nil {
		return h.leader.DeleteMessage(a.forPeer(ctx), r)
	}
	return &adminv1.DeleteMessageResponse{}, h.with(r.GetRef(), func(m *queue.Peeked) error {
		return a.mended(ctx, h, m, history.Removed, "deleted", h.engine.Remove(m.Offset))
	})
}

func (a *api) ReleaseMessage(ctx context.Context, r *adminv1.ReleaseMessageRequest) (*adminv1.ReleaseMessageResponse, error) {
	h, err := a.holderOf(ctx, r.GetVhost(), r.GetName(), r.GetExchange(), true)
	if err != nil {
		return nil, err
	}
	if h.leader != nil {
		return h.leader.ReleaseMessage(a.forPeer(ctx), r)
	}
	return &adminv1.ReleaseMessageResponse{}, h.with(r.GetRef(), func(m *queue.Peeked) error {
		return a.mended(ctx, h, m, history.Released, "", h.engine.EndDelay(m.Offset))
	})
}

// resendTime bounds the wait for the confirm of a moved message, during which its queue delivers
// nothing.
const resendTime = 5 * time.Second

func (a *api) MoveMessage(ctx context.Context, r *adminv1.MoveMessageRequest) (*adminv1.MoveMessageResponse, error) {
	headers, err := tableOf("set_headers", r.GetSetHeaders())
	if err != nil {
		return nil, err
	}
	h, err := a.holderOf(ctx, r.GetVhost(), r.GetName(), false, true)
	if err == nil {
		err = h.access.CheckPublish("") // here, because the leader trusts this node
	}
	if err != nil {
		return nil, toStatus(err)
	}
	if h.leader != nil {
		return h.leader.MoveMessage(a.forPeer(ctx), r)
	}
	out := &adminv1.MoveMessageResponse{}
	return out, h.with(r.GetRef(), func(found *queue.Peeked) error {
		rec, how := found.Record, "moved to "
		if r.Body != nil || len(headers) > 0 {
			how = "edited and sent to "
			if err := (convert.Edit{Body: r.Body, Headers: headers}).Apply(&rec); err != nil {
				return notHere("%v", err)
			}
		}
		m, err := destination{from: h.def.Name, queue: r.GetToQueue()}.address(&rec)
		if err != nil {
			return notHere("the message stays where it is: %v", err)
		}
		out.Queue = text(m.Queue)
		return a.mended(ctx, h, found, history.Removed, how+m.Queue, a.resend(ctx, h, found, m))
	})
}

// resend replaces a message of h by m. A failure may leave both, but never neither.
func (a *api) resend(ctx context.Context, h holder, old *queue.Peeked, m frontend.Message) error {
	messages, bytes := 1, len(m.Body)
	if m.Queue == h.def.Name {
		messages, bytes = 0, bytes-len(old.Record.Body)
	}
	if err := a.checkRoom(ctx, h.def.VHost, m.Queue, messages, bytes); err != nil {
		return err
	}
	// A caller that gives up must not leave a duplicate.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resendTime)
	defer cancel()
	sent, to := false, text(m.Queue)
	err := h.engine.Replace(ctx, old.Offset, func() error {
		routed, confirmed, err := a.publish(ctx, h.access, h.def.VHost, m)
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return status.Errorf(codes.Unavailable, "the message stays where it is: queue '%s' did not confirm it in time, but may still get a copy", to)
		case err == nil && (!routed || !confirmed):
			return notHere("the message stays where it is: queue '%s' refused it", to)
		}
		sent = err == nil
		return err
	})
	if sent && err != nil {
		return status.Errorf(codes.Unknown, "queue '%s' has the message, but the original may not have been deleted: %v", to, err)
	}
	return err
}

// checkRoom fails if a queue is missing or down, or would exceed a limit by growing that much. A
// full queue may confirm a message and drop it or another one.
func (a *api) checkRoom(ctx context.Context, vhost, name string, messages, bytes int) error {
	r, err := a.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: vhost, Name: name})
	if err != nil {
		return err
	}
	q := r.GetQueue()
	if q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN {
		return status.Errorf(codes.Unavailable, "the message stays where it is: queue '%s' is down", q.GetName())
	}
	after := map[string]int64{
		"max-length":       int64(q.GetMessagesReady()+q.GetMessagesDelayed()) + int64(messages),
		"max-length-bytes": int64(q.GetMessageBytesReady()) + int64(bytes),
	}
	for _, s := range r.GetSettings() {
		limit, err := strconv.ParseInt(s.GetValue(), 10, 64)
		if n, limits := after[s.GetKey()]; limits && err == nil && n > limit && s.GetIgnored() == "" && q.GetType() != meta.TypeStream {
			return notHere("the message stays where it is: queue '%s' would exceed its %s of %d", q.GetName(), s.GetKey(), limit)
		}
	}
	return nil
}
