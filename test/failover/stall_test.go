package failover

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// useTemporaryQueue declares, binds, uses and deletes an exclusive queue.
func (w ward) useTemporaryQueue(ch *amqp.Channel) {
	q := must(ch.QueueDeclare("", false, false, true, false, nil)).Name
	testmust.Succeed(w.T, ch.QueueBind(q, q, "amq.direct", false, nil))
	deliveries := must(ch.Consume(q, "", true, false, false, false, nil))
	w.publish(ch, "amq.direct", q)
	<-deliveries
	must(ch.QueueDelete(q, false, false, false))
}

// No client notices a disk that stalls, whether its node leads or follows. What was answered
// meanwhile survives a power cut of all nodes.
func TestStallingDisk(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		w, sent := newWard(t), 0
		w.publish(w.onWell, "", "q")
		sent++
		for _, n := range []*testcluster.Node{w.well, w.sick} {
			w.well.MendDisk()
			time.Sleep(time.Second)
			n.HangDisk()
			for i := range 10 {
				began, ch := time.Now(), []*amqp.Channel{w.onSick, w.onWell}[i%2]
				w.publish(ch, "", "q")
				sent++
				w.useTemporaryQueue(ch)
				if took := time.Since(began); took > 50*time.Millisecond {
					t.Fatalf("round %d takes %v while the disk of %s stalls", i, took, n.Name)
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		testmust.Succeed(t, w.onSick.QueueBind("q", "", "amq.fanout", false, nil))
		earlier := w.sick.Broker().State().Index() - 1
		if got := w.sick.Broker().Meta().Hash(earlier); got.Index != earlier || got != w.well.Broker().Meta().Hash(earlier) {
			t.Errorf("the hash of an unsynced entry is %+v, so histories cannot be compared", got)
		}
		if w.sick.Broker().Leaders().Replicas().Stats().Unsynced == 0 {
			t.Error("the leader reports nothing as unsynced")
		}
		for _, n := range w.Nodes {
			n.PowerCut()
		}
		w.sick.MendDisk()
		testmust.Succeed(t, w.StartAll())
		conn := must(w.DialAMQP(w.sick.URL()))
		defer conn.Close()
		ch := must(conn.Channel())
		testmust.Succeed(t, ch.Confirm(false))
		w.publish(ch, "amq.fanout", "")
		if got := must(ch.QueueDeclarePassive("q", true, false, false, false, nil)).Messages; got != sent+1 {
			t.Errorf("the queue has %d messages, want %d", got, sent+1)
		}
	})
}

func TestChangesThatWaitForAStallingDisk(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		w := newWard(t)
		waits := func(what string, durable bool, stalls func(*testcluster.Node) bool) {
			time.Sleep(time.Second)
			for _, n := range w.Nodes {
				if stalls(n) {
					n.HangDisk()
					time.AfterFunc(sickDelay, n.MendDisk)
				}
			}
			began := time.Now()
			must(w.onSick.QueueDeclare(what, durable, false, !durable, false, nil))
			if took := time.Since(began); took < sickDelay {
				t.Errorf("a declare is answered after %v with %s", took, what)
			}
		}
		waits("only the leader's disk", false, func(n *testcluster.Node) bool { return n != w.sick })
		waits("only one follower's disk", false, func(n *testcluster.Node) bool { return n != w.well })
		waits("no record on the node that stores the queue", true, func(n *testcluster.Node) bool { return n == w.sick })
	})
}

// A node that crashes before it has synced the declaration of a replicated queue starts again.
func TestCrashBeforeADeclarationIsSynced(t *testing.T) {
	testwait.Long(t)
	for _, how := range []string{"restart", "blackout", "only survivor"} {
		t.Run(how, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				w := newWard(t)
				crashing := w.well // it follows
				must(w.onSick.QueueDeclare("s", true, false, false, false, amqp.Table{"x-queue-type": "stream"}))
				time.Sleep(time.Second)
				crashing.HangDisk()
				kinds := []string{"quorum", "stream"}
				for _, kind := range kinds {
					must(w.onSick.QueueDeclare(kind, true, false, false, false, amqp.Table{"x-queue-type": kind}))
				}
				time.Sleep(2 * time.Second) // a node notes its newest queue every second
				crashing.Kill()
				crashing.MendDisk()
				if how != "restart" {
					for _, n := range w.Nodes {
						n.PowerCut()
					}
				}
				if how == "only survivor" {
					must(node.Recover(crashing.Offline()))
					testmust.Succeed(t, crashing.Start())
					return
				}
				testmust.Succeed(t, w.StartAll())
				for _, kind := range kinds {
					if crashing.Broker().State().Queue("/", kind) == nil {
						t.Errorf("the queue %q is lost", kind)
					}
				}
			})
		})
	}
}

// What does wait for the leader's disk holds up no other client of another node.
func TestQuorumBacklogBesideAStalledClassicQueue(t *testing.T) {
	testwait.Long(t)
	testcluster.Run(t, func(t *testing.T) {
		w := newWard(t, func(c *config.Config) { c.Queue.ResidentBytes = 256 << 10 })
		must(w.onSick.QueueDeclare("classic", true, false, false, false, nil))
		conn := must(w.DialAMQP(w.well.URL()))
		defer conn.Close()
		other := must(conn.Channel())
		testmust.Succeed(t, other.Confirm(false))
		time.Sleep(time.Second)
		w.sick.HangDisk()
		defer w.sick.MendDisk()
		must(w.onSick.QueueDeclare("waiting", true, false, false, true, nil))
		message := amqp.Publishing{DeliveryMode: 2, Body: make([]byte, 16<<10)}
		for i := range 100 {
			testmust.Succeed(t, other.Publish("", "classic", false, false, message))
			began := time.Now()
			confirmed := must(w.onWell.PublishWithDeferredConfirm("", "q", false, false, message)).Wait()
			if took := time.Since(began); !confirmed || took > 50*time.Millisecond {
				t.Fatalf("message %d: confirmed is %t after %v", i, confirmed, took)
			}
			time.Sleep(15 * time.Millisecond)
		}
	})
}
