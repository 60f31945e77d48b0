package failover

import (
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const temporaryObjects = `{"vhosts": [{"name": "/"}, {"name": "deleted"}],
"queues": [{"name": "transient", "vhost": "/", "durable": false, "auto_delete": false},
	{"name": "auto", "vhost": "/", "durable": true, "auto_delete": true},
	{"name": "deleted", "vhost": "/", "durable": true, "auto_delete": false},
	{"name": "transient", "vhost": "deleted", "durable": false, "auto_delete": false}],
"exchanges": [{"name": "auto", "vhost": "/", "type": "fanout", "auto_delete": true}],
"bindings": [{"vhost": "/", "source": "auto", "destination": "transient", "destination_type": "queue", "routing_key": ""},
	{"vhost": "/", "source": "auto", "destination": "deleted", "destination_type": "queue", "routing_key": ""},
	{"vhost": "/", "source": "amq.fanout", "destination": "auto", "destination_type": "queue", "routing_key": ""}]}`

// Routes through transient exchanges, and to the temporary objects of the definitions, work after a
// restart. Durable objects that were deleted do not return.
func TestRestartKeepsRoutes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "definitions.json")
		testmust.Succeed(t, os.WriteFile(path, []byte(temporaryObjects), 0o600))
		c := testcluster.Start(t, 1, func(c *config.Config) { c.Definitions.Load = path })
		n := c.Nodes[0]
		ch := channelAt(c, n)
		routes := map[string]string{"auto": "transient", "amq.fanout": "auto"}
		for kind, args := range map[string]amqp.Table{"fanout": nil, "x-delayed-message": {"x-delayed-type": "fanout"}} {
			testmust.Succeed(t, ch.ExchangeDeclare(kind, kind, false, false, false, false, args))
			testmust.Succeed(t, declareHere(ch, kind, "classic", 0))
			testmust.Succeed(t, ch.QueueBind(kind, "", kind, false, nil))
			routes[kind] = kind
		}
		must(ch.Consume("auto", "", true, false, false, false, nil))
		must(ch.QueueDelete("deleted", false, false, false))
		testmust.Succeed(t, n.Broker().DeleteVHost(t.Context(), "deleted"))
		testmust.Succeed(t, n.Stop())
		testmust.Succeed(t, n.Start())

		ch = channelAt(c, n)
		for exchange, queue := range routes {
			testmust.Succeed(t, ch.Publish(exchange, "", false, false, amqp.Publishing{Headers: amqp.Table{"x-delay": 10}}))
			testwait.Until(t, "a message from "+exchange, func() bool {
				_, ok, err := ch.Get(queue, true)
				testmust.Succeed(t, err)
				return ok
			})
		}
		if s := n.Broker().State(); s.Queue("/", "deleted") != nil || s.VHost("deleted") != nil {
			t.Error("the deleted queue or vhost is back")
		}
	})
}
