package admin

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// GetMQTTClient asks all nodes, because a clean session exists only where its client is connected.
func (svc *mqttService) GetMQTTClient(ctx context.Context, r *adminv1.GetMQTTClientRequest) (*adminv1.GetMQTTClientResponse, error) {
	vhost, id := r.GetVhost(), r.GetClientId()
	if vhost == "" {
		return nil, violation("vhost", "want the name of a virtual host")
	}
	out := &adminv1.GetMQTTClientResponse{}
	consider := func(one *adminv1.GetMQTTClientResponse) { // during a takeover there are two connections
		if one.GetConnection().GetConnected().AsTime().After(out.GetConnection().GetConnected().AsTime()) {
			out = one
		}
	}
	asking, match := wantedConnections(ctx, svc.broker, monitoring, vhost, "")
	for _, c := range svc.amqp.OpenConnections(func(c frontend.Connection) bool { return c.Name == id && match(c) }) {
		if client := c.MQTT(); client != nil {
			one := &adminv1.GetMQTTClientResponse{Connection: connectionOf(svc.broker, svc.meter, new(c.Status()))}
			for _, s := range client.Subscriptions() {
				one.Subscriptions = append(one.Subscriptions, mqttSubscriptionOf(s))
			}
			consider(one)
		}
	}
	if r.GetLocalOnly() {
		return out, nil
	}
	answers, unreachable := askPeers(asking, svc.peers, adminv1.NewMQTTServiceClient, adminv1.MQTTServiceClient.GetMQTTClient,
		&adminv1.GetMQTTClientRequest{Vhost: vhost, ClientId: id, LocalOnly: true}, grpc.MaxCallRecvMsgSize(maxAnswer))
	for _, one := range answers {
		consider(one)
	}
	out.UnreachableNodes = unreachable
	session := mqttsession.Find(svc.broker.State(), vhost, id)
	switch {
	case session == nil && out.Connection == nil:
		return nil, elsewhere(status.Errorf(codes.NotFound, "no MQTT client '%s' in vhost '%s'", id, vhost), unreachable)
	case session == nil:
		return out, nil
	case out.Connection == nil:
		for s := range session.Subscriptions {
			out.Subscriptions = append(out.Subscriptions, mqttSubscriptionOf(s))
		}
		slices.SortFunc(out.Subscriptions, func(a, b *adminv1.MQTTSubscription) int { return strings.Compare(a.Filter, b.Filter) })
	}
	q, err := svc.queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: vhost, Name: session.Queue().Name})
	out.Queue = q.GetQueue()
	return out, err
}

var mqttOptions = []struct {
	flag wiremqtt.Options
	name string
}{
	{wiremqtt.NoLocal, "no-local"}, {wiremqtt.RetainAsPublished, "retain-as-published"},
	{wiremqtt.RetainedIfNew, "retained-if-new"}, {wiremqtt.RetainedNever, "retained-never"},
}

func mqttSubscriptionOf(s mqttsession.Subscription) *adminv1.MQTTSubscription {
	out := &adminv1.MQTTSubscription{Filter: text(s.Filter), Qos: uint32(s.Options.QoS())}
	for _, o := range mqttOptions {
		if s.Options.Has(o.flag) {
			out.Options = append(out.Options, o.name)
		}
	}
	return out
}
