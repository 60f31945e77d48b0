package node_test

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/teststomp"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestRequestsWaitForACrashedHome(t *testing.T) {
	testwait.Long(t)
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
		// cluster.queue_wait begins when the node counts as down: a minute after its last beat, just before the cut.
		refusedAfter(118*time.Second, 125*time.Second)
		c.Heal()
		time.Sleep(10 * time.Second)
		testmust.Succeed(t, home.Stop())
		refusedAfter(0, 10*time.Second)
	})
}

func TestSTOMPGoesOnWhileARequestWaits(t *testing.T) {
	withJobs(t, 3, 1, nil, func(j jobQueue) {
		j.Nodes[0].Kill()
		time.Sleep(10 * time.Second)
		socket, ch := j.socket(j.via.STOMP()), j.channel(j.via)
		in := bufio.NewReader(socket)
		expect := func(within time.Duration, end byte, text string) {
			j.t.Helper()
			j.ok(socket.SetReadDeadline(time.Now().Add(within)))
			if got, err := in.ReadString(end); err != nil || !strings.Contains(got, text) {
				j.t.Fatalf("got %q, %v; want %q", got, err, text)
			}
		}
		orPanic(io.WriteString(socket, teststomp.Frame("CONNECT|accept-version:1.2|login:guest|passcode:guest|heart-beat:1000,1000", "")+
			teststomp.Frame("SUBSCRIBE|id:1|destination:/queue/other|ack:client|receipt:first", "")+
			teststomp.Frame("BEGIN|transaction:t|receipt:second", "")+
			teststomp.Frame("SUBSCRIBE|id:2|destination:/queue/jobs|receipt:held", "")))
		for _, text := range []string{"CONNECTED", "receipt-id:first", "receipt-id:second"} {
			expect(5*time.Second, 0, text)
		}
		for range 4 {
			j.ok(ch.Publish("", "other", false, false, amqp.Publishing{}))
			expect(time.Second, 0, "subscription:1")
			for range 5 {
				expect(time.Second, '\n', "")
			}
		}
		j.ok(j.StartAll())
		expect(10*time.Second, 0, "receipt-id:held")
		expect(time.Second, 0, "subscription:2")
	})
}
