package cluster

import (
	"context"
	"testing"
)

// Only the first call commits a change. Later logins must not need the metadata's majority.
func TestEnvelopesAreEnabledOnce(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	ctx, cancel := context.WithCancel(t.Context())
	must(t, n.EnableEnvelopes(ctx))
	cancel() // any further proposal fails
	must(t, n.EnableEnvelopes(ctx))
}
