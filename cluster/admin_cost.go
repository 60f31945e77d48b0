package cluster

import (
	"context"
	"slices"

	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// CheckCost returns an *ArgumentError if a pattern of a policy or a permission costs too much. It
// compiles nothing, so it goes before the other checks. An object may keep a pattern that s has
// stored, and a restore has no limits. Neither has a nil s.
func CheckCost(ctx context.Context, s *meta.State, e meta.Entity) error {
	if s == nil || Restores(ctx) || !upgrade.CompiledBounds.In(s) {
		return nil
	}
	for _, x := range cost.Excesses(e) {
		if !hasPattern(s, e, x) {
			return argumentError(x.Entity, x.Field, x.Pattern, "a simpler regular expression; "+x.Why.Error())
		}
	}
	return nil
}

// hasPattern reports whether the object that e replaces has x already.
func hasPattern(s *meta.State, entity meta.Entity, x cost.Excess) bool {
	has := func(old meta.Entity) bool { return slices.Contains(cost.Patterns(old), x.Source) }
	switch e := entity.(type) {
	case *meta.Policy:
		for old := range s.Policies() {
			// A file with the definitions of one vhost does not name it. PutPolicy checks again.
			if old.Name == e.Name && old.Operator == e.Operator && (e.VHost == "" || old.VHost == e.VHost) && has(old) {
				return true
			}
		}
	case *meta.Permission:
		old := s.Permission(e.User, e.VHost)
		return old != nil && has(old)
	case *meta.TopicPermission:
		old := s.TopicPermission(e.User, e.VHost, e.Exchange)
		return old != nil && has(old)
	}
	return false
}

// CheckBindingCost is CheckCost for a binding from x. The error is 406. The caller exempts a restore.
func CheckBindingCost(s *meta.State, x *meta.Exchange, b *meta.Binding) error {
	if !upgrade.CompiledBounds.In(s) {
		return nil
	}
	if err := cost.CheckBinding(x, b); err != nil && s.Binding(b) == nil {
		return errPrecondition("cannot bind '%s': %v", b.Destination, err)
	}
	return nil
}

// smallSetting is the size up to which a policy or a parameter can always be replaced.
const smallSetting = 16 << 10

// checkShare returns 406 if a policy or a parameter needs memory that its vhost has used up. Operator
// policies and limits always pass, because they are the means to contain a vhost. So do an
// administrator's links, which a node may have to set at its start.
func checkShare(ctx context.Context, b *Broker, vhost string, entity meta.Entity) error {
	if vhost == "" || Restores(ctx) || hasFullRoom(b, vhost) {
		return nil
	}
	var name string
	var had int
	switch e := entity.(type) {
	case *meta.Policy:
		if e.Operator {
			return nil
		}
		name = e.Name
		if old := b.State().Policy(vhost, name, false); old != nil {
			_, had = cost.Of(old)
		}
	case *meta.Parameter:
		if e.HoldsUndoDefaults() || e.Author.Administrator {
			return nil
		}
		name = e.Name
		if old := b.State().Parameter(vhost, e.Component, name); old != nil {
			_, had = cost.Of(old)
		}
	}
	if _, needs := cost.Of(entity); had > 0 && needs <= max(had, smallSetting) {
		return nil
	}
	return errPrecondition("cannot set '%s': "+shareUsedUp, name, vhost)
}
