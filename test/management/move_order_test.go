package management

import (
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A source sends to a queue on its own node in another way than to one on another node. What it sends
// while the queue moves away must not fall behind.
func TestMoveKeepsTheOrderOfDeadLettersAndDelayedMessages(t *testing.T) {
	for name, declare := range map[string]func(*site){
		"dead letters": func(s *site) {
			s.exchange("entry", "fanout", nil)
			s.declare("source", "classic", amqp.Table{"x-message-ttl": 50, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target"})
			s.must(s.channel().QueueBind("source", "", "entry", false, nil))
		},
		"delayed messages": func(s *site) {
			s.exchange("entry", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout", "x-queue-type": "classic"})
			s.must(s.channel().QueueBind("target", "", "entry", false, nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				s := startSite(t, 3)
				s.declare("target", "classic", nil)
				declare(s)
				s.Slow(s.Nodes[0], s.Nodes[1], 20*time.Millisecond)
				s.Slow(s.Nodes[0], s.Nodes[2], 20*time.Millisecond)
				moved := make(chan error, 1)
				go func() {
					time.Sleep(100 * time.Millisecond)
					moved <- errorOf(s.admin.MoveQueue(s.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "target", Node: s.Nodes[1].Name}))
				}()
				var sent []string
				for len(moved) == 0 {
					sent = append(sent, strconv.Itoa(len(sent)))
					s.publish("entry", "", sent[len(sent)-1], amqp.Publishing{Headers: amqp.Table{"x-delay": 50}})
					time.Sleep(10 * time.Millisecond)
				}
				s.must(<-moved)
				time.Sleep(time.Second)
				s.equal("the order", s.take("target", len(sent), ""), sent)
			})
		})
	}
}
