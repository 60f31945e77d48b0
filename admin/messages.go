package admin

import (
	"cmp"
	"context"
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// messageService implements adminv1.MessageServiceServer.
type messageService struct {
	adminv1.UnsafeMessageServiceServer
	broker *cluster.Broker
	amqp   *frontend.Server
	peers  *peers
}

func (svc *messageService) PublishMessage(ctx context.Context, r *adminv1.PublishMessageRequest) (*adminv1.PublishMessageResponse, error) {
	if err := cmp.Or(checkShort("exchange", r.GetExchange()), checkShort("routing_key", r.GetRoutingKey())); err != nil {
		return nil, err
	}
	properties, err := readProperties(r.GetProperties())
	if err != nil {
		return nil, err
	}
	if r.GetLongIntegers() {
		widen(&wire.Value{Table: properties.Headers})
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	routed, confirmed, err := svc.publish(ctx, access, r.GetVhost(), frontend.Message{
		Exchange: r.GetExchange(), RoutingKey: r.GetRoutingKey(), Properties: properties.Append(nil), Body: r.GetBody()})
	if err != nil {
		return nil, toStatus(err)
	}
	out := &adminv1.PublishMessageResponse{Routed: routed, Confirmed: confirmed}
	if routed && !confirmed {
		out.Reason = svc.whyRefused(access, r.GetExchange(), r.GetRoutingKey(), properties.Headers)
	}
	return out, nil
}

// widen gives all integers in v 64 bits.
func widen(v *wire.Value) {
	if v.Kind == wire.KindInt32 {
		v.Kind = wire.KindInt64
	}
	for i := range v.Table {
		widen(&v.Table[i].Value)
	}
	for i := range v.Array {
		widen(&v.Array[i])
	}
}

// whyRefused names an unreachable queue or exchange on a message's route, or returns "".
func (svc *messageService) whyRefused(access *cluster.Access, exchange, key string, headers wire.Table) string {
	stops, _, err := access.ExplainRoute(exchange, key, headers)
	if err != nil {
		return "" // the exchange has been deleted since
	}
	for _, s := range stops {
		for _, q := range s.Queues {
			what := fmt.Sprintf("queue '%s'", text(q.Def.Name))
			if name, store := q.Def.StoreOf(); store {
				what = fmt.Sprintf("exchange '%s'", text(name))
			}
			leader := svc.broker.Leaders().LeaderOf(q.Def)
			if leader == "" {
				return what + " has no leader at the moment"
			}
			if leader != svc.broker.NodeID() && !svc.broker.Cluster().Reachable(leader) {
				return fmt.Sprintf("%s keeps its messages on node '%s', which cannot be reached", what, svc.broker.Cluster().NodeName(leader))
			}
		}
	}
	return ""
}

func (svc *messageService) ExplainRoute(ctx context.Context, r *adminv1.ExplainRouteRequest) (*adminv1.ExplainRouteResponse, error) {
	headers, err := tableOf("headers", r.GetHeaders())
	if err != nil {
		return nil, err
	}
	if r.GetVhost() == "" {
		return nil, violation("vhost", "want the name of a virtual host")
	}
	// A caller that may list the bindings needs no further permission.
	access, err := svc.broker.Act(ctx, nil, r.GetVhost())
	if err != nil {
		return nil, toStatus(err)
	}
	exchange := r.GetExchange()
	if exchange == losses.DefaultExchange {
		exchange = ""
	}
	stops, queues, err := access.ExplainRoute(exchange, r.GetRoutingKey(), headers)
	if err != nil {
		return nil, toStatus(err)
	}
	out := &adminv1.ExplainRouteResponse{Queues: texts(queues), Unroutable: len(queues) == 0}
	for _, s := range stops {
		step := &adminv1.RouteStep{Type: s.Type, Depth: uint32(s.Depth), BindingCount: uint64(s.NBindings), AlternateExchange: text(s.Alternate),
			AlternateOrigin: text(s.AlternateOrigin), AlternateUsed: s.Diverted}
		if s.Exchange.Def != nil {
			step.Exchange = text(s.Exchange.Def.Name)
		}
		for _, b := range s.Bindings {
			step.Bindings = append(step.Bindings, &adminv1.RouteBinding{Destination: text(b.Destination), ToExchange: b.DestinationKind == meta.ToExchange,
				RoutingKey: text(b.RoutingKey), Arguments: Fields(b.Arguments), Matched: b.Matched, Reason: text(b.Why)})
		}
		if s.Delayed {
			out.Unroutable = false
			step.Note = "the message is kept back here for the time that its header x-delay says, and routed when it is due"
		}
		out.Steps = append(out.Steps, step)
	}
	return out, nil
}

// publish sends a message in the caller's name.
func (svc *messageService) publish(ctx context.Context, access *cluster.Access, vhost string, m frontend.Message) (routed, confirmed bool, err error) {
	m.Operator = new(operator(ctx))
	return svc.amqp.Publish(ctx, access, callerOf(ctx).as(), vhost, m)
}
