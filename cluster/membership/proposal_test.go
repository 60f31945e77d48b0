package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
)

// TestProposeWithRetry has the metadata lose their leader while a node starts.
func TestProposeWithRetry(t *testing.T) {
	t.Parallel()
	ended, end := context.WithCancel(context.Background())
	end()
	lost := fmt.Errorf("%w: connection reset", meta.ErrLeadershipLost)
	timeout := fmt.Errorf("%w: %w", meta.ErrTimeout, meta.ErrNoLeader)
	refused := &meta.NameError{Err: meta.ErrNodeNameTaken, Name: "n1"}
	for _, c := range []struct {
		name     string
		ctx      context.Context
		outcomes []error
		want     error
	}{
		{"at once", context.Background(), []error{nil}, nil},
		{"the leader dies", context.Background(), []error{lost, timeout, nil}, nil},
		{"refused", context.Background(), []error{lost, refused}, refused},
		{"given up", ended, []error{lost}, meta.ErrLeadershipLost},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := 0
			r, err := proposeWithRetry(c.ctx, slog.New(slog.DiscardHandler), func() (meta.Result, error) {
				n++
				return meta.Result{Incarnation: uint64(n)}, c.outcomes[n-1]
			})
			if !errors.Is(err, c.want) || n != len(c.outcomes) || r.Incarnation != uint64(n) {
				t.Errorf("after %d attempts result %+v, error %v; want %d attempts and error %v", n, r, err, len(c.outcomes), c.want)
			}
		})
	}
}
