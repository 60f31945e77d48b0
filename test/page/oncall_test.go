//go:build page

package page

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

// TestOnCall lets a browser in New York go from a symptom to its repair, and paste the page's times
// into brokerctl.
func TestOnCall(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	brokerctl := filepath.Join(t.TempDir(), "brokerctl")
	must(t, testproc.Build(ctx, "brokerctl", brokerctl))
	cfg := testnode.Config(t.TempDir(), func(c *config.Config) { c.HTTP.Listen = "127.0.0.1:0" })
	n := testnode.Run(t, node.Start, cfg)

	c := exec.CommandContext(ctx, "node", "--test", "--test-reporter=spec", "oncall.test.js")
	c.Env = append(os.Environ(), "PAGE=http://"+n.HTTPAddr(), "CTL="+brokerctl, "DATA="+cfg.DataDir)
	out, err := c.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}
