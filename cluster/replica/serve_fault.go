//go:build fault_serve_early

package replica

// serveEarly is a planted bug that the tests must find: a new leader serves before it has applied
// its log.
func (g *Group) serveEarly(r *LeaderLog) bool {
	g.announce(r)
	return true
}
