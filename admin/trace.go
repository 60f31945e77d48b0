package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var traceSteps = map[frontend.TraceStep]adminv1.TraceStep{
	frontend.TracePublish: adminv1.TraceStep_TRACE_STEP_PUBLISH,
	frontend.TraceRoute:   adminv1.TraceStep_TRACE_STEP_ROUTE,
	frontend.TraceEnqueue: adminv1.TraceStep_TRACE_STEP_ENQUEUE,
	frontend.TraceCommit:  adminv1.TraceStep_TRACE_STEP_COMMIT,
	frontend.TraceDeliver: adminv1.TraceStep_TRACE_STEP_DELIVER,
	frontend.TraceAck:     adminv1.TraceStep_TRACE_STEP_ACK,
}

// TraceMessages has each node report the steps of its clients and of the queues that it leads.
func (svc *messageService) TraceMessages(r *adminv1.TraceMessagesRequest, stream grpc.ServerStreamingServer[adminv1.TraceMessagesResponse]) error {
	if r.GetFilter().GetBodyContains() != "" {
		return violation("filter.body_contains", "want nothing: bodies are not looked into")
	}
	filter, err := newMessageFilter(r.GetFilter())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(stream.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer cancel()
	f := newFeed[*adminv1.TraceMessagesResponse]()
	match := func(vhost string, exchange, routingKey, properties []byte) bool {
		return (r.GetVhost() == "" || vhost == r.GetVhost()) && (r.Exchange == nil || string(exchange) == r.GetExchange()) &&
			filter.match(routingKey, properties, nil)
	}
	node := ownName(svc.broker)
	stop := svc.amqp.Follow(&frontend.Tracer{Match: match, Emit: func(m frontend.Traced) {
		if q := r.GetQueue(); q == "" || m.Queue == q || m.Queue == "" && slices.Contains(m.Queues, q) {
			f.put(tracedOf(node, &m))
		}
	}})
	defer stop()
	stopLetters := svc.broker.FollowDeadLetters(func(l *republish.Letter) {
		if match(l.VHost, l.Exchange, l.RoutingKey, l.Properties) && (r.GetQueue() == "" || l.Queue == r.GetQueue()) {
			f.put(letterOf(node, l))
		}
	})
	defer stopLetters()
	if !r.GetLocalOnly() {
		follow(ctx, svc.peers, &others, func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[adminv1.TraceMessagesResponse], error) {
			return adminv1.NewMessageServiceClient(conn).TraceMessages(ctx, &adminv1.TraceMessagesRequest{Vhost: r.GetVhost(), Filter: r.GetFilter(),
				Exchange: r.Exchange, Queue: r.GetQueue(), LocalOnly: true})
		}, f.put)
	}
	if err := begin(stream); err != nil {
		return err
	}
	return f.serve(ctx, stream.Send)
}

func tracedOf(node string, m *frontend.Traced) *adminv1.TraceMessagesResponse {
	out := &adminv1.TraceMessagesResponse{
		Time: timestamppb.New(m.Time), Step: traceSteps[m.Step], Node: node, Vhost: text(m.VHost), Exchange: text(m.Exchange),
		RoutingKey: text(m.RoutingKey), Queue: text(m.Queue), MessageId: text(m.MessageID), CorrelationId: text(m.CorrelationID),
		Connection: text(m.Connection), Channel: uint32(m.Channel), User: text(m.User), BodySize: uint64(m.BodySize),
		Headers: fieldsOf(m.Headers), Redelivered: m.Redelivered,
	}
	if m.Step == frontend.TraceRoute {
		out.Queues = texts(m.Queues)
	}
	return out
}

func letterOf(node string, l *republish.Letter) *adminv1.TraceMessagesResponse {
	out := &adminv1.TraceMessagesResponse{
		Time: timestamppb.New(time.Now()), Step: adminv1.TraceStep_TRACE_STEP_DEAD_LETTER, Node: node, Vhost: text(l.VHost),
		Exchange: text(string(l.Exchange)), RoutingKey: text(string(l.RoutingKey)), Queue: text(l.Queue), BodySize: uint64(l.BodySize),
	}
	if p, err := wire.ParseProperties(l.Properties); err == nil {
		out.MessageId, out.CorrelationId = text(p.MessageID), text(p.CorrelationID)
	}
	for _, t := range l.Targets {
		out.Queues = append(out.Queues, text(t.Def.Name))
	}
	return out
}
