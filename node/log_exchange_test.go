package node_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The queue "cycle" dead-letters every message to itself, which logs a warning for each.
const logDefinitions = `{
"queues": [
	{"vhost": "/", "name": "logs", "durable": true},
	{"vhost": "/", "name": "cycle", "durable": true,
	 "arguments": {"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "cycle"}}],
"bindings": [
	{"vhost": "/", "source": "amq.rabbitmq.log", "destination": "logs", "destination_type": "queue", "routing_key": "#"},
	{"vhost": "/", "source": "amq.rabbitmq.log", "destination": "cycle", "destination_type": "queue", "routing_key": "#"}]}`

// The lines of all nodes reach a bound queue, and do not cause further lines.
func TestLogExchange(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "definitions.json")
	testmust.Succeed(t, os.WriteFile(file, []byte(logDefinitions), 0o600))
	a := testnode.Run(t, Start, testnode.Config(t.TempDir(), testcluster.Patient, func(c *config.Config) {
		c.Node.Name, c.Log.Exchange, c.Definitions.Load = "a", "warn", file
	}))
	b := testnode.Run(t, Start, testnode.Config(t.TempDir(), testcluster.Patient, func(c *config.Config) {
		c.Node.Name, c.Log.Exchange = "b", "warn"
		c.Cluster.Join = []string{a.Broker().State().Node(a.Broker().NodeID()).Address}
	}))
	testwait.Until(t, "the nodes are linked", func() bool { return b.Broker().Cluster().Reachable(a.Broker().NodeID()) })
	conn := orPanic(amqp.Dial("amqp://" + a.Addrs()[0]))
	defer conn.Close()
	ch := orPanic(conn.Channel())
	testmust.Succeed(t, ch.ExchangeDeclare("amq.rabbitmq.log", "topic", true, false, true, false, nil))
	for _, n := range []*Node{a, b, a, b, a} {
		n.Log().Info("marker below the level")
		n.Log().Warn("marker")
		var m amqp.Delivery
		testwait.Until(t, "the line arrives", func() bool {
			var err error
			m, _, err = ch.Get("logs", true)
			testmust.Succeed(t, err)
			if bytes.Contains(m.Body, []byte("queue=cycle")) {
				t.Fatalf("a published line caused another: %s", m.Body)
			}
			return bytes.Contains(m.Body, []byte("marker"))
		})
		if m.RoutingKey != "warning" || m.Headers["node"] != n.Name() || m.ContentType != "text/plain" ||
			m.Timestamp.IsZero() || m.DeliveryMode != 0 {
			t.Errorf("from node %s: %+v", n.Name(), m)
		}
	}
}
