package node_test

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestRequestsWaitForACrashedHome(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		home := c.Nodes[2]
		dial := func(n *testcluster.Node) *amqp.Connection {
			conn, err := c.DialAMQP(n.URL())
			testmust.Succeed(t, err)
			return conn
		}
		open := func(conn *amqp.Connection) *amqp.Channel {
			ch, err := conn.Channel()
			testmust.Succeed(t, err)
			return ch
		}
		failure := func(_ any, err error) error { return err }
		declare := func(ch *amqp.Channel) error { return failure(ch.QueueDeclare("jobs", true, false, false, false, nil)) }
		requests := []func(*amqp.Channel) error{
			declare,
			func(ch *amqp.Channel) error {
				return failure(ch.QueueDeclarePassive("jobs", true, false, false, false, nil))
			},
			func(ch *amqp.Channel) error { return failure(ch.Consume("jobs", "", true, false, false, false, nil)) },
			func(ch *amqp.Channel) error { return failure(ch.QueuePurge("jobs", false)) },
			func(ch *amqp.Channel) error { _, _, err := ch.Get("jobs", true); return err },
		}
		testmust.Succeed(t, declare(open(dial(home))))
		conn, leaving, answers := dial(c.Nodes[0]), dial(c.Nodes[0]), make(chan error, len(requests))
		home.Kill()
		for _, request := range requests {
			ch := open(conn)
			go func() { answers <- request(ch) }()
		}
		testmust.Succeed(t, failure(open(leaving).QueueDeclare("jobs", true, false, false, true, nil)))
		time.Sleep(20 * time.Second)
		began := time.Now()
		testmust.Succeed(t, failure(open(conn).QueueDeclare("other", true, false, false, false, nil)))
		if testmust.Succeed(t, leaving.Close()); time.Since(began) > time.Second {
			t.Errorf("another channel and a close took %s", time.Since(began))
		}
		testmust.Succeed(t, home.Start())
		for range requests {
			testmust.Succeed(t, <-answers)
		}

		refusedAfter := func(least, most time.Duration) {
			t.Helper()
			began := time.Now()
			err := declare(open(conn))
			if took := time.Since(began); err == nil || !strings.Contains(err.Error(), "is down") || took < least || took > most {
				t.Errorf("got %v after %s, want a refusal after %s to %s", err, took, least, most)
			}
		}
		c.Isolate(home)
		refusedAfter(time.Minute, 65*time.Second)
		c.Heal()
		time.Sleep(10 * time.Second)
		testmust.Succeed(t, home.Stop())
		refusedAfter(0, 10*time.Second)
	})
}
