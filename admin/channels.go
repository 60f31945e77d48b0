package admin

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// channelService implements adminv1.ChannelServiceServer.
type channelService struct {
	adminv1.UnsafeChannelServiceServer
	broker *cluster.Broker
	amqp   *frontend.Server
	meter  *rates.Meter
	peers  *peers
}

// number formats a channel number so that it sorts numerically.
func number(n uint32) string { return fmt.Sprintf("%05d", n) }

func (svc *channelService) ListChannels(ctx context.Context, r *adminv1.ListChannelsRequest) (*adminv1.ListChannelsResponse, error) {
	p, o, f, err := readOrderedList(r, channelColumns)
	if err != nil {
		return nil, err
	}
	user, any := askFor(r.GetUser(), ownUser(ctx, monitoring))
	if !any {
		return &adminv1.ListChannelsResponse{}, nil
	}
	ctx, match := wantedConnections(ctx, svc.broker, monitoring, r.GetVhost(), user)
	all := svc.amqp.OpenChannels(func(c frontend.Connection) bool {
		title := text(c.Title())
		return match(c) && f.match(title) && (r.GetConnection() == "" || title == r.GetConnection())
	})
	show := func(c *frontend.OpenChannel) *adminv1.Channel {
		st := c.Status()
		return svc.channelOf(&st)
	}
	l := openList[frontend.OpenChannel, *adminv1.Channel]{
		key: func(c *frontend.OpenChannel) string { return keyOf(c.Title, number(uint32(c.Number))) }, sketch: show, show: show,
	}
	out := &adminv1.ListChannelsResponse{}
	lone := r.GetLocalOnly() || len(svc.peers.conns()) == 0
	out.Channels, out.NextPageToken, out.TotalSize = l.page(all, p, o, lone)
	if lone {
		return out, f.err
	}
	if err := shallow(p, o); err != nil {
		return nil, err
	}
	in := &adminv1.ListChannelsRequest{PageSize: uint32(p.size + o.offset), PageToken: r.GetPageToken(), Vhost: r.GetVhost(), User: user,
		Connection: r.GetConnection(), NamePrefix: r.GetNamePrefix(), NameRegex: r.GetNameRegex(), LocalOnly: true, OrderBy: r.GetOrderBy(),
		Descending: r.GetDescending()}
	answers, unreachable := askPeers(ctx, svc.peers, adminv1.NewChannelServiceClient, adminv1.ChannelServiceClient.ListChannels,
		in, grpc.MaxCallRecvMsgSize(maxAnswer))
	out.UnreachableNodes = unreachable
	key := func(c *adminv1.Channel) string { return keyOf(c.GetConnection(), number(c.GetNumber())) }
	out.Channels, out.NextPageToken, out.TotalSize = mergeAnswers(p, o, key, (*adminv1.ListChannelsResponse).GetChannels, out, answers)
	return out, f.err
}

func (svc *channelService) channelOf(c *frontend.ChannelStatus) *adminv1.Channel {
	perSecond, active := svc.meter.Look(c.Connection, c.Number, c.Since, &c.Counts)
	return &adminv1.Channel{
		Connection: text(c.Title), Number: uint32(c.Number), Node: ownName(svc.broker), Vhost: text(c.VHost), User: text(c.User),
		Consumers: uint32(c.Consumers), Prefetch: uint32(c.Prefetch), GlobalPrefetch: uint32(c.Global), MessagesUnacknowledged: c.Unacked,
		MessagesUnconfirmed: c.Unconfirmed, MessagesUncommitted: c.Uncommitted, Confirms: c.Confirms, Transactional: c.Transactional,
		Messages: rates.Message(c.Counts), Rates: perSecond, IdleSince: timestamppb.New(active),
	}
}
