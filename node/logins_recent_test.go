package node_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

func TestLoginsAndLogsOfAllNodes(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		admin := c.Nodes[0].Admin()
		var want []string
		login := func(i int) {
			time.Sleep(time.Second)
			c.dial(t, i)
			want = append(want, c.Nodes[i].Name)
		}
		for _, i := range []int{1, 0, 2, 1} {
			login(i)
		}
		orPanic(admin.CheckPassword(t.Context(), &adminv1.CheckPasswordRequest{Name: "guest", Password: "guest"})) // no login
		logins := orPanic(admin.GetUser(t.Context(), &adminv1.GetUserRequest{Name: "guest", WithLogins: true})).GetLogins()
		if len(logins) != 3 || logins[0].GetNode() != want[0] || logins[0].GetCount() != 2 || strings.Count(logins[0].GetAddress(), ".") != 3 {
			t.Errorf("got the logins %v, want those at %v", logins, want)
		}

		lines := orPanic(admin.WatchLogs(t.Context(), &adminv1.WatchLogsRequest{Tail: 1000}))
		login(0)
		login(2)
		var got []string
		for len(got) < len(want) {
			if l := orPanic(lines.Recv()); l.GetMessage() == "login accepted" {
				got = append(got, l.GetNode())
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("the log has logins at %v, want %v", got, want)
		}
	})
}
