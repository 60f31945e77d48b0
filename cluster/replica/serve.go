//go:build !fault_serve_early

package replica

// serveEarly is the hook for a planted bug (see the build tag). Here it does nothing.
func (g *Group) serveEarly(*LeaderLog) bool { return false }
