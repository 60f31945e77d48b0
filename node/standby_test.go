package node

import (
	"log/slog"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testnode"
)

func TestLeavingNodeHasNoClientListeners(t *testing.T) {
	t.Parallel()
	const invalid = "127.0.0.1:99999" // opening it would fail the start
	cfg := testnode.Config(t.TempDir())
	cfg.AMQP.Listen, cfg.AMQP.TLS.Listen = []string{invalid}, []string{invalid}
	cfg.HTTP.Listen, cfg.HTTP.TLSListen, cfg.Metrics.Listen, cfg.Admin.Listen = invalid, invalid, invalid, invalid
	s := &standby{cfg: cfg, log: slog.New(slog.DiscardHandler)}
	if err := s.leave(t.Context()); err != nil {
		t.Fatal(err)
	}
}
