// Package testnode starts nodes inside the test process: either a complete node, or only a broker
// and its store. Package testproc runs nodes as separate processes.
package testnode

import (
	"context"
	"log/slog"
	"testing"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Node is what this package needs of *node.Node.
type Node interface {
	Shutdown(context.Context) error
}

// Start is node.Start. Callers pass it, since the tests of node use this package, too.
type Start[N Node] func(context.Context, *config.Config, *slog.Logger) (N, error)

// Config returns the settings of a node that is in nobody's way: it has its data in dir, free ports
// of loopback for clients and other nodes, and no listener for operators but the socket in dir.
func Config(dir string, edit ...func(*config.Config)) *config.Config {
	cfg := config.Default()
	cfg.DataDir, cfg.Cluster.FoundingWait = dir, 0
	cfg.AMQP.Listen, cfg.Cluster.Listen = []string{"127.0.0.1:0"}, "127.0.0.1:0"
	cfg.Admin.Listen, cfg.HTTP.Listen = "", ""
	cfg.Store.Sync = config.SyncOS // a node in this process never sees a power cut
	cfg.Machine = testdir.Machine
	for _, e := range edit {
		e(cfg)
	}
	return cfg
}

// Open starts a node. The caller ends it with [Close].
func Open[N Node](start Start[N], cfg *config.Config, log *slog.Logger) (N, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*testwait.Patience)
	defer cancel()
	return start(ctx, cfg, log)
}

// Close shuts a node down in order.
func Close(n Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Patience)
	defer cancel()
	return n.Shutdown(ctx)
}

// Run starts a node that runs until the end of the test, with its log shown if that fails.
func Run[N Node](t testing.TB, start Start[N], cfg *config.Config) N {
	t.Helper()
	n, err := Open(start, cfg, testlog.New(t))
	if err != nil {
		t.Fatalf("node %s: %v", cfg.Node.Name, err)
	}
	t.Cleanup(func() {
		if err := Close(n); err != nil {
			t.Errorf("shutdown of node %s: %v", cfg.Node.Name, err)
		}
	})
	return n
}
