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

// setShovels stores links.shovels as parameters, and deletes those that only this node had listed.
func (n *Node) setShovels(ctx context.Context) error {
	ctx = cluster.WithAuthor(ctx, meta.Author{Administrator: true})
	listed := []shovelName{}
	for _, s := range n.cfg.Links.Shovels {
		p := meta.Parameter{VHost: cmp.Or(s.VHost, n.cfg.DefaultVHost), Component: shovel.Component, Name: s.Name}
		if p.Name = staticName(n.broker.State(), p.VHost, s.Name); p.Name != s.Name {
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
	// A rehearsal has disabled its links, which would take messages that are meant for the primary.
	if old == nil || !bytes.Equal(old.Value, p.Value) || (!old.Enabled() && !s.Pairing().Rehearses()) {
		_, err = n.broker.Admin().PutParameter(ctx, p)
	}
	return err
}
