//go:build e2e

package e2e

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// TestMigrationFromACluster migrates from three nodes, and kills the one that the operator has named.
func TestMigrationFromACluster(t *testing.T) {
	t.Parallel()
	nodes := testrabbit.NewCluster(t, 3, testrabbit.Options{Version: testrabbit.V4})
	m, persistent := migrationFrom(t, 1, nodes[0]), amqp.Publishing{DeliveryMode: amqp.Persistent}
	first, second := m.there(), m.connect(nodes[1].URI("/"))
	// A queue lives on the node through which it is declared.
	first.declare("dead", nil)
	first.declare("stranded", nil)
	first.declare("replicated", quorumType)
	second.declare("healthy", nil)
	second.declare("log", amqp.Table{"x-queue-type": "stream", "x-initial-cluster-size": 1})
	for _, name := range []string{"dead", "stranded", "replicated", "log"} {
		first.send(name, 0, 100, persistent)
	}
	first.close()
	m.wantParts(m.run("migrate", "start", "--from", m.from, "--prefetch", "8"), nodes[1].AMQP, nodes[2].HTTP)
	moved := m.here()
	log, dead := moved.subscribe("log", fromFirst), moved.subscribe("dead", nil)
	m.expect(log, 0, 100)
	m.expect(dead, 0, 100)
	replicated, got := moved.subscribe("replicated", nil), make(map[string]bool)
	m.collect(replicated, got, 10)

	nodes[0].Kill()
	second.send("healthy", 0, 20, persistent)
	m.expect(moved.subscribe("healthy", nil), 0, 20)
	second.send("log", 100, 110, persistent)
	m.expect(log, 100, 110)
	m.collect(replicated, got, 100)
	second.send("replicated", 100, 120, persistent)
	m.collect(replicated, got, 120)
	second.close()
	if out, err := m.try("migrate", "finish", "--wait", "1ms"); err == nil {
		t.Fatalf("the finish has succeeded without the messages of the dead node:\n%s", out)
	}
	m.awaitObstacles("node rabbit@localhost of RabbitMQ cannot be reached", "'stranded' in vhost '/' does not report its length")

	nodes[0].Start(t)
	m.run("migrate", "finish", "--wait", "2m")
	m.collect(moved.subscribe("stranded", nil), make(map[string]bool), 100)
	if n := depth(t, moved.Channel, "log"); n != 110 {
		t.Errorf("the stream has %d messages, want 110", n)
	}
}
