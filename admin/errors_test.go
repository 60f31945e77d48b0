package admin

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
)

// TestRefusals has brokerctl tell changes that a lost node stands in the way of from those that are
// not possible.
func TestRefusals(t *testing.T) {
	t.Parallel()
	for _, what := range []error{leadership.ErrCannotMove, leadership.ErrCannotConvert, groups.ErrCannotChange, groups.ErrCannotHandOver} {
		for later, want := range map[bool]int{false: client.ExitData, true: client.ExitTemporary} {
			if err := toStatus(&groups.Refusal{What: what, Reason: "x", Later: later}); client.ExitCode(err) != want {
				t.Errorf("%v: exit code %d, want %d", err, client.ExitCode(err), want)
			}
		}
	}
	err := leaderLost(status.Error(codes.Unavailable, "EOF"))
	if want := "the leader stays as it is: EOF; it may work later"; client.ExitCode(err) != client.ExitTemporary || status.Convert(err).Message() != want {
		t.Errorf("%v, want %q", err, want)
	}
}
