package admin

import (
	"context"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func isSuperStream(x *meta.Exchange) bool {
	_, ok := tableIn(x.Arguments).Get("x-super-stream")
	return ok
}

func superStreamOf(vhost, name string, partitions []cluster.Partition) *adminv1.SuperStream {
	out := &adminv1.SuperStream{Vhost: text(vhost), Name: text(name)}
	for _, p := range partitions {
		out.Partitions = append(out.Partitions, &adminv1.Partition{Stream: text(p.Stream), BindingKey: text(p.Key)})
	}
	return out
}

func (svc *streamService) ListSuperStreams(ctx context.Context, r *adminv1.ListSuperStreamsRequest) (*adminv1.ListSuperStreamsResponse, error) {
	out, c := &adminv1.ListSuperStreamsResponse{}, callerOf(ctx)
	for x := range svc.broker.State().Exchanges() {
		if r.GetVhost() != "" && x.VHost != r.GetVhost() || !isSuperStream(x) || !c.sees(x.VHost, monitoring) {
			continue
		}
		var partitions []cluster.Partition
		access, err := svc.broker.Act(ctx, nil, x.VHost)
		if err == nil {
			partitions, err = access.Partitions(x.Name)
		}
		if err == nil {
			out.SuperStreams = append(out.SuperStreams, superStreamOf(x.VHost, x.Name, partitions))
		} else if err := toStatus(err); status.Code(err) != codes.NotFound { // not deleted meanwhile
			return nil, err
		}
	}
	return out, nil
}

func (svc *streamService) CreateSuperStream(ctx context.Context, r *adminv1.CreateSuperStreamRequest) (*adminv1.CreateSuperStreamResponse, error) {
	keys := r.GetBindingKeys()
	if n := r.GetPartitions(); n > cluster.MaxPartitions || (n == 0) == (len(keys) == 0) {
		return nil, violation("partitions", "got %d and %d binding keys, want either 1 to %d or binding keys", n, len(keys), cluster.MaxPartitions)
	}
	if n := len(r.GetName()); n == 0 || n > maxShort {
		return nil, violation("name", "got %d bytes, want 1 to %d", n, maxShort)
	}
	for i := range int(r.GetPartitions()) {
		keys = append(keys, strconv.Itoa(i))
	}
	partitions := make([]cluster.Partition, len(keys))
	for i, key := range keys {
		partitions[i] = cluster.Partition{Stream: r.GetName() + "-" + key, Key: key}
	}
	args, err := tableOf("arguments", r.GetArguments())
	if err != nil {
		return nil, err
	}
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	created, err := access.CreateSuperStream(r.GetName(), partitions, args)
	if err == nil && !created {
		err = status.Errorf(codes.AlreadyExists, "exchange '%s' or one of its partitions already exists in vhost '%s'", r.GetName(), r.GetVhost())
	}
	return &adminv1.CreateSuperStreamResponse{SuperStream: superStreamOf(r.GetVhost(), r.GetName(), partitions)}, toStatus(err)
}

// DeleteSuperStream refuses an ordinary exchange, so that a wrong name does not delete the streams
// that are bound to it.
func (svc *streamService) DeleteSuperStream(ctx context.Context, r *adminv1.DeleteSuperStreamRequest) (*adminv1.DeleteSuperStreamResponse, error) {
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	if x := svc.broker.State().Exchange(r.GetVhost(), r.GetName()); x == nil || !isSuperStream(x) {
		return nil, status.Errorf(codes.NotFound, "no super stream '%s' in vhost '%s'", r.GetName(), r.GetVhost())
	}
	return &adminv1.DeleteSuperStreamResponse{}, toStatus(access.DeleteSuperStream(r.GetName()))
}
