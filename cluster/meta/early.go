//go:build !fault_apply_early

package meta

import "context"

// proposeEarly is the hook for a planted bug (see the build tag). Here it does nothing.
func (g *Group) proposeEarly(context.Context, Command) (r Result, done bool, err error) { return }
