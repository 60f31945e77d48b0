package node_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// These tests count the bytes that backlogs take in the store, on fake time.

// compactAtOnce makes quorum queues pass all their messages on to the store.
func compactAtOnce(c *config.Config) { c.Machine.ShortLogs.Keep = 1 << 10 }

// depot is a client whose messages have one size, and a number that fills the body.
type depot struct {
	*channel
	t    *testing.T
	size int
}

func newDepot(t *testing.T, c *testcluster.Cluster, size int) depot {
	return depot{newChannel(t, orPanic(c.DialAMQP(c.Nodes[0].URL()))), t, size}
}

func (d depot) body(i int) string { return strings.Repeat(fmt.Sprintf("%08d", i), d.size/8) }

// fill broadcasts messages to the queues "0", "1" and so on.
func (d depot) fill(kind string, queues, messages int) {
	for q := range queues {
		d.declare(fmt.Sprint(q), amqp.Table{"x-queue-type": kind})
		d.bind(fmt.Sprint(q), "", "amq.fanout")
	}
	for i := range messages {
		d.send("amq.fanout", "", nil, d.body(i))
	}
}

// drain expects every step-th of the messages, and no other.
func (d depot) drain(queue string, messages, step int) {
	d.t.Helper()
	for i := 0; i < messages+step; i += step {
		m, ok, err := d.Get(queue, true)
		d.must(err)
		if ok != (i < messages) || (ok && string(m.Body) != d.body(i)) {
			d.t.Fatalf("queue %s has %.8q in the place of message %d", queue, m.Body, i)
		}
	}
}

// awaitStored waits until the messages in a node's store take between least and most bytes.
func awaitStored(t *testing.T, n *testcluster.Node, least, most int) {
	t.Helper()
	live := 0
	for range 120 {
		time.Sleep(time.Second)
		if live = int(n.Node().Store().Stats().Live); least <= live && live <= most {
			return
		}
	}
	t.Fatalf("%s stores %d bytes, want %d to %d", n.Name, live, least, most)
}

func eachQueueType(t *testing.T, test func(t *testing.T, kind string)) {
	t.Parallel()
	for _, kind := range []string{"classic", "quorum"} {
		t.Run(kind, func(t *testing.T) { testcluster.Run(t, func(t *testing.T) { test(t, kind) }) })
	}
}

func TestBroadcastIsStoredOnce(t *testing.T) {
	testwait.Long(t)
	eachQueueType(t, func(t *testing.T, kind string) {
		const queues, messages, size = 8, 6, 40_000
		once := func(n *testcluster.Node) {
			t.Helper()
			time.Sleep(5 * time.Second) // for copies that would be too many
			awaitStored(t, n, (messages-1)*size, messages*size*12/10)
		}
		c := testcluster.Start(t, 1, compactAtOnce)
		d, dir := newDepot(t, c, size), t.TempDir()
		d.fill(kind, queues, messages)
		once(c.Nodes[0])
		orPanic(backup.Create(t.Context(), c.Nodes[0].Admin(), dir, backup.CreateOptions{}))

		second := orPanic(c.Add(compactAtOnce)) // a quorum queue gets there by a snapshot
		if kind == "classic" {
			for _, name := range []string{"0", "1", "2"} {
				orPanic(second.Admin().MoveQueue(t.Context(), &adminv1.MoveQueueRequest{Vhost: "/", Name: name, Node: second.Name}))
			}
		} else {
			orPanic(c.Add(compactAtOnce))
		}
		once(second)
		for q := range queues {
			d.drain(fmt.Sprint(q), messages, 1)
			time.Sleep(2 * time.Second) // for a sweep
		}
		for _, n := range c.Nodes {
			awaitStored(t, n, 0, size/2)
		}

		c = testcluster.Start(t, 1, compactAtOnce)
		orPanic(orPanic(backup.Open(dir)).Restore(t.Context(), c.Nodes[0].Admin(), backup.RestoreOptions{}))
		once(c.Nodes[0])
		newDepot(t, c, size).drain("7", messages, 1)
	})
}

func TestOldMessagesKeepNoNeighbours(t *testing.T) {
	testwait.Long(t)
	eachQueueType(t, func(t *testing.T, kind string) {
		const messages, step, size = 1500, 50, 800
		c := testcluster.Start(t, 1, compactAtOnce)
		d, n := newDepot(t, c, size), c.Nodes[0]
		d.fill(kind, 1, messages)
		awaitStored(t, n, messages*size*9/10, 2*messages*size)
		deliveries := orPanic(d.Consume("0", "", false, false, false, false, nil))
		for i := range messages {
			if m := <-deliveries; i%step != 0 {
				d.must(m.Ack(false))
			}
		}
		awaitStored(t, n, 0, 2*messages/step*size)
		d.must(n.Stop())
		d.must(n.Start())
		newDepot(t, c, size).drain("0", messages, step)
	})
}

func TestClassicBacklogIsWrittenOnce(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const messages, size = 300, 4096
		c := testcluster.Start(t, 1)
		d := newDepot(t, c, size)
		d.fill("classic", 1, messages)
		if written := c.Nodes[0].Node().Store().Stats().Bytes; written > messages*size*11/10 {
			t.Errorf("%d bytes of messages were written as %d", messages*size, written)
		}
		d.drain("0", messages, 1)
	})
}

func TestLeanBlocksWaitForTheUpgrade(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.UpgradedFrom(t, meta.Release05))
		d, n := newDepot(t, c, 5000), c.Nodes[0]
		d.fill("classic", 2, 2)
		_, _, err := d.Get("0", true)
		d.must(err)
		time.Sleep(20 * time.Second)
		if s := n.Node().Store().Stats(); s.Bodies+s.Thinned > 0 {
			t.Errorf("before the end of the upgrade, %d bodies are shared and %d blocks thinned", s.Bodies, s.Thinned)
		}
		d.must(n.FinishUpgrade(false))
		awaitStored(t, n, 3*d.size, 4*d.size)
		d.fill("classic", 2, 1)
		awaitStored(t, n, 4*d.size, 5*d.size)
	})
}
