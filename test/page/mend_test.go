//go:build page

package page

import (
	"context"
	"os"
	"os/exec"
	"testing"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

// TestMending lets a browser pause a queue, change single messages, find a device and download the
// support archive. It also checks the layout with long names.
func TestMending(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	n := testnode.Run(t, node.Start, testnode.Config(t.TempDir(), func(c *config.Config) {
		c.Node.Name = "rabbit@production-server-0.production-nodes.messaging"
		c.HTTP.Listen, c.MQTT.Listen = "127.0.0.1:0", []string{"127.0.0.1:0"}
	}))
	device, err := testmqtt.Dial(n.ProtocolAddrs("mqtt", false)[0],
		wiremqtt.Connect{Version: wiremqtt.V5, CleanStart: true, ClientID: []byte("lamp/3"), User: []byte("guest"), Password: []byte("guest")})
	must(t, err)
	defer device.Close()
	must(t, device.Subscribe(1, "lamps/3/#"))

	c := exec.CommandContext(ctx, "node", "--test", "--test-reporter=spec", "mend.test.js")
	c.Env = append(os.Environ(), "PAGE=http://"+n.HTTPAddr())
	out, err := c.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}
