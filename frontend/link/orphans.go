package link

import (
	"context"
	"fmt"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// Orphans returns the shovels and upstreams that upgrade.LinkAuthors would start: they stand still
// only because their author could not set them any more.
func Orphans(ctx context.Context, b *cluster.Broker) (list []upgrade.Orphan) {
	if b.Adopted(upgrade.LinkAuthors) {
		return nil
	}
	for p := range b.State().Parameters() {
		why := authorsLoss(ctx, b, p)
		if why == nil {
			continue
		}
		uris := urisOf(p.Value)
		if len(uris) > 0 && OwnLogins(p.Author, uris) {
			list = append(list, upgrade.Orphan{Parameter: p, Why: why})
		}
	}
	return list
}

// authorsLoss returns why the author of p, if it has one, could not set it again.
func authorsLoss(ctx context.Context, b *cluster.Broker, p *meta.Parameter) error {
	// The end of ctx must not pass for a lost right.
	ctx, stop, err := b.Authors().While(context.WithoutCancel(ctx), p.Author, p.VHost)
	if err != nil {
		return err
	}
	defer stop()
	return context.Cause(ctx)
}

// DisableOrphans keeps the Orphans stopped until an operator enables them.
func DisableOrphans(ctx context.Context, b *cluster.Broker) error {
	for _, o := range Orphans(ctx, b) {
		if _, err := b.Admin().PutParameter(cluster.HoldBack(ctx), *o.Parameter); err != nil {
			return fmt.Errorf("disabling %s '%s' in vhost '%s': %w", o.Component, o.Name, o.VHost, err)
		}
	}
	return nil
}
