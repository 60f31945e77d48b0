package admin

import (
	"context"
	"iter"
	"maps"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// vhostService implements adminv1.VHostServiceServer.
type vhostService struct {
	adminv1.UnsafeVHostServiceServer
	broker  *cluster.Broker
	meter   *rates.Meter
	peers   *peers
	sampler *sampler
}

// putMode enforces the create-only and update-only modes.
func putMode(mode adminv1.PutMode, exists bool, kind, name string) error {
	switch {
	case mode == adminv1.PutMode_PUT_MODE_CREATE && exists:
		return status.Errorf(codes.AlreadyExists, "%s '%s' exists already", kind, name)
	case mode == adminv1.PutMode_PUT_MODE_UPDATE && !exists:
		return status.Errorf(codes.NotFound, "no %s '%s'", kind, name)
	}
	return nil
}

// clusterStats sums the vhost stats of all nodes.
func (svc *vhostService) clusterStats(ctx context.Context) (sums map[string]*adminv1.VHost, unreachable []string) {
	sums = maps.Clone(svc.sampler.census().vhosts)
	answers, unreachable := gather(ctx, svc.peers, func(ctx context.Context, conn grpc.ClientConnInterface) ([]*adminv1.VHost, error) {
		return paging.All(ctx, adminv1.NewVHostServiceClient(conn).ListVHosts, &adminv1.ListVHostsRequest{}, (*adminv1.ListVHostsResponse).GetVhosts)
	})
	for _, list := range answers {
		for _, v := range list {
			sums[v.GetName()] = rates.Sum(sums[v.GetName()], v)
		}
	}
	return sums, unreachable
}

// ListVHosts returns only this node's stats if the caller is another node.
func (svc *vhostService) ListVHosts(ctx context.Context, r *adminv1.ListVHostsRequest) (_ *adminv1.ListVHostsResponse, err error) {
	c, s := callerOf(ctx), svc.broker.State()
	out := &adminv1.ListVHostsResponse{Revision: revisionOf(s)}
	var sums map[string]*adminv1.VHost
	if fromPeer(ctx) {
		sums = svc.sampler.census().vhosts
	} else {
		sums, out.UnreachableNodes = svc.clusterStats(ctx)
	}
	match := func(f *filter, v *meta.VHost) bool { return f.match(v.Name) && c.sees(v.Name, monitoring) }
	key := func(v *meta.VHost) string { return keyOf(v.Name) }
	show := func(v *meta.VHost) *adminv1.VHost { return svc.vhost(v, sums) }
	out.Vhosts, out.NextPageToken, out.TotalSize, err = takeMatching(r, s.VHosts(), match, key, show)
	return out, err
}

func vhostDefinition(v *meta.VHost) *adminv1.VHost {
	return &adminv1.VHost{
		Name: text(v.Name), Description: text(v.Description), Tags: texts(v.Tags), DefaultQueueType: v.DefaultQueueType,
		Tracing: v.Tracing, Protected: v.Protected, MergePolicies: new(v.MergesPolicies()), Owner: text(v.ManagedBy),
	}
}

func (svc *vhostService) vhost(v *meta.VHost, sums map[string]*adminv1.VHost) *adminv1.VHost {
	out := rates.Sum(vhostDefinition(v), sums[text(v.Name)])
	out.Queues = uint64(svc.broker.VHostUsage(v.Name).Queues) // each node counts all of them
	return out
}

func (svc *vhostService) GetVHost(ctx context.Context, r *adminv1.GetVHostRequest) (*adminv1.GetVHostResponse, error) {
	v := svc.broker.State().VHost(r.GetName())
	if v == nil {
		return nil, &meta.NameError{Err: meta.ErrNoVHost, Name: r.GetName()}
	}
	if c := callerOf(ctx); !c.sees(v.Name, monitoring) {
		return nil, status.Errorf(codes.PermissionDenied, "access to vhost '%s' refused for user '%s'", v.Name, c.user.Name)
	}
	if r.GetLocalOnly() {
		return &adminv1.GetVHostResponse{Vhost: svc.vhost(v, svc.sampler.census().vhosts), Histories: histories(svc.meter.VHostHistory(v.Name))}, nil
	}
	sums, unreachable := svc.clusterStats(ctx)
	out := &adminv1.GetVHostResponse{Vhost: svc.vhost(v, sums), UnreachableNodes: unreachable}
	if r.GetWithHistory() {
		out.Histories = append(histories(svc.meter.VHostHistory(v.Name)), svc.meter.LostHistories()...)
		in := &adminv1.GetVHostRequest{Name: v.Name, WithHistory: true, LocalOnly: true}
		answers, _ := askPeers(ctx, svc.peers, adminv1.NewVHostServiceClient, adminv1.VHostServiceClient.GetVHost, in)
		for _, one := range answers {
			out.Histories = append(out.Histories, one.GetHistories()...)
		}
	}
	return out, nil
}

// policyChoice converts merge_policies; nil keeps the current choice.
func policyChoice(merge *bool) meta.PolicyChoice {
	switch {
	case merge == nil:
		return meta.PoliciesUnsettled
	case *merge:
		return meta.PoliciesMerged
	}
	return meta.PoliciesFirst
}

func (svc *vhostService) PutVHost(ctx context.Context, r *adminv1.PutVHostRequest) (*adminv1.PutVHostResponse, error) {
	v := r.GetVhost()
	if v == nil {
		return nil, violation("vhost", "want a virtual host")
	}
	if err := putMode(r.GetMode(), svc.broker.State().VHost(v.GetName()) != nil, "vhost", v.GetName()); err != nil {
		return nil, err
	}
	created, err := svc.broker.Admin().PutVHost(actor(ctx), meta.VHost{
		Name: v.GetName(), Description: v.GetDescription(), Tags: v.GetTags(), DefaultQueueType: v.GetDefaultQueueType(),
		Tracing: v.GetTracing(), Protected: v.GetProtected(), Policies: policyChoice(v.MergePolicies),
	})
	if err != nil {
		return nil, toStatus(err)
	}
	if c := callerOf(ctx); created && c.user.Stored() != nil {
		_, err = svc.broker.Admin().SetPermission(actor(ctx), meta.Permission{User: c.user.Name, VHost: v.GetName(), Configure: ".*", Write: ".*", Read: ".*"})
	}
	return &adminv1.PutVHostResponse{Created: created}, toStatus(err)
}

func (svc *vhostService) DeleteVHost(ctx context.Context, r *adminv1.DeleteVHostRequest) (*adminv1.DeleteVHostResponse, error) {
	return &adminv1.DeleteVHostResponse{}, toStatus(svc.broker.Admin().DeleteVHost(actor(ctx), r.GetName()))
}

// inVHost yields what is in one vhost, or in all.
func inVHost[T any](vhost string, one func(string) iter.Seq[T], all func() iter.Seq[T]) iter.Seq[T] {
	if vhost == "" {
		return all()
	}
	return one(vhost)
}
