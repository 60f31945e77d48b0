package changes

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestLogIsBoundedAndFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Log
		remove := func(e meta.Entity) { l.Follow(nil, []meta.Change{{Before: e}}) }
		want := func(when, vhost string, kind Kind, n int) {
			t.Helper()
			if got := len(l.Recent(vhost, kind)); got != n || l.total > inAll {
				t.Errorf("%s: vhost %s has %d changes of %d, want %d", when, vhost, got, l.total, n)
			}
		}
		remove(&meta.Exchange{VHost: "modest", Name: "x"})
		remove(&meta.Policy{VHost: "0", Name: "p"})
		for i := range 4 * inAll {
			remove(&meta.Exchange{VHost: fmt.Sprint(i / (2 * perList)), Name: "x"})
		}
		want("after a flood of others", "modest", Deleted, 1)
		want("after a flood of another kind", "0", Policies, 1)
		remove(&meta.VHost{Name: "0"})
		want("after its deletion", "0", Policies, 0)
		time.Sleep(maxAge)
		want("a day later", "modest", Deleted, 0)
	})
}
