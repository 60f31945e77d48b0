package leadership

import (
	"errors"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testbubble"
)

// TestLostNodes asks for moves and conversions that need a node that is lost. The answer names what
// was asked for, and says that it may work later.
func TestLostNodes(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, q := startPair(t)
		b.stop()
		move, drain := a.MoveQueue(t.Context(), "v", "q", "b"), a.whyNoSuccessor()
		lost := a.askToMove(t.Context(), "b", &peerv1.MoveRequest{Queue: q.ID, To: "a"})
		for _, c := range []struct {
			what string
			err  error
			want error
		}{
			{"move", move, ErrCannotMove},
			{"move away from the lost node", lost, ErrCannotMove},
			{"drain", drain, ErrCannotMove},
			{"drain of one queue", strandedError{{q, drain}}, ErrCannotMove},
			{"move that breaks off", moveError(q, errors.New("node b: connection lost")), ErrCannotMove},
			{"convert", a.Convert(t.Context(), "v", "q", 1), ErrCannotConvert},
			{"convert back", a.Return(t.Context(), "v", "q"), ErrCannotConvert},
			{"convert through a move", groups.Refuse(ErrCannotConvert, lost), ErrCannotConvert},
		} {
			if !errors.Is(c.err, c.want) || !errors.Is(c.err, groups.ErrTryLater) || !strings.HasPrefix(c.err.Error(), c.want.Error()+":") ||
				!strings.HasSuffix(c.err.Error(), groups.ErrTryLater.Error()) {
				t.Errorf("%s: %v; want %v, and that %v", c.what, c.err, c.want, groups.ErrTryLater)
			}
		}
		if err := moveError(q, meta.ErrTooLarge); !errors.Is(err, ErrCannotMove) || errors.Is(err, groups.ErrTryLater) {
			t.Errorf("%v, which is so later, too", err)
		}
	})
}
