package cluster

import (
	"log/slog"
	"sync/atomic"

	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/tasks"
)

// core is what the Broker shares with its parts: the node's options, its view of the cluster, and
// its engines. A part that has only the core cannot take Broker.mu or reach another part. Open sets
// the fields before it joins the cluster, and only applying and routing change afterwards.
type core struct {
	opts    Options
	log     *slog.Logger
	cluster *membership.Cluster
	leaders *leadership.Leaders
	engines engines
	tasks   *tasks.Tasks // owns the background goroutines

	applying atomic.Pointer[meta.State] // the state being applied, or else the current one
	routing  routing.Table
}
