//go:build page

package page

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

// TestRecords lets a client requeue and purge a message, and a browser find out who that was
// and undo it.
func TestRecords(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	n := testnode.Run(t, node.Start, testnode.Config(t.TempDir(), func(c *config.Config) { c.HTTP.Listen = "127.0.0.1:0" }))
	b := &broker{t: t, url: "http://" + n.HTTPAddr()}
	b.put("policies/%2F/history", map[string]any{"pattern": "", "definition": map[string]any{"history": "1h", "undo": "1h"}})
	b.put("queues/%2F/invoices", map[string]any{"durable": true})
	conn, err := amqp.Dial("amqp://guest:guest@" + n.Addrs()[0])
	must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	must(t, err)
	must(t, ch.Publish("", "invoices", false, false, amqp.Publishing{MessageId: "<b>7?"}))
	m, _, err := ch.Get("invoices", false)
	must(t, err)
	must(t, m.Reject(true))
	_, err = ch.QueuePurge("invoices", false)
	must(t, err)

	shots, err := filepath.Abs("../../dist/page")
	must(t, err)
	c := exec.CommandContext(ctx, "node", "--test", "--test-reporter=spec", "records.test.js")
	c.Env = append(os.Environ(), "PAGE="+b.url, "SHOTS="+shots)
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("the browser: %v\n%s", err, out)
	}
}
