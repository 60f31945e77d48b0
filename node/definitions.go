package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
)

// declareConfigured creates what the configuration asks for. An error stops the start, or valid
// clients would fail.
func (n *Node) declareConfigured(ctx context.Context) error {
	if n.broker.Cluster().Run().Incarnation == 1 && n.unused() && n.broker.State().VHost(n.cfg.DefaultVHost) != nil {
		if err := n.broker.Admin().SeedVHost(ctx, n.cfg.DefaultVHost); err != nil {
			return err
		}
	}
	if n.cfg.Definitions.URL != "" {
		if err := n.loadFromURL(ctx); err != nil {
			return fmt.Errorf("the URL of the definitions: %w", err) // its key differs in rabbitmq.conf
		}
	} else if err := n.loadDefinitions(ctx, n.cfg.Definitions.Load); err != nil {
		return fmt.Errorf("definitions.load: %w", err)
	}
	return n.setShovels(ctx)
}

// definitionsPath returns the file or directory with the configured definitions, or "".
func (n *Node) definitionsPath() string {
	if n.cfg.Definitions.URL != "" {
		return filepath.Join(n.dir.Path(), "fetched-definitions.json")
	}
	return n.cfg.Definitions.Load
}

var definitionsActor = audit.Actor{User: "definitions.load"}

func (n *Node) loadDefinitions(ctx context.Context, path string) error {
	if path == "" {
		return nil
	}
	ctx = audit.WithActor(ctx, definitionsActor)
	unused := n.unused()
	if unused {
		n.awaitFounders(ctx)
	}
	load := definitions.Load
	if !n.cfg.Definitions.SkipIfUnchanged && n.broker.Adopted(upgrade.RepeatedImports) {
		load = definitions.LoadAlways
	}
	loaded, err := load(ctx, n.broker, path)
	if err != nil {
		return err
	}
	if loaded.Skipped {
		for _, w := range loaded.Report.Warnings {
			n.log.Warn("definitions", "warning", w.Error())
		}
		n.log.Info("definitions are as they were loaded before", "path", path, "declared_again", loaded.Report.Counts.Create)
		return nil
	}
	for _, w := range slices.Concat(loaded.Definitions.Warnings, loaded.Report.Warnings) {
		n.log.Warn("definitions", "warning", w.Error())
	}
	for i := range loaded.Report.Conflicts {
		n.log.Warn("definitions differ from what exists", "at", loaded.Report.Conflicts[i].Position().String(), "conflict", loaded.Report.Conflicts[i].String())
	}
	c := loaded.Report.Counts
	n.log.Info("definitions loaded", "path", path, "took", loaded.Report.Took, "created", c.Create, "updated", c.Update,
		"unchanged", c.Unchanged, "conflicts", c.Conflict)
	if unused {
		return n.dropDefaultUser(ctx, loaded.Definitions)
	}
	return nil
}

// foundersWait bounds awaitFounders, because the next node may be started only when this one is ready.
const foundersWait = 5 * time.Second

// awaitFounders lets the other nodes of a new cluster join, so that the queues of the definitions
// begin with all their replicas.
func (n *Node) awaitFounders(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, foundersWait)
	defer cancel()
	size := n.cfg.Cluster.ExpectedSize()
	for len(n.broker.State().ReplicaMembers(n.broker.NodeID(), size)) < size && tasks.Sleep(ctx, 20*time.Millisecond) {
	}
}

func defaultRights(cfg *config.Config) *meta.Rights {
	p := cfg.DefaultPermissions
	return &meta.Rights{Tags: cfg.DefaultUserTags, Configure: p.Configure, Write: p.Write, Read: p.Read}
}

// unused reports whether the cluster holds only its initial objects. That includes a cluster whose
// first start failed on invalid definitions.
func (n *Node) unused() bool {
	s := n.broker.State()
	return count(s.VHosts()) == 1 && count(s.Users()) == 1 && s.User(n.cfg.DefaultUser) != nil && s.NumQueues() == 0 && s.NumBindings() == 0
}

// dropDefaultUser deletes the default user, whose password is well known, if the definitions omit
// it and have another administrator (docs/behaviour.md 15.6).
func (n *Node) dropDefaultUser(ctx context.Context, d *definitions.Definitions) error {
	name := n.cfg.DefaultUser
	if _, defined := d.User(name); defined || len(d.Administrators()) == 0 && !n.cfg.Definitions.OnlyUsers {
		return nil
	}
	// Another node that starts with the same definitions may delete the user first.
	if err := n.broker.Admin().DeleteUser(ctx, name); err != nil && !errors.Is(err, meta.ErrNoUser) {
		return fmt.Errorf("deleting the default user %s: %w", name, err)
	}
	n.log.Info("default user deleted: the definitions replace it", "user", name)
	return nil
}

func count[T any](items iter.Seq[T]) (n int) {
	for range items {
		n++
	}
	return n
}
