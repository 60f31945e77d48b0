package cluster

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
)

// EnableEnvelopes must succeed before the caller publishes records with an envelope (see
// block.Record). A front end that needs envelopes calls it at login.
//
// The first call in a cluster commits a metadata change, after which no node can be downgraded to a
// release that would misread envelopes. It fails with meta.ErrTooNew while a node runs such a
// release. Once the change is committed, calls return at once.
func (b *Broker) EnableEnvelopes(ctx context.Context) error {
	// b.State skips commands that change no entity, such as this one.
	if b.cluster.Meta().State().AllowsEnvelopes() {
		return nil
	}
	_, err := b.cluster.Propose(ctx, meta.EnableEnvelopes())
	return err
}
