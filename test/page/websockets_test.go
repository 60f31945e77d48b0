//go:build page

package page

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"testing"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

// TestWebSockets runs examples/browser against a cluster, with STOMP and MQTT on different nodes.
func TestWebSockets(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	// The user of clients without credentials is not confined to loopback, so only the check of the
	// origin keeps a foreign page from it.
	north := testnode.Run(t, node.Start, testnode.Config(t.TempDir(), func(c *config.Config) {
		c.Node.Name, c.HTTP.Listen, c.WebSTOMP.Listen = "north", "127.0.0.1:0", []string{"127.0.0.1:0"}
		c.STOMP.User, c.STOMP.Password = "ann", "ann"
	}))
	south := testnode.Run(t, node.Start, testnode.Config(t.TempDir(), func(c *config.Config) {
		c.Node.Name, c.WebMQTT.Listen = "south", []string{"127.0.0.1:0"}
		c.Cluster.Join = []string{north.Broker().Cluster().Nodes()[0].Address}
		c.AMQP.AnonymousUser, c.AMQP.AnonymousPass = "ann", "ann"
	}))
	b := &broker{t: t, url: "http://" + north.HTTPAddr()}
	b.put("users/ann", map[string]any{"password": "ann", "tags": ""})
	b.put("permissions/%2F/ann", map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
	files := http.NewServeMux()
	files.Handle("/", http.FileServer(http.Dir("../../examples/browser")))
	files.Handle("/node_modules/", http.FileServer(http.Dir(".")))
	site := httptest.NewServer(files)
	defer site.Close()

	c := exec.CommandContext(ctx, "node", "--test", "--test-reporter=spec", "websockets.test.js")
	c.Env = append(os.Environ(), "PAGE="+b.url, "SITE="+site.Listener.Addr().String(),
		"STOMP="+north.ProtocolAddrs("web_stomp", false)[0], "MQTT="+south.ProtocolAddrs("web_mqtt", false)[0])
	out, err := c.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}
