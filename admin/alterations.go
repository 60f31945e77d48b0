package admin

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// alterationService implements adminv1.AlterationServiceServer.
type alterationService struct {
	adminv1.UnsafeAlterationServiceServer
	broker   *cluster.Broker
	peers    *peers
	previews *previewService
}

// maxAltered bounds the arguments that one request names. There are fewer that can change.
const maxAltered = 100

func (svc *alterationService) AlterArguments(ctx context.Context, r *adminv1.AlterArgumentsRequest) (*adminv1.AlterArgumentsResponse, error) {
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	spec, err := readAlteration(r)
	if err != nil {
		return nil, err
	}
	plan, err := access.PlanAlteration(spec)
	if err != nil {
		return nil, toStatus(err)
	}
	out := &adminv1.AlterArgumentsResponse{Arguments: Fields(plan.Arguments), Changed: plan.Changed, Former: uint32(len(plan.Former)),
		Warnings: texts(plan.Warnings), Fingerprint: plan.Fingerprint}
	if !r.GetDryRun() {
		return out, toStatus(access.Alter(plan))
	}
	change := &preview.Change{VHost: r.GetVhost()}
	switch {
	case !plan.Changed:
	case plan.Queue != nil:
		change.Alters.Queues = []*meta.Queue{plan.Queue}
	default:
		change.Alters.Exchanges = []*meta.Exchange{plan.Exchange}
	}
	out.Effects, err = svc.previews.effects(ctx, change)
	return out, toStatus(err)
}

func readAlteration(r *adminv1.AlterArgumentsRequest) (spec cluster.AlterSpec, err error) {
	switch n := len(r.GetSet()) + len(r.GetRemove()); {
	case n == 0 && !r.GetForgetFormer():
		return spec, violation("set", "want an argument to set or to remove, or forget_former")
	case n > maxAltered:
		return spec, violation("set", "got %d arguments to set or to remove, want at most %d", n, maxAltered)
	}
	for _, name := range r.GetRemove() {
		if err := checkShort("remove", name); err != nil {
			return spec, err
		}
		if _, both := r.GetSet()[name]; both {
			return spec, violation("remove", "got %q, which is also set", name)
		}
	}
	spec = cluster.AlterSpec{Name: r.GetName(), Exchange: r.GetExchange(), Remove: r.GetRemove(), ForgetFormer: r.GetForgetFormer(),
		Fingerprint: r.GetFingerprint()}
	spec.Set, err = tableOf("set", r.GetSet())
	return spec, err
}

// maxDeclarers bounds the applications in an answer.
const maxDeclarers = 100

// ListFormerArguments asks all nodes, because only a client's own node sees what it declares.
func (svc *alterationService) ListFormerArguments(ctx context.Context, r *adminv1.ListFormerArgumentsRequest) (*adminv1.ListFormerArgumentsResponse, error) {
	if r.GetVhost() == "" {
		return nil, violation("vhost", "want the name of a virtual host")
	}
	out := &adminv1.ListFormerArgumentsResponse{}
	if r.GetExchange() && r.GetName() == "" {
		return out, nil // the default exchange has no arguments
	}
	former, declarers, err := svc.broker.FormerArguments(r.GetVhost(), r.GetName(), r.GetExchange())
	if len(former) == 0 {
		return out, toStatus(err)
	}
	for _, f := range former {
		out.Former = append(out.Former, &adminv1.Table{Fields: Fields(f)})
	}
	slices.SortFunc(declarers, func(a, b cluster.FormerDeclarer) int { return b.Last.Compare(a.Last) })
	for _, d := range declarers[:min(len(declarers), maxDeclarers+1)] { // one more shows that there are too many
		out.Declarers = append(out.Declarers, &adminv1.FormerDeclarer{Series: doctor.SeriesOn(ownName(svc.broker), d.Series),
			Arguments: Fields(d.Arguments), User: text(d.User), Host: text(d.Host), ClientName: text(d.Name), Protocol: d.Protocol,
			Connected: d.Connected})
	}
	if r.GetLocalOnly() {
		return out, nil
	}
	local := proto.CloneOf(r)
	local.LocalOnly = true
	answers, unreachable := askPeers(ctx, svc.peers, adminv1.NewAlterationServiceClient, adminv1.AlterationServiceClient.ListFormerArguments,
		local, grpc.MaxCallRecvMsgSize(maxAnswer))
	for _, one := range answers {
		out.Declarers = append(out.Declarers, one.GetDeclarers()...)
	}
	out.Declarers, out.UnreachableNodes = firstOf(ctx, mergeDeclarers(out.Declarers), maxDeclarers, "applications"), unreachable
	return out, nil
}

// mergeDeclarers adds up what several nodes have seen of one application.
func mergeDeclarers(list []*adminv1.FormerDeclarer) []*adminv1.FormerDeclarer {
	key := func(d *adminv1.FormerDeclarer) [5]string {
		arguments, _ := proto.MarshalOptions{Deterministic: true}.Marshal(&adminv1.Table{Fields: d.GetArguments()}) // it has travelled so
		return [5]string{d.GetUser(), d.GetHost(), d.GetProtocol(), frontend.ApplicationName(d.GetClientName()), string(arguments)}
	}
	return doctor.MergeSeries(list, key, func(sum, earlier *adminv1.FormerDeclarer) { sum.Connected = sum.Connected || earlier.Connected })
}

// savedFormer returns what a backup needs to restore the former arguments in a vhost, or in all.
func savedFormer(s *meta.State, vhost string) (list []*adminv1.SavedFormerArguments) {
	add := func(e meta.Entity, saved *adminv1.SavedFormerArguments) {
		nameable := text(saved.Vhost) == saved.Vhost && text(saved.Name) == saved.Name
		if (vhost == "" || saved.Vhost == vhost) && nameable && s.Lasts(e, meta.ThroughBackup) {
			list = append(list, saved)
		}
	}
	for x := range s.Exchanges() {
		if len(x.Former) > 0 {
			add(x, &adminv1.SavedFormerArguments{Vhost: x.VHost, Name: x.Name, Exchange: true, Arguments: x.Arguments, Former: x.Former})
		}
	}
	for q := range s.Queues() {
		if len(q.Former) > 0 || cluster.Converted(q) {
			add(q, &adminv1.SavedFormerArguments{Vhost: q.VHost, Name: q.Name, Arguments: q.Arguments, Former: q.Former})
		}
	}
	return list
}

func (svc *backupService) RestoreFormerArguments(ctx context.Context, r *adminv1.RestoreFormerArgumentsRequest) (*adminv1.RestoreFormerArgumentsResponse, error) {
	saved := r.GetSaved()
	for _, encoded := range saved.GetFormer() {
		if _, err := wire.ParseTable(encoded); err != nil {
			return nil, violation("saved.former", "want encoded field tables: %v", err)
		}
	}
	access, err := act(ctx, svc.broker, saved.GetVhost())
	if err != nil {
		return nil, err
	}
	err = access.RestoreFormer(saved.GetName(), saved.GetExchange(), saved.GetArguments(), saved.GetFormer())
	return &adminv1.RestoreFormerArgumentsResponse{}, toStatus(err)
}
