package node

import (
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/frontend/shovel"
	"github.com/brokerd/brokerd/node/config"
)

// startup delays a node's timers, links and configured declarations until the node knows its
// cluster's role. It has three steps:
//
//  1. learnRole, before any queue runs. The queues then start with the role, and run timers only if
//     the cluster serves.
//  2. provision, before any client connects.
//  3. open starts the links, which run only while the cluster serves. A node that rejoins never gets
//     this far, and its first two steps ask and declare nothing.
//
// A later change of the role imports no file, because that could revive users or discard messages.
type startup struct {
	node *Node
	// unshared are the configured shovels that the pair has not had during this run. Any other that is
	// missing was removed by a later configuration than this node's. followRole owns it.
	unshared []config.Shovel
	// provision sets the rest, which is read-only afterwards.
	served bool   // the role for which it has provided
	digest string // of the definitions with which the node has started; "" for none
}

const (
	// prepareTime bounds what the configuration adds to the outage of a switchover.
	prepareTime = 5 * time.Second
	// provisionPause follows a failure to provide for a new role.
	provisionPause = 30 * time.Second
)

// learnRole implements cluster.Options.BeforeQueues. The metadata of a primary does not show that
// its standby was promoted meanwhile. The answer needs no valid password or certificate. Without
// one the primary goes on: it never depends on its standby.
func (g *startup) learnRole(ctx context.Context, b *cluster.Broker) {
	n := g.node
	n.openLinks(b)
	n.standby.Greet(ctx)
	n.standby.AdmitLosses(ctx)
	// A store that is gone altogether cannot report a loss.
	if n.newStore && !b.Rejoining() && b.State().Pairing().Role == meta.Standby {
		if err := n.standby.GiveUpCopies(ctx); err != nil {
			n.log.Error("this node has no store, but the standby counts as complete until its next round", "error", err)
		}
	}
}

// provision declares what the configuration asks for, if the cluster serves.
func (g *startup) provision(ctx context.Context) error {
	n := g.node
	if n.cfg.Rejoining {
		return nil
	}
	g.served = n.broker.State().Serves()
	if g.served {
		if err := n.declareConfigured(ctx); err != nil {
			return err
		}
	} else if n.cfg.Definitions.URL != "" {
		if err := n.copyFromURL(ctx); err != nil {
			n.log.Error("the URL of the definitions fails", "cause", err)
		}
	}
	path := n.definitionsPath()
	if path == "" {
		return nil
	}
	var unread error
	g.digest, unread = definitions.Digest(path)
	switch {
	case g.served:
		return nil
	case unread != nil:
		n.log.Error("the definitions cannot be read; this node needs them once its cluster is the primary", "path", path, "cause", unread)
	case !definitions.Seen(n.broker.State(), g.digest):
		n.log.Warn("the definitions are not imported, because the cluster is not the primary", "path", path)
	}
	return g.provideFor(ctx, false)
}

// open starts the links, and follows the role until the node stops.
func (g *startup) open() {
	n := g.node
	n.jobs.Start(n.server)
	if g.digest == "" && len(n.cfg.Links.Shovels) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.watch.Go(func() { g.followRole(ctx) })
	n.watch.Go(func() {
		<-n.stopWatch
		cancel()
	})
}

func (g *startup) followRole(ctx context.Context) {
	n := g.node
	g.unshared = slices.Clone(n.cfg.Links.Shovels)
	for served := g.served; ctx.Err() == nil; {
		changed := n.jobs.Changed()
		g.noteShared()
		var retry <-chan time.Time
		if serves := n.broker.State().Serves(); serves != served {
			if err := g.provideFor(ctx, serves); err == nil {
				served = serves
			} else if ctx.Err() == nil {
				n.log.Error("the configuration cannot be applied to the cluster's new role", "cause", err, "retry_in", provisionPause)
				changed, retry = nil, time.After(provisionPause)
			}
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// provideFor does what a cluster needs that has begun or ceased to serve.
func (g *startup) provideFor(ctx context.Context, serves bool) error {
	n := g.node
	if !serves {
		if g.digest == "" {
			return nil
		}
		return definitions.PassOver(audit.WithActor(ctx, definitionsActor), n.broker, g.digest)
	}
	if g.digest != "" && !definitions.Seen(n.broker.State(), g.digest) {
		n.log.Warn("the definitions have changed, and the next start of this node imports them", "path", n.definitionsPath())
	}
	g.redeclare(ctx) // Prepare has run on one node only, and for a limited time
	return n.addShovels(ctx, g.unshared)
}

// noteShared updates unshared.
func (g *startup) noteShared() {
	n := g.node
	role := n.broker.State().Pairing().Role
	if len(g.unshared) == 0 || role == meta.Unpaired {
		return
	}
	if role == meta.Standby && n.standby.Status().GetCompleteUntil() == nil {
		return // it may still have its own definitions
	}
	g.unshared = slices.DeleteFunc(g.unshared, func(s config.Shovel) bool {
		_, exists := n.staticParameter(s)
		return exists
	})
}

// Prepare implements standby.Configuration.
func (g *startup) Prepare(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, prepareTime)
	defer cancel()
	g.redeclare(ctx)
}

// redeclare declares the missing temporary objects of the definitions, as a restart does.
func (g *startup) redeclare(ctx context.Context) {
	n := g.node
	if g.digest == "" {
		return
	}
	report, err := definitions.Redeclare(audit.WithActor(ctx, definitionsActor), n.broker, n.definitionsPath())
	if err != nil {
		n.log.Error("the temporary objects of the definitions are not declared", "path", n.definitionsPath(), "cause", err)
		return
	}
	for _, w := range report.Warnings {
		n.log.Warn("definitions", "warning", w.Error())
	}
}

// Declared implements standby.Configuration.
func (g *startup) Declared(ctx context.Context, s *meta.State) func(meta.Entity) bool {
	inFile, err := definitions.Declared(ctx, g.node.definitionsPath())
	if err != nil { // without a file, nothing is known to come from it
		inFile = func(meta.Entity) bool { return false }
	}
	byShovel := shovel.Declared(g.node.jobs, s, func(p *meta.Parameter) bool { return shovel.IsStatic(p) || inFile(p) })
	return func(e meta.Entity) bool { return byShovel[e] || inFile(e) }
}
