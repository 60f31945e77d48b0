package backup

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// assumedBehaviour is that of a backup that names none: the last release that did not.
const assumedBehaviour = "0.4.0"

// behaviourOf returns the release whose behaviour a cluster has, or "" if the node is too old to say.
func behaviourOf(ctx context.Context, conn grpc.ClientConnInterface) (string, error) {
	s, err := adminv1.NewClusterServiceClient(conn).GetClusterStatus(ctx, &adminv1.GetClusterStatusRequest{})
	return s.GetUpgrade().GetBehaviour(), err
}

// behave gives an empty cluster the behaviour of the backup, so that its policies and shovels mean
// what they meant. A single vhost cannot change the cluster that it joins.
func (r *restoration) behave(ctx context.Context) error {
	have, err := behaviourOf(ctx, r.conn)
	if err != nil || have == "" {
		return err
	}
	named := cmp.Or(r.opts.Behaviour, r.backup.Info.Behaviour)
	want := cmp.Or(named, assumedBehaviour)
	switch {
	case want == have:
		return nil
	case r.opts.VHost != "":
		r.warn(fmt.Sprintf("the backup has the behaviour of release %s, but the vhost gets that of this cluster, %s", want, have))
		return nil
	case named == "":
		r.warn("the backup does not name its release, so the cluster gets the behaviour of " + want + "; --behaviour chooses another")
	}
	_, err = adminv1.NewUpgradeServiceClient(r.conn).RestoreBehaviour(ctx, &adminv1.RestoreBehaviourRequest{Behaviour: want})
	if err != nil {
		return fmt.Errorf("the cluster cannot take the behaviour of release %s (--behaviour %s keeps its own): %w", want, have, err)
	}
	return nil
}
