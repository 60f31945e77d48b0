package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend/federation"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// linkService implements adminv1.LinkServiceServer.
type linkService struct {
	adminv1.UnsafeLinkServiceServer
	broker     *cluster.Broker
	started    time.Time
	peers      *peers
	supervisor *link.Supervisor // may be nil
}

const (
	shovelLink     = adminv1.LinkKind_LINK_KIND_SHOVEL
	federationLink = adminv1.LinkKind_LINK_KIND_FEDERATION
)

var linkStates = map[link.State]adminv1.LinkState{
	link.Starting:   adminv1.LinkState_LINK_STATE_STARTING,
	link.Running:    adminv1.LinkState_LINK_STATE_RUNNING,
	link.Blocked:    adminv1.LinkState_LINK_STATE_BLOCKED,
	link.Failed:     adminv1.LinkState_LINK_STATE_FAILED,
	link.Terminated: adminv1.LinkState_LINK_STATE_FAILED,
	link.Disabled:   adminv1.LinkState_LINK_STATE_DISABLED,
}

// linkStatuses returns what this node knows of the cluster's links. Zero arguments select all.
func (svc *linkService) linkStatuses(kind adminv1.LinkKind, vhost string) (list []link.Status) {
	if svc.supervisor == nil {
		return nil
	}
	if kind != federationLink {
		list = svc.supervisor.Statuses(shovel.Component)
	}
	if kind != shovelLink {
		list = append(list, svc.supervisor.Statuses(federation.Kind)...)
	}
	return slices.DeleteFunc(list, func(s link.Status) bool { return vhost != "" && s.VHost != vhost })
}

func linkKey(l *adminv1.Link) string { return keyOf(l.GetVhost(), l.GetKind().String(), l.GetName()) }

func (svc *linkService) ListLinks(ctx context.Context, r *adminv1.ListLinksRequest) (*adminv1.ListLinksResponse, error) {
	p, err := newPage(r.GetPageSize(), r.GetPageToken())
	if err != nil {
		return nil, err
	}
	var all []*adminv1.Link
	for _, s := range svc.linkStatuses(r.GetKind(), r.GetVhost()) {
		if s.Here || !r.GetLocalOnly() {
			all = append(all, svc.linkOf(&s))
		}
	}
	out := &adminv1.ListLinksResponse{}
	out.Links, out.NextPageToken, out.TotalSize = take(p, sorted(all, linkKey))
	if r.GetLocalOnly() || len(out.Links) == 0 {
		return out, nil
	}
	// Every node knows all links, but only the state of its own.
	ask := paging.At(r, r.GetPageSize(), r.GetPageToken())
	ask.LocalOnly = true
	answers, unreachable := askPeers(ctx, svc.peers, adminv1.NewLinkServiceClient, adminv1.LinkServiceClient.ListLinks, ask, grpc.MaxCallRecvMsgSize(maxAnswer))
	out.UnreachableNodes = unreachable
	elsewhere := make(map[string]*adminv1.Link)
	for _, answer := range answers {
		for _, l := range answer.GetLinks() {
			elsewhere[linkKey(l)] = l
		}
	}
	for i, l := range out.Links {
		if slices.Contains(unreachable, l.Node) {
			l.State, l.Error = adminv1.LinkState_LINK_STATE_FAILED, "node '"+l.Node+"' cannot be reached"
		}
		out.Links[i] = cmp.Or(elsewhere[linkKey(l)], l)
	}
	return out, nil
}

func (svc *linkService) linkOf(s *link.Status) *adminv1.Link {
	l := &adminv1.Link{
		Vhost: text(s.VHost), Name: text(s.Name), Node: svc.broker.Cluster().NodeName(s.Node), State: linkStates[s.State],
		Since:     timestamppb.New(cmp.Or(s.Since, svc.started)),
		Forwarded: s.Forwarded, Dropped: s.Dropped, Pending: uint64(max(s.Pending, 0)), Backlog: uint64(max(s.Backlog, 0) + s.Pending),
		LastError: text(s.LastError),
	}
	if s.Goal > 0 {
		l.Remaining = new(s.Goal - min(s.Goal, s.Forwarded+s.Dropped))
	}
	if !s.LastMessage.IsZero() {
		l.LastMessage = timestamppb.New(s.LastMessage)
	}
	if s.State != link.Starting && s.State != link.Running {
		l.Error, l.Remedy = text(cmp.Or(s.Reason, string(s.State))), doctor.LinkRemedy(s)
	}
	switch d := s.Details.(type) {
	case shovel.Details:
		l.Kind, l.Source, l.Destination = shovelLink, linkEnd(d.Source, s.Source), linkEnd(d.Destination, s.Destination)
	case federation.Details:
		from, to := shovel.End{URI: d.URI, Exchange: d.Source}, shovel.End{Exchange: d.Name}
		if d.Type == "queue" {
			from, to = shovel.End{URI: d.URI, Queue: d.Source}, shovel.End{Queue: d.Name}
		}
		l.Kind, l.Source, l.Destination = federationLink, linkEnd(from, s.Source), linkEnd(to, s.Destination)
		l.Name, l.Upstream, l.Policy, l.ConsumerTag = d.ID, text(d.Upstream), text(d.Policy), text(d.ConsumerTag)
	}
	return l
}

// linkEnd describes e. connected is the URI in use, if any.
func linkEnd(e shovel.End, connected string) *adminv1.LinkEnd {
	return &adminv1.LinkEnd{Uri: text(cmp.Or(connected, e.URI)), Protocol: text(e.Protocol), Queue: text(e.Queue),
		Exchange: text(e.Exchange), RoutingKey: text(e.Key), Address: text(e.Address)}
}

func (svc *linkService) RestartLink(ctx context.Context, r *adminv1.RestartLinkRequest) (*adminv1.RestartLinkResponse, error) {
	if r.GetVhost() == "" {
		return nil, violation("vhost", "want the virtual host of the link")
	}
	for _, s := range svc.linkStatuses(r.GetKind(), r.GetVhost()) {
		if svc.linkOf(&s).GetName() != r.GetName() {
			continue
		}
		if s.State == link.Disabled {
			return nil, notHere("'%s' is disabled: %s", r.GetName(), text(s.Reason))
		}
		return &adminv1.RestartLinkResponse{}, toStatus(svc.supervisor.Restart(actor(ctx), s.Key))
	}
	return nil, status.Errorf(codes.NotFound, "no shovel or federation link '%s' in vhost '%s'", r.GetName(), r.GetVhost())
}
