package node_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// TestLaggingNodeLeavesNoConsumerBehind changes a queue and changes it back while a consumer's node is
// cut off. That node then reaches the latest engine before it learns of either change.
func TestLaggingNodeLeavesNoConsumerBehind(t *testing.T) {
	t.Parallel()
	convert := func(c *three, t *testing.T, to string) {
		orPanic(c.Nodes[0].Admin().ConvertQueue(t.Context(), &adminv1.ConvertQueueRequest{Vhost: "/", Name: "jobs", Type: to}))
	}
	move := func(c *three, t *testing.T, to int) {
		if err := c.move(0, "jobs", to, patience); err != nil {
			t.Fatal(err)
		}
	}
	for name, thereAndBack := range map[string]func(*three, *testing.T){
		"move": func(c *three, t *testing.T) {
			move(c, t, 1)
			move(c, t, 0)
		},
		"conversion": func(c *three, t *testing.T) {
			convert(c, t, "quorum")
			convert(c, t, "classic")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				c := newThree(t)
				ch := c.channel(t, 0)
				ch.declare("jobs", nil)
				deliveries := orPanic(c.channel(t, 2).Consume("jobs", "", false, false, false, false, nil))
				c.Isolate(c.Nodes[2])
				thereAndBack(c, t)
				ch.send("", "jobs", nil, "a", "b", "c")
				c.Heal()
				time.Sleep(time.Minute) // fake time, until the node has caught up
				for len(deliveries) > 0 || c.described(t, 0, "jobs").GetMessagesUnacknowledged() > 0 {
					ch.must(take(t, deliveries, 1)[0].Ack(false))
					time.Sleep(time.Second) // likewise, for the ack
				}
				if n := c.described(t, 0, "jobs").GetConsumers(); n != 1 {
					t.Errorf("the queue has %d consumers, want 1", n)
				}
			})
		})
	}
}

// TestLeaderAfterACutAwaitsAllClients ends a long cut of the former leader, which may be elected again at
// once. A consumer on another node holds a delivery, and first tries to return to the former epoch.
func TestLeaderAfterACutAwaitsAllClients(t *testing.T) {
	t.Parallel()
	for cut := 11 * time.Second; cut < 12*time.Second; cut += 250 * time.Millisecond {
		t.Run(cut.String(), func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				q := newQuorum(t)
				holder := q.channel(t, 1)
				holder.must(holder.Qos(1, 0, false))
				held := holder.work("q")
				ch := q.channel(t, 0)
				ch.send("", "q", nil, "held")
				take(t, held, 1)
				others := ch.work("q")
				q.Nodes[2].Kill()
				q.Isolate(q.Nodes[0])
				ch.must(ch.Publish("", "q", false, false, amqp.Publishing{Body: []byte("later")})) // gives it the longest log
				time.Sleep(cut)                                                                    // fake time, until the links have timed out
				q.Heal()
				time.Sleep(time.Minute) // likewise, until a leader has begun to deliver
				ch.must(ch.Publish("", "q", false, false, amqp.Publishing{Body: []byte("last")}))
				for body := ""; body != "last"; {
					select {
					case d := <-others:
						if body = string(d.Body); body == "held" {
							t.Error("a message that a consumer holds was delivered to another")
						}
						_ = d.Ack(false) // its failure shows in the next round
					case <-time.After(time.Second):
						t.Fatal("the queue delivers nothing")
					}
				}
			})
		})
	}
}
