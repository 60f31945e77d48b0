package cluster

import (
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/internal/pcre"
)

// Permissions are compiled when a connection first needs them, and connections share equal patterns.
// So a vhost pays for each pattern once, and only while one of its connections holds it.

// chargePatterns follows a change of the patterns that a's user has compiled.
func (u *usage) chargePatterns(a *Access) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, open := u.open[a]; open {
		u.holdPatterns(a, a.user.Compiled())
	}
}

// holdPatterns replaces the patterns that a is counted for. mu is held.
func (u *usage) holdPatterns(a *Access, now []*pcre.Shared) {
	u.change(quota.Owner{Name: a.vhost}, func(v *account) {
		if v.patterns == nil {
			v.patterns = make(map[*pcre.Shared]int)
		}
		for _, p := range now {
			if v.patterns[p] == 0 {
				v.charges.clients += int64(p.Bytes)
			}
			v.patterns[p]++
		}
		for _, p := range a.patterns {
			v.patterns[p]--
			if v.patterns[p] == 0 {
				delete(v.patterns, p)
				v.charges.clients -= int64(p.Bytes)
			}
		}
	})
	a.patterns = now
}
