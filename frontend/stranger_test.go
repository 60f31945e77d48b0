package frontend

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/budget"
)

func TestOnlyTheClientsOwnDelaysMakeALoginSlow(t *testing.T) {
	const grace = time.Second
	for name, c := range map[string]struct {
		reads        int
		client, node time.Duration // the time within each read, and before it
		want         bool
	}{
		"silent":          {1, grace, 0, true},
		"trickling":       {30, grace / 10, 0, true},
		"on a long line":  {5, grace / 2, 0, false},
		"at a slow login": {5, grace / 10, 10 * grace, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &stranger{c: &Conn{born: time.Now().Add(-time.Millisecond)}}
			s.account = budget.New(1<<30, time.Hour).OpenStranger(s)
			for i := range c.reads {
				if time.Sleep(c.node); s.dawdles(time.Now(), grace) {
					t.Errorf("%s: the client is blamed while the node does not read", name)
				}
				check(s.BeforeRead(0))
				time.Sleep(c.client)
				if got := s.dawdles(time.Now(), grace); got != (c.want && i == c.reads-1) {
					t.Errorf("%s: in read %d the client dawdles: %v", name, i+1, got)
				}
				s.AfterRead(1)
			}
		})
	}
}
