package failover

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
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
		testmust.Succeed(t, n.Broker().Admin().DeleteVHost(t.Context(), "deleted"))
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

// A change that is on its way to a metadata leader which hangs is committed by the next one.
func TestChangesOutlastTheMetadataLeader(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		leader := slices.IndexFunc(c.Nodes, func(n *testcluster.Node) bool { return n.Broker().Cluster().Meta().IsLeader() })
		n := c.Nodes[(leader+1)%3]
		setUp := channelAt(c, n)
		testmust.Succeed(t, errors.Join(declareHere(setUp, "old", "classic", 0), declareHere(setUp, "bound", "classic", 0),
			setUp.QueueBind("bound", "old", "amq.direct", false, nil), setUp.ExchangeDeclare("old", "fanout", true, false, false, false, nil)))
		changes := map[string]func(*amqp.Channel) error{
			"classic queue": func(ch *amqp.Channel) error { return declareHere(ch, "classic", "classic", 0) },
			"quorum queue":  func(ch *amqp.Channel) error { return declareHere(ch, "quorum", "quorum", 0) },
			"exchange": func(ch *amqp.Channel) error {
				return ch.ExchangeDeclare("new", "fanout", true, false, false, false, nil)
			},
			"bind":            func(ch *amqp.Channel) error { return ch.QueueBind("bound", "new", "amq.direct", false, nil) },
			"unbind":          func(ch *amqp.Channel) error { return ch.QueueUnbind("bound", "old", "amq.direct", nil) },
			"delete exchange": func(ch *amqp.Channel) error { return ch.ExchangeDelete("old", false, false) },
			"delete queue":    func(ch *amqp.Channel) error { _, err := ch.QueueDelete("old", false, false, false); return err },
		}
		c.Isolate(c.Nodes[leader])
		var all sync.WaitGroup
		for name, change := range changes {
			ch := channelAt(c, n)
			all.Go(func() {
				if err := change(ch); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		all.Wait()
	})
}
