package node_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Messages circle through a queue that rejects them, a delayed exchange, and a queue where they expire.
func TestBackupHoldsMessagesThatMove(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for _, kind := range []string{"classic", "quorum", "quorum with a failover"} {
		t.Run(kind, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				const messages = 20
				c := testcluster.Start(t, 3)
				kind, failover := strings.CutSuffix(kind, " with a failover")
				ch, far := newChannel(t, orPanic(c.DialAMQP(c.Nodes[0].URL()))), newChannel(t, orPanic(c.DialAMQP(c.Nodes[1].URL())))
				ch.exchange("later", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"})
				ch.declare("work", amqp.Table{"x-queue-type": kind, "x-dead-letter-exchange": "later"})
				far.declare("retry", amqp.Table{"x-queue-type": kind, "x-message-ttl": 700, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
				ch.bind("retry", "", "later")
				for i := range messages {
					ch.send("", "work", amqp.Table{"x-delay": 500}, fmt.Sprint(i))
				}
				reject := func() {
					for range 3 {
						if d, ok, _ := ch.Get("work", false); ok {
							ch.must(d.Reject(false))
						}
					}
					time.Sleep(100 * time.Millisecond)
				}
				dir := t.TempDir()
				orPanic(backup.Create(t.Context(), c.Nodes[2].Admin(), dir, backup.CreateOptions{Progress: func(p backup.Progress) {
					if reject(); failover && p.Queues == p.Total {
						c.Nodes[1].Kill()
					}
				}, Warn: func(w string) {
					if strings.Contains(w, "may lack") {
						t.Error(w)
					}
				}}))
				count := func(ch *channel) (all int, distinct map[string]bool) {
					time.Sleep(3 * time.Second)
					for distinct = map[string]bool{}; ; all++ {
						d, ok, err := ch.Get("work", true)
						if ch.must(err); !ok {
							return all, distinct
						}
						distinct[string(d.Body)] = true
					}
				}
				if _, got := count(ch); len(got) != messages {
					t.Errorf("after the backup, %d of %d messages have moved on", len(got), messages)
				}
				b := orPanic(backup.Open(dir))
				ch.must(b.Verify(t.Context(), func(int, int) {}))
				for _, n := range c.Nodes {
					n.Kill()
				}
				c = testcluster.Start(t, 1)
				orPanic(b.Restore(t.Context(), c.Nodes[0].Admin(), backup.RestoreOptions{}))
				if all, got := count(newChannel(t, orPanic(c.DialAMQP(c.Nodes[0].URL())))); len(got) != messages || all > messages && !failover {
					t.Errorf("the backup has %d of %d messages, in %d copies", len(got), messages, all)
				}
			})
		})
	}
}

func TestAbandonedBackupKeepsNoDeadLetter(t *testing.T) {
	withJobs(t, 1, 0, nil, func(j jobQueue) {
		conn := orPanic(j.DialAMQP(j.via.URL()))
		ch := newChannel(j.t, conn)
		for i, name := range []string{"left alone", "deleted"} {
			ch.declare(name, amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"})
			orPanic(j.via.Admin().CheckTransit(j.ctx, &adminv1.CheckTransitRequest{Ids: []uint64{j.via.Broker().State().Queue("/", name).ID}, PauseMs: 2000}))
			ch.send("", name, nil, "m")
			time.Sleep(time.Second)
			during := ready(conn, "jobs") - i
			if name == "deleted" {
				orPanic(ch.QueueDelete(name, false, false, false))
			}
			time.Sleep(2 * time.Second)
			if after := ready(conn, "jobs") - i; during != 0 || after != 1 {
				j.t.Errorf("%s: %d dead letters during the pause and %d after it", name, during, after)
			}
		}
	})
}
