package frontend

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// heldVHost is a vhost whose queue "q" has one message and takes no more until release is called.
type heldVHost struct {
	*testServer
	name    string
	watch   *amqp.Channel
	release func()
}

func forEachObstacle(t *testing.T, run func(t *testing.T, v *heldVHost, cause string)) {
	for _, cause := range []string{"max-publish-rate", "max-stored-bytes", "block-publish"} {
		t.Run(cause, func(t *testing.T) {
			v := &heldVHost{testServer: startServer(t, Options{CloseTimeout: time.Millisecond, InflightBytes: 1 << 20,
				Budget: budget.New(32<<20, time.Hour)}), name: "held"}
			_, err := node.Cluster().Propose(t.Context(), meta.PutVHost{VHost: meta.VHost{Name: v.name}})
			check(err)
			defer func() { check(node.Admin().DeleteVHost(t.Context(), v.name)) }()
			_, err = node.Admin().SetPermission(t.Context(), meta.Permission{User: "guest", VHost: v.name, Configure: ".*", Write: ".*", Read: ".*"})
			check(err)
			_, v.watch = v.connect()
			_, err = v.watch.QueueDeclare("q", true, false, false, false, nil)
			check(err)
			check(v.watch.Publish("", "q", false, false, amqp.Publishing{}))
			v.awaitLength(t, "q", 1)
			if cause == "block-publish" {
				set := func(length string) {
					_, err := node.Cluster().Propose(t.Context(), meta.PutPolicy{Policy: meta.Policy{VHost: v.name, Name: "p", Pattern: "^q$",
						ApplyTo: "queues", Definition: []byte(`{"overflow": "block-publish", "max-length": ` + length + `}`)}})
					check(err)
				}
				set("1")
				v.release = func() { set("1000") }
			} else {
				check(node.Admin().SetVHostLimits(t.Context(), v.name, cluster.Limits{cluster.Limit(cause): 0}))
				v.release = func() { check(node.Admin().SetVHostLimits(t.Context(), v.name, nil)) }
			}
			run(t, v, cause)
		})
	}
}

func (v *heldVHost) connect() (*amqp.Connection, *amqp.Channel) {
	conn, err := amqp.Dial("amqp://guest:guest@" + v.Addr + "/" + v.name)
	check(err)
	ch, err := conn.Channel()
	check(err)
	return conn, ch
}

// hangUp closes a connection once the server has handled its frames, which the short CloseTimeout
// would not wait for.
func hangUp(conn *amqp.Connection, ch *amqp.Channel) {
	check(ch.Qos(0, 0, false))
	_ = conn.Close() // the server may drop the socket first
}

func (v *heldVHost) length(queue string) int {
	q, err := v.watch.QueueDeclarePassive(queue, true, false, false, false, nil)
	check(err)
	return q.Messages
}

func (v *heldVHost) awaitLength(t *testing.T, queue string, n int) {
	t.Helper()
	testwait.Until(t, "the length of "+queue, func() bool { return v.length(queue) == n })
}

func TestClosingEscapesNoLimit(t *testing.T) {
	forEachObstacle(t, func(t *testing.T, v *heldVHost, _ string) {
		for range 5 {
			conn, ch := v.connect()
			check(ch.Publish("", "q", false, false, amqp.Publishing{}))
			hangUp(conn, ch)
		}
		if n := v.length("q"); n != 1 {
			t.Errorf("%d messages have passed the limit", n-1)
		}
		v.release()
		v.awaitLength(t, "q", 6)
		testwait.Until(t, "nothing is held", func() bool { return v.held() == 0 })
	})
}

func TestHeldBytesDoNotGrowWithConnections(t *testing.T) {
	forEachObstacle(t, func(t *testing.T, v *heldVHost, cause string) {
		for i := range 6 {
			_, ch := v.connect()
			go func() { _ = ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, 1<<20)}) }() // counted below
			testwait.Until(t, "the publisher is held", func() bool {
				list, _ := v.Held()
				return len(list) == i+1 && strings.HasPrefix(list[i].Reason, cause)
			})
		}
		if n := v.held(); n > 3<<20 {
			t.Errorf("the node holds %d bytes", n)
		}
		if cause == "block-publish" {
			_, err := v.watch.QueueDeclare("other", true, false, false, false, nil)
			check(err)
			check(v.watch.Publish("", "other", false, false, amqp.Publishing{}))
			v.awaitLength(t, "other", 1)
		}
		v.release()
		v.awaitLength(t, "q", 7)
	})
}

// The node goes on reading from consumers, so what they leave behind needs a bound of its own.
func TestClosedConsumersLeaveBoundedBytes(t *testing.T) {
	forEachObstacle(t, func(t *testing.T, v *heldVHost, _ string) {
		_, err := v.watch.QueueDeclare("empty", true, false, false, false, nil)
		check(err)
		for range 90 {
			conn, ch := v.connect()
			_, err := ch.Consume("empty", "", true, false, false, false, nil)
			check(err)
			check(ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, 30_000)}))
			hangUp(conn, ch)
		}
		testwait.Until(t, "the bound", func() bool { return v.held() < 5<<20 })
		v.release()
		v.awaitLength(t, "q", 91)
	})
}

func TestConsumersHoldBoundedBytes(t *testing.T) {
	forEachObstacle(t, func(t *testing.T, v *heldVHost, cause string) {
		const clients, size = 24, 1 << 20
		_, err := v.watch.QueueDeclare("input", true, false, false, false, nil)
		check(err)
		worker := func(queue string) (*amqp.Channel, amqp.Delivery, chan amqp.Confirmation) {
			_, ch := v.connect()
			check(ch.Confirm(false))
			check(ch.Qos(1, 0, false))
			deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
			check(err)
			var d amqp.Delivery
			if queue == "q" {
				d = <-deliveries
			}
			return ch, d, ch.NotifyPublish(make(chan amqp.Confirmation, 2))
		}
		var confirms []chan amqp.Confirmation
		for i := range clients {
			ch, _, confirmed := worker("input")
			confirms = append(confirms, confirmed)
			go func() { _ = ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, size)}) }() // counted below
			testwait.Until(t, "the publisher is held", func() bool {
				list, _ := v.Held()
				return len(list) == i+1
			})
		}
		testwait.Until(t, "the bound", func() bool { return v.held() < 2*v.Budget().Share(budget.Held)+2*size })
		if len(confirms[clients-1]) > 0 {
			t.Error("the last publisher is confirmed")
		}
		if cause == "block-publish" { // a worker requeues by publishing, although the queue is now above its limit
			for _, length := range []int{1, size} {
				ch, d, confirmed := worker("q")
				check(ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, length)}))
				testwait.Until(t, "the worker's confirm", func() bool { return len(confirmed) > 0 })
				check(d.Ack(false))
				check(ch.Close())
			}
		}
		v.release()
		v.awaitLength(t, "q", clients+1)
		for _, confirmed := range confirms {
			testwait.Until(t, "the confirm", func() bool { return len(confirmed) > 0 && (<-confirmed).Ack })
		}
		testwait.Until(t, "nothing is held", func() bool { return v.held() == 0 })
	})
}
