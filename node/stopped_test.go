package node

import (
	"log/slog"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestLeavingNodeHasNoClientListeners(t *testing.T) {
	t.Parallel()
	const invalid = "127.0.0.1:99999" // opening it would fail the start
	cfg := testnode.Config(t.TempDir())
	cfg.AMQP.Listen, cfg.AMQP.TLS.Listen = []string{invalid}, []string{invalid}
	cfg.HTTP.Listen, cfg.HTTP.TLSListen, cfg.Metrics.Listen, cfg.Admin.Listen = invalid, invalid, invalid, invalid
	s := &stoppedNode{cfg: cfg, log: slog.New(slog.DiscardHandler)}
	if err := s.leave(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// TestResetAfterFailedJoin fails a join after the cluster has admitted the node.
func TestResetAfterFailedJoin(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	ctx, log := t.Context(), slog.New(slog.DiscardHandler)
	first, second := testnode.Config(t.TempDir()), testnode.Config(t.TempDir())
	first.Node.Name, first.Cluster.Listen = "first", testnet.FreeAddress(t)
	second.Node.Name, second.Cluster.Listen = "second", testnet.FreeAddress(t)
	second.AMQP.Listen = []string{"127.0.0.1:99999"}
	n, err := Start(ctx, first, log)
	if err != nil {
		t.Fatal(err)
	}
	defer n.end(ctx, "shutdown")

	s := &stoppedNode{cfg: second, log: log}
	if _, err := s.join(ctx, first.Cluster.Listen); err == nil || len(n.memberIDs()) != 2 {
		t.Fatalf("join: %v with members %v, want an error and two members", err, n.memberIDs())
	}
	if err := s.reset(ctx, false); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "one member", func() bool { return len(n.memberIDs()) == 1 })
}
