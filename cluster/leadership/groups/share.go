package groups

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
)

// sharesBodies implements replica.Options.SharesBodies. Once all nodes have the feature, the first
// call enables it in the background.
func (g *Groups) sharesBodies() bool {
	m := g.opts.Cluster.Meta()
	s := m.State()
	if !s.AllowsSharedBodies() && s.Knows(meta.FeatureSharedBodies) && g.enabling.CompareAndSwap(false, true) {
		g.opts.Tasks.Spawn(func() {
			defer g.enabling.Store(false)
			ctx, cancel := context.WithTimeout(g.opts.Tasks.Staying(), watchEvery)
			defer cancel()
			if _, err := m.Propose(ctx, meta.EnableSharedBodies()); err != nil {
				g.opts.Logger.Debug("shared bodies could not be enabled yet", "error", err)
				<-ctx.Done() // paces the attempts
			}
		})
	}
	return s.AllowsSharedBodies()
}
