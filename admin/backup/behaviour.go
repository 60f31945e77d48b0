package backup

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/internal/release"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// upgradeOf returns the behaviour that a cluster has, or nil if the node is too old to say.
func upgradeOf(ctx context.Context, conn grpc.ClientConnInterface) (*adminv1.UpgradeStatus, error) {
	s, err := adminv1.NewClusterServiceClient(conn).GetClusterStatus(ctx, &adminv1.GetClusterStatusRequest{})
	return s.GetUpgrade(), err
}

// follows43 reports whether a node is known to have an amqp.version of 4.3 or later.
func follows43(ctx context.Context, conn grpc.ClientConnInterface) bool {
	r, _ := adminv1.NewNodeServiceClient(conn).GetEnvironment(ctx, &adminv1.GetEnvironmentRequest{}) // it serves only a warning
	for _, s := range r.GetSettings() {
		if s.GetKey() == "amqp.version" {
			return release.Rabbit43(s.GetValue())
		}
	}
	return false
}

// compareVersions warns if the queues will follow another release of RabbitMQ than they did.
func (r *restoration) compareVersions(ctx context.Context) {
	const again = "; to keep them as they were, set amqp.version to %s and restore into a new cluster or virtual host"
	switch was, is := r.backup.Info.Rabbit43, follows43(ctx, r.conn); {
	case was && !is:
		r.warn(fmt.Sprintf("the backup follows RabbitMQ 4.3, and this cluster does not: quorum queues lose their 32 priorities, and nacks count for delivery limits"+again, "4.3.0"))
	case is && !was:
		r.warn(fmt.Sprintf("this cluster follows RabbitMQ 4.3, and the backup does not: quorum queues get 32 priorities, and nacks count for no delivery limit"+again, "4.2.0"))
	}
}

func (r *restoration) namedBehaviour() string {
	return cmp.Or(r.opts.Behaviour, r.backup.Info.Behaviour)
}

// behave gives an empty cluster the behaviour of the backup, so that its policies and shovels mean
// what they meant. A single vhost cannot change the cluster that it joins, and neither can a backup
// without a behaviour change a cluster whose upgrade is unfinished.
func (r *restoration) behave(ctx context.Context) error {
	status, err := upgradeOf(ctx, r.conn)
	have, want := status.GetBehaviour(), r.namedBehaviour()
	switch {
	case err != nil || have == "" || want == have:
		return err
	case r.opts.VHost != "" || want == "" && !r.frozen:
		r.warn(fmt.Sprintf("the backup has the behaviour of release %s, but its queues get that of this cluster, %s",
			cmp.Or(want, laterBehaviour+" or earlier"), have))
		return nil
	}
	if err := r.setBehaviour(ctx, cmp.Or(want, earlierBehaviour)); err != nil {
		return fmt.Errorf("%w (--behaviour %s keeps its own)", err, have)
	}
	return nil
}

func (r *restoration) setBehaviour(ctx context.Context, release string) error {
	info := r.backup.Info
	request := &adminv1.RestoreBehaviourRequest{Behaviour: release, EarlyChanges: info.Behaviour == release && !info.LacksEarlyChanges}
	if _, err := adminv1.NewUpgradeServiceClient(r.conn).RestoreBehaviour(ctx, request); err != nil {
		return fmt.Errorf("the cluster cannot take the behaviour of release %s: %w", release, err)
	}
	return nil
}
