package admin

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

type grantsOfOneVHost struct {
	auth.Grants
	name string
}

func (g grantsOfOneVHost) AllowsVHost(name string) bool { return name == g.name }

func TestCachedVisibility(t *testing.T) {
	random := testwait.Rand(t)
	for _, family := range testawkward.Families(testawkward.NotEmpty) {
		vhosts := append(family, "")
		own := vhosts[random.IntN(len(vhosts))]
		c := &caller{user: auth.Identity{Grants: grantsOfOneVHost{name: own}}}
		visible := c.visible(monitoring)
		for range 10 {
			vhost := vhosts[random.IntN(len(vhosts))]
			if got := visible(vhost); got != (vhost == own) {
				t.Fatalf("a user of %q sees %q: %v", own, vhost, got)
			}
		}
	}
}
