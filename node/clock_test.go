package node_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/internal/clock"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const (
	shelfLife  = 2 * time.Minute
	clockError = 24 * time.Hour
)

// storePerishables leaves a message that lives for shelfLife in each kind of queue on node 0, and as a
// retained message.
func (c *three) storePerishables(t *testing.T) {
	ch, ttl := c.channel(t, 0), shelfLife.Milliseconds()
	ch.declare("classic", amqp.Table{"x-message-ttl": ttl, "x-expires": 10 * ttl})
	ch.declare("quorum", amqp.Table{"x-queue-type": "quorum", "x-message-ttl": ttl, "x-expires": 10 * ttl})
	ch.declare("stream", amqp.Table{"x-queue-type": "stream", "x-max-age": "2m"})
	for _, queue := range []string{"classic", "quorum", "stream"} {
		ch.send("", queue, nil, "fresh")
	}
	b, stored := c.Nodes[0].Broker(), make(chan error, 1)
	now := b.Cluster().Clock().Now()
	record := block.AppendRecord(nil, &block.Record{Arrived: now, Deadline: now + ttl, Properties: []byte{0, 0}, Body: []byte("fresh")})
	b.MQTT().Store().Retain("/", "topic", record, mqttstore.Author{}, func(err error) { stored <- err })
	ch.must(<-stored)
}

func (c *three) expectPerishables(t *testing.T, want int) {
	t.Helper()
	for _, queue := range []string{"classic", "quorum", "stream"} {
		if got := ready(c.dial(t, 0), queue); got != want {
			t.Errorf("%s has %d messages, want %d", queue, got, want)
		}
	}
	r := orPanic(c.Nodes[0].Admin().ListRetained(t.Context(), &adminv1.ListRetainedRequest{Vhost: "/"}))
	if got := len(r.GetMessages()); got != want {
		t.Errorf("%d messages are retained, want %d", got, want)
	}
}

func TestWrongClockExpiresNothingEarly(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	restart := func(c *three) {
		c.stop(0)
		time.Sleep(15 * time.Second) // other leaders apply the limits
		c.start(0)
		c.AwaitLinks()
		time.Sleep(2 * time.Second) // beyond the pause before gRPC redials the node
	}
	onThree(t, "corrected", func(c *three, t *testing.T) {
		for _, d := range []time.Duration{clockError, -clockError} {
			c.Nodes[1].JumpClock(d)
			c.Nodes[2].JumpClock(d)
			time.Sleep(3 * time.Second)
		}
		expectWarnings(t, c.Nodes[0])
		c.storePerishables(t)
		restart(c)
		c.expectPerishables(t, 1)
	})
	onThree(t, "behind and ahead at the start", func(c *three, t *testing.T) {
		c.Nodes[0].JumpClock(-clockError)
		restart(c)
		for _, n := range c.Nodes[:2] {
			expectWarnings(t, n, "clock_skew: the system clock of node 'n0'.* 24h0m0s behind")
		}
		c.storePerishables(t)
		c.Nodes[0].JumpClock(2 * clockError)
		restart(c)
		c.expectPerishables(t, 1)
		c.stopAll()
		c.startBoth(0, 1) // a tie
		time.Sleep(15 * time.Second)
		c.expectPerishables(t, 1)
	})
	onThree(t, "all are set forward", func(c *three, t *testing.T) {
		c.storePerishables(t)
		c.JumpClock(clockError)
		time.Sleep(clock.Patience + 15*time.Second)
		expectWarnings(t, c.Nodes[0])
		restart(c)
		c.expectPerishables(t, 1)
		time.Sleep(shelfLife - clock.Patience - 25*time.Second)
		c.expectPerishables(t, 0)
	})
}

// TestClockSetBack publishes messages with a delay and with a time to live: before the system clock is
// set back by a day, just afterwards, and when the node has followed it. None may wait for that day.
func TestClockSetBack(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		ch := newChannel(t, orPanic(c.DialAMQP(c.Nodes[0].URL())))
		ch.exchange("delay", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"})
		ch.declare("late", nil)
		ch.bind("late", "", "delay")
		ch.declare("short", amqp.Table{"x-message-ttl": 5000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "late"})
		deliveries := ch.consume("late", "")
		send := func() {
			ch.send("delay", "", amqp.Table{"x-delay": 5000}, "delayed")
			ch.send("", "short", nil, "expired")
		}
		send()
		c.JumpClock(-clockError)
		send()
		take(t, deliveries, 4)
		time.Sleep(clock.Patience)
		if skew := c.Nodes[0].Broker().Cluster().Clock().Skew(); skew != 0 {
			t.Errorf("the node is still %v away from its system clock", skew)
		}
		send()
		take(t, deliveries, 2)
	})
}
