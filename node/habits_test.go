package node_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// These tests count the syncs and bytes of everyday steps, on fake time.

func (c *channel) postJob(queue string) {
	c.must(c.Publish("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, 1000)}))
}

// plainChannel opens a channel without confirms on n, after the first node has declared the queue "jobs".
func plainChannel(t *testing.T, c *testcluster.Cluster, n *testcluster.Node) *channel {
	newChannel(t, orPanic(c.DialAMQP(c.Nodes[0].URL()))).declare("jobs", nil)
	return &channel{orPanic(orPanic(c.DialAMQP(n.URL())).Channel()), t}
}

// storeCost returns what n steps, a millisecond apart, cost the store of the first node.
func storeCost(c *testcluster.Cluster, n int, step func()) (syncs, bytes int64) {
	before := c.Nodes[0].Node().Store().Stats()
	for range n {
		step()
		time.Sleep(time.Millisecond)
	}
	time.Sleep(210 * time.Millisecond) // the longest wait of a write, and a hop
	after := c.Nodes[0].Node().Store().Stats()
	return after.Syncs - before.Syncs, after.Bytes - before.Bytes
}

func TestUnconfirmedMessagesShareWrites(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for nodes := 1; nodes <= 2; nodes++ {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				const steps = 200
				c := testcluster.Start(t, nodes, testcluster.SyncStore)
				ch := plainChannel(t, c, c.Nodes[nodes-1])
				syncs, bytes := storeCost(c, steps, func() { ch.postJob("jobs") })
				if syncs > steps/5 || bytes < steps*1000 {
					t.Errorf("a backlog of %d messages: %d syncs, %d bytes", steps, syncs, bytes)
				}
				orPanic(ch.QueuePurge("jobs", false))
				_, bytes = storeCost(c, steps, func() {
					ch.postJob("jobs")
					time.Sleep(time.Millisecond)
					_, _, err := ch.Get("jobs", true)
					ch.must(err)
				})
				if bytes > steps*1000/5 {
					t.Errorf("%d messages that were soon consumed: %d bytes", steps, bytes)
				}
			})
		})
	}
}

func TestWritesLingerOnlyAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const steps = 100
		c := testcluster.Start(t, 1, testcluster.SyncStore, testcluster.UpgradedFrom(t, meta.Release05))
		ch, n := plainChannel(t, c, c.Nodes[0]), c.Nodes[0]
		if syncs, _ := storeCost(c, steps, func() { ch.postJob("jobs") }); syncs < steps/2 {
			t.Errorf("%d syncs before the end of the upgrade", syncs)
		}
		ch.must(n.FinishUpgrade(false))
		if syncs, _ := storeCost(c, steps, func() { ch.postJob("jobs") }); syncs > steps/5 {
			t.Errorf("%d syncs after it", syncs)
		}
		ch.postJob("jobs")
		ch.declare("jobs", nil)
		ch.must(n.Stop())
		ch.must(n.Start())
		if got := len(plainChannel(t, c, n).drain("jobs")); got != 2*steps+1 {
			t.Errorf("a graceful restart has left %d messages", got)
		}
	})
}

func TestTransactionSyncsOnce(t *testing.T) {
	t.Parallel()
	for nodes := 1; nodes <= 2; nodes++ {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				const steps = 50
				c := testcluster.Start(t, nodes, testcluster.SyncStore)
				ch := plainChannel(t, c, c.Nodes[nodes-1])
				storeCost(c, 3, func() { ch.postJob("jobs") })
				ch.must(ch.Tx())
				jobs := orPanic(ch.Consume("jobs", "", false, false, false, false, nil))
				store := c.Nodes[0].Node().Store()
				before := store.Stats().Commits
				syncs, _ := storeCost(c, steps, func() {
					ch.must((<-jobs).Ack(false))
					ch.postJob("jobs")
					ch.must(ch.TxCommit())
				})
				// The store may begin a commit between the message and the acknowledgement.
				commits := store.Stats().Commits - before
				t.Logf("%d syncs and %d commits for %d transactions", syncs, commits, steps)
				if syncs < steps || syncs > commits+steps/10 {
					t.Error("want one sync for each commit")
				}
			})
		})
	}
}
