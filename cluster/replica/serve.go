//go:build !fault_serve_early

package replica

// serveEarly is for a bug that is planted on purpose (see the build tag): it does nothing.
func (g *Group) serveEarly(*LeaderLog) bool { return false }
