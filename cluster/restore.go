package cluster

import (
	"context"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/policy"
)

// Limits apply to new input. A backup holds what a release has accepted, so its restore is exempt
// from every limit and rule that is younger than the first release. meta.MaxCommandLen still bounds
// each object, as it always has.

type restoreKey struct{}

// Restore returns a context for restoring the definitions of a backup. In it, PutParameter and
// PutPolicy have no limits on size. Only an administrator's request may get it. See also
// QueueSpec.Unchecked.
func Restore(ctx context.Context) context.Context { return context.WithValue(ctx, restoreKey{}, true) }

// Restores reports whether ctx comes from Restore.
func Restores(ctx context.Context) bool { return ctx.Value(restoreKey{}) != nil }

// checkedArguments returns the arguments to which the rules apply.
func (s *QueueSpec) checkedArguments() wire.Table {
	if !s.Unchecked && !s.Tolerant {
		return s.Arguments
	}
	return slices.DeleteFunc(slices.Clone(s.Arguments), func(f wire.Field) bool {
		rule := policy.QueueArgument(f.Name)
		return rule != nil && (rule.Tolerated() || (s.Unchecked && rule.Late))
	})
}
