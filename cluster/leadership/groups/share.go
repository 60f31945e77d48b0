package groups

import (
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// sharesBodies implements replica.Options.SharesBodies.
func (g *Groups) sharesBodies() bool { return upgrade.SharedBodies.In(g.opts.Cluster.Meta().State()) }

// packsTransfers implements replica.Options.PacksTransfers.
func (g *Groups) packsTransfers() bool {
	return g.opts.Cluster.Meta().State().Knows(meta.FeaturePacking)
}

// fitsWindows implements replica.Options.FitsWindows.
func (g *Groups) fitsWindows() bool {
	return g.opts.Cluster.Meta().State().Knows(meta.FeatureSmallWindows)
}
