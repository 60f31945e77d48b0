package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/shovel"
	"github.com/brokerd/brokerd/node/config"
)

// shovelsParameter, followed by a node's ID, names the global parameter that lists the shovels of
// that node's configuration. Its prefix keeps it out of exports.
const shovelsParameter = meta.InternalPrefix + "_shovels_"

type shovelName struct{ VHost, Name string }

func configuredShovels(s *meta.State, node string) (list []shovelName) {
	if p := s.Parameter("", "", shovelsParameter+node); p != nil && json.Unmarshal(p.Value, &list) != nil {
		return nil
	}
	return list
}

// staticName returns a name that no dynamic shovel has. A renamed shovel stays so, because its
// backlog and its parked messages go by the name.
func staticName(s *meta.State, vhost, name string) string {
	const suffix = " (static)"
	for ; ; name += suffix {
		p := s.Parameter(vhost, shovel.Component, name)
		if shovel.IsStatic(p) || p == nil && !shovel.IsStatic(s.Parameter(vhost, shovel.Component, name+suffix)) {
			return name
		}
	}
}

// staticParameter returns the parameter of a configured shovel without a value, and whether it exists.
func (n *Node) staticParameter(s config.Shovel) (p meta.Parameter, exists bool) {
	state, vhost := n.broker.State(), cmp.Or(s.VHost, n.cfg.DefaultVHost)
	p = meta.Parameter{VHost: vhost, Component: shovel.Component, Name: staticName(state, vhost, s.Name)}
	return p, state.Parameter(p.VHost, p.Component, p.Name) != nil
}

// addShovels is setShovels for a configuration that may be outdated. It stores the missing ones among
// wanted, and changes or deletes none.
func (n *Node) addShovels(ctx context.Context, wanted []config.Shovel) error {
	ctx = cluster.WithAuthor(ctx, meta.Author{Administrator: true})
	self := n.broker.NodeID()
	listed := configuredShovels(n.broker.State(), self)
	for _, s := range n.cfg.Links.Shovels { // so that a start without one of them deletes it
		if p, _ := n.staticParameter(s); !slices.Contains(listed, shovelName{p.VHost, p.Name}) {
			listed = append(listed, shovelName{p.VHost, p.Name})
		}
	}
	if len(listed) == 0 {
		return nil
	}
	if err := n.putChanged(ctx, meta.Parameter{Name: shovelsParameter + self}, listed); err != nil {
		return err
	}
	for _, s := range wanted {
		if p, exists := n.staticParameter(s); !exists {
			if err := n.putChanged(ctx, p, shovel.Static(s.Definition)); err != nil {
				return fmt.Errorf("links.shovels: %s: %w", s.Name, err)
			}
		}
	}
	return nil
}

// setShovels stores links.shovels as parameters, and deletes those that only this node had listed.
func (n *Node) setShovels(ctx context.Context) error {
	ctx = cluster.WithAuthor(ctx, meta.Author{Administrator: true})
	listed := []shovelName{}
	for _, s := range n.cfg.Links.Shovels {
		p, _ := n.staticParameter(s)
		if p.Name != s.Name {
			n.log.Warn("a static shovel is renamed, because a dynamic one had its name", "vhost", p.VHost, "name", p.Name)
		}
		if err := n.putChanged(ctx, p, shovel.Static(s.Definition)); err != nil {
			return fmt.Errorf("links.shovels: %s: %w", s.Name, err)
		}
		listed = append(listed, shovelName{p.VHost, p.Name})
	}
	state, self := n.broker.State(), n.broker.NodeID()
	former, wanted := configuredShovels(state, self), slices.Clone(listed)
	if slices.Equal(former, listed) {
		return nil
	}
	for other := range state.Nodes() {
		if other.Name != self {
			wanted = append(wanted, configuredShovels(state, other.Name)...)
		}
	}
	for _, s := range former {
		if slices.Contains(wanted, s) || !shovel.IsStatic(state.Parameter(s.VHost, shovel.Component, s.Name)) {
			continue
		}
		if err := n.broker.Admin().DeleteParameter(ctx, s.VHost, shovel.Component, s.Name); err != nil && !errors.Is(err, meta.ErrNoParameter) {
			return fmt.Errorf("links.shovels: deleting %s: %w", s.Name, err)
		}
	}
	return n.putChanged(ctx, meta.Parameter{Name: shovelsParameter + self}, listed)
}

// putChanged gives p a value. It leaves an unchanged link alone, which would otherwise restart.
func (n *Node) putChanged(ctx context.Context, p meta.Parameter, value any) (err error) {
	if p.Value, err = json.Marshal(value); err != nil {
		return err
	}
	s := n.broker.State()
	old := s.Parameter(p.VHost, p.Component, p.Name)
	enabled := old != nil && old.Enabled()
	// The shovels of a rehearsal would take messages that are meant for the primary. Only an operator
	// enables them.
	heldBack := !enabled && p.Component == shovel.Component && s.Pairing().Rehearses()
	switch {
	case old != nil && bytes.Equal(old.Value, p.Value) && (enabled || heldBack):
	case heldBack:
		n.log.Warn("a static shovel is stored disabled, because the cluster is a detached copy", "vhost", p.VHost, "name", p.Name)
		_, err = n.broker.Cluster().Propose(ctx, meta.PutParameter{Parameter: p})
	default:
		_, err = n.broker.Admin().PutParameter(ctx, p)
	}
	return err
}
