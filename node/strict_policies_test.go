package node_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

func TestPolicyThatRabbitMQSkipsDiscardsNothing(t *testing.T) {
	t.Parallel()
	for _, strict := range []bool{false, true} {
		testcluster.Run(t, func(t *testing.T) {
			c := testcluster.Start(t, 1, func(c *config.Config) { c.Queue.StrictPolicies = strict })
			conn := orPanic(c.DialAMQP(c.Nodes[0].URL()))
			ch := newChannel(t, conn)
			for i, row := range []struct {
				kind           string
				policies       []string // by falling priority
				operator, kept bool
			}{
				{"classic", []string{`{"message-ttl": 1, "delivery-limit": 5}`}, false, true},
				{"classic", []string{`{"max-length": 0, "max-age": "1h"}`}, false, true},
				{"quorum", []string{`{"message-ttl": 1, "queue-mode": "lazy"}`}, false, true},
				{"quorum", []string{`{"queue-version": 2}`, `{"message-ttl": 1}`}, false, true},
				{"quorum", []string{`{"message-ttl": 1, "delivery-limit": 5}`}, false, false},
				{"classic", []string{`{"message-ttl": 1, "delivery-limit": 5}`}, true, false},
			} {
				name := fmt.Sprint("q", i)
				for k, definition := range row.policies {
					orPanic(c.Nodes[0].Broker().Admin().PutPolicy(t.Context(), meta.Policy{VHost: "/", Name: fmt.Sprint(name, k), Pattern: name,
						ApplyTo: "queues", Priority: int32(-k), Operator: row.operator, Definition: []byte(definition)}))
				}
				ch.declare(name, amqp.Table{"x-queue-type": row.kind})
				ch.send("", name, nil, "m")
				time.Sleep(time.Second)
				if kept := ready(conn, name) == 1; kept != (strict && row.kept) {
					t.Errorf("strict %v, %+v: the message is kept: %v", strict, row, kept)
				}
			}
		})
	}
}
