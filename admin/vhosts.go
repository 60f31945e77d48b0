package admin

import (
	"context"
	"iter"
	"maps"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// sees reports whether the caller has permissions in a vhost, or the tag free.
func (a *api) sees(c *caller, vhost string, free tag) bool {
	return c.has(free) || c.user.AllowsVHost(vhost)
}

// visible returns sees for one caller. It caches the last result: lists are sorted by vhost.
func (a *api) visible(c *caller, free tag) func(vhost string) bool {
	last, known, sees := "", false, false
	return func(vhost string) bool {
		if !known || vhost != last {
			last, known, sees = vhost, true, a.sees(c, vhost, free)
		}
		return sees
	}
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

// actor adds the caller's name to ctx, for events.
func (a *api) actor(ctx context.Context) context.Context {
	c := a.callerOf(ctx)
	author := meta.Author{Administrator: c.has(administrator)}
	if c.user.Name != "" {
		author.Name = c.user.Key()
	}
	return cluster.WithAuthor(membership.WithActor(ctx, c.user.Name), author)
}

// clusterStats sums the vhost stats of all nodes.
func (a *api) clusterStats(ctx context.Context) (sums map[string]*adminv1.VHost, unreachable []string) {
	sums = maps.Clone(a.census().vhosts)
	answers, unreachable := askPeers(ctx, a, adminv1.NewVHostServiceClient, adminv1.VHostServiceClient.ListVHosts,
		&adminv1.ListVHostsRequest{PageSize: maxPage})
	for _, r := range answers {
		for _, v := range r.GetVhosts() {
			sums[v.GetName()] = rates.Sum(sums[v.GetName()], v)
		}
	}
	return sums, unreachable
}

// ListVHosts returns only this node's stats if the caller is another node.
func (a *api) ListVHosts(ctx context.Context, r *adminv1.ListVHostsRequest) (_ *adminv1.ListVHostsResponse, err error) {
	c, s := a.callerOf(ctx), a.Broker.State()
	out := &adminv1.ListVHostsResponse{}
	var sums map[string]*adminv1.VHost
	if a.trusted {
		sums = a.census().vhosts
	} else {
		sums, out.UnreachableNodes = a.clusterStats(ctx)
	}
	match := func(f *filter, v *meta.VHost) bool { return f.match(v.Name) && a.sees(c, v.Name, monitoring) }
	key := func(v *meta.VHost) string { return keyOf(v.Name) }
	show := func(v *meta.VHost) *adminv1.VHost { return a.vhost(v, sums) }
	out.Vhosts, out.NextPageToken, out.TotalSize, err = takeMatching(r, s.VHosts(), match, key, show)
	return out, err
}

func (a *api) vhost(v *meta.VHost, sums map[string]*adminv1.VHost) *adminv1.VHost {
	out := &adminv1.VHost{
		Name: text(v.Name), Description: text(v.Description), Tags: texts(v.Tags), DefaultQueueType: v.DefaultQueueType,
		Tracing: v.Tracing, Protected: v.Protected, MergePolicies: proto.Bool(v.MergesPolicies()),
	}
	out = rates.Sum(out, sums[out.Name])
	out.Queues = uint64(a.Broker.VHostUsage(v.Name).Queues) // each node counts all of them
	return out
}

func (a *api) GetVHost(ctx context.Context, r *adminv1.GetVHostRequest) (*adminv1.GetVHostResponse, error) {
	v := a.Broker.State().VHost(r.GetName())
	if v == nil {
		return nil, &meta.NameError{Err: meta.ErrNoVHost, Name: r.GetName()}
	}
	if c := a.callerOf(ctx); !a.sees(c, v.Name, monitoring) {
		return nil, status.Errorf(codes.PermissionDenied, "access to vhost '%s' refused for user '%s'", v.Name, c.user.Name)
	}
	if r.GetLocalOnly() {
		return &adminv1.GetVHostResponse{Vhost: a.vhost(v, a.census().vhosts), Histories: histories(a.meter.VHostHistory(v.Name))}, nil
	}
	sums, unreachable := a.clusterStats(ctx)
	out := &adminv1.GetVHostResponse{Vhost: a.vhost(v, sums), UnreachableNodes: unreachable}
	if r.GetWithHistory() {
		out.Histories = append(histories(a.meter.VHostHistory(v.Name)), a.meter.LostHistories()...)
		in := &adminv1.GetVHostRequest{Name: v.Name, WithHistory: true, LocalOnly: true}
		answers, _ := askPeers(ctx, a, adminv1.NewVHostServiceClient, adminv1.VHostServiceClient.GetVHost, in)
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

func (a *api) PutVHost(ctx context.Context, r *adminv1.PutVHostRequest) (*adminv1.PutVHostResponse, error) {
	v := r.GetVhost()
	if v == nil {
		return nil, violation("vhost", "want a virtual host")
	}
	if err := putMode(r.GetMode(), a.Broker.State().VHost(v.GetName()) != nil, "vhost", v.GetName()); err != nil {
		return nil, err
	}
	created, err := a.Broker.PutVHost(a.actor(ctx), meta.VHost{
		Name: v.GetName(), Description: v.GetDescription(), Tags: v.GetTags(), DefaultQueueType: v.GetDefaultQueueType(),
		Tracing: v.GetTracing(), Protected: v.GetProtected(), Policies: policyChoice(v.MergePolicies),
	})
	if err != nil {
		return nil, toStatus(err)
	}
	if c := a.callerOf(ctx); created && c.user.Stored() != nil {
		_, err = a.Broker.SetPermission(a.actor(ctx), meta.Permission{User: c.user.Name, VHost: v.GetName(), Configure: ".*", Write: ".*", Read: ".*"})
	}
	return &adminv1.PutVHostResponse{Created: created}, toStatus(err)
}

func (a *api) DeleteVHost(ctx context.Context, r *adminv1.DeleteVHostRequest) (*adminv1.DeleteVHostResponse, error) {
	return &adminv1.DeleteVHostResponse{}, toStatus(a.Broker.DeleteVHost(a.actor(ctx), r.GetName()))
}

// inVHost yields what is in one vhost, or in all.
func inVHost[T any](vhost string, one func(string) iter.Seq[T], all func() iter.Seq[T]) iter.Seq[T] {
	if vhost == "" {
		return all()
	}
	return one(vhost)
}
