package failover

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func channelAt(c *testcluster.Cluster, n *testcluster.Node) *amqp.Channel {
	return must(must(c.DialAMQP(n.URL())).Channel())
}

func declareHere(ch *amqp.Channel, name, kind string, expires time.Duration) error {
	args := amqp.Table{"x-queue-type": kind, "x-queue-leader-locator": "client-local"}
	if expires > 0 {
		args["x-expires"] = expires.Milliseconds()
	}
	_, err := ch.QueueDeclare(name, true, false, false, false, args)
	return err
}

// Slow links stretch an expiry, and clients arrive in each of its phases. One that succeeds must
// have its queue for another period.
func TestUseMeetsExpiry(t *testing.T) {
	testwait.Long(t)
	testcluster.Run(t, func(t *testing.T) {
		const expires, hop = 2 * time.Second, 10 * time.Millisecond
		c := testcluster.Start(t, 3)
		home := c.Nodes[1]
		testmust.Succeed(t, declareHere(channelAt(c, home), "first", "quorum", 0))
		for i, n := range c.Nodes {
			c.Slow(n, c.Nodes[(i+1)%3], hop)
		}
		meet := func(n *testcluster.Node, kind, use string, late time.Duration) {
			name, ch := fmt.Sprintf("%s of %s at %s after %v", use, kind, n.Name, late), channelAt(c, n)
			err := declareHere(channelAt(c, home), name, kind, expires)
			switch time.Sleep(expires + late); {
			case err != nil:
			case use == "declare":
				err = declareHere(ch, name, kind, expires)
			case use == "passive":
				_, err = ch.QueueDeclarePassive(name, true, false, false, false, nil)
			default:
				_, _, err = ch.Get(name, true)
			}
			if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.NotFound && use != "declare" {
				return
			}
			if time.Sleep(expires / 2); err != nil || n.Broker().State().Queue("/", name) == nil {
				t.Errorf("%s: the queue is gone, with the error %v", name, err)
			}
		}
		reconnect := func(n *testcluster.Node, late time.Duration) {
			id := fmt.Sprint(n.Name, late)
			must(mqttsession.Of(must(home.Broker().Act(t.Context(), nil, "/"))).DeclareMQTTSession(id, expires))
			time.Sleep(expires + late)
			if _, err := resume(n, id); err != nil {
				t.Errorf("session %s: %v", id, err)
			}
		}
		var clients sync.WaitGroup
		for late := -4 * hop; late < 10*hop; late += 3 * hop {
			for _, n := range c.Nodes[1:] {
				clients.Go(func() { reconnect(n, late) })
				for _, use := range []string{"declare", "passive", "get"} {
					clients.Go(func() { meet(n, "classic", use, late) })
					clients.Go(func() { meet(n, "quorum", use, late) })
				}
			}
		}
		clients.Wait()
	})
}

func resume(n *testcluster.Node, id string) (*testmqtt.Client, error) {
	return testmqtt.Dial(n.MQTT(), wiremqtt.Connect{Version: wiremqtt.V311, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")})
}

// A node has the conditions checked, and its proposal is then delayed for any time. Whatever happens
// meanwhile, the queue must not take a consumer, and must go.
func TestDecidedDeletionIsFinal(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		home, other := c.Nodes[1], c.Nodes[2]
		b := other.Broker()
		check := func(fault func(last *meta.Queue), kinds ...string) {
			t.Helper()
			for _, kind := range kinds {
				testmust.Succeed(t, declareHere(channelAt(c, home), kind, kind, 0))
			}
			var q *meta.Queue
			for _, kind := range kinds {
				q = b.State().Queue("/", kind)
				must(b.Leaders().Handle(q).PrepareDelete(true, true))
			}
			fault(q)
			var clients sync.WaitGroup
			for _, kind := range kinds {
				ch := channelAt(c, other)
				testmust.Succeed(t, ch.Qos(1, 0, false))
				clients.Go(func() {
					if _, err := ch.Consume(kind, "", false, false, false, false, nil); err == nil {
						t.Errorf("the %s queue has taken a consumer", kind)
					}
				})
			}
			clients.Wait()
			for _, kind := range kinds {
				testwait.Until(t, "the deletion of "+kind, func() bool { return b.State().Queue("/", kind) == nil })
			}
		}
		check(func(*meta.Queue) { c.Reset(home, other); time.Sleep(time.Second / 2) }, "classic", "quorum", "stream")
		check(func(q *meta.Queue) {
			groups := home.Broker().Leaders().Replicas()
			if groups.Surrender(groups.LeaderLog(q.Group), q, b.NodeID()) == nil {
				t.Error("the queue may go to another group")
			}
		}, "quorum")
		check(func(*meta.Queue) { home.Kill(); time.Sleep(time.Second / 2) }, "quorum", "stream")
	})
}

// A declare that does not reach the leader cannot stop its timer.
func TestDeclareNeedsLeaderOfExpiringQueue(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		ch := channelAt(c, c.Nodes[1])
		testmust.Succeed(t, declareHere(ch, "lasting", "quorum", 0))
		testmust.Succeed(t, declareHere(ch, "expiring", "quorum", time.Hour))
		a := must(c.Nodes[1].Broker().Act(t.Context(), nil, "/"))
		c.Isolate(c.Nodes[1]) // it does not know yet that it is deposed
		if _, err := a.DeclareQueue(cluster.QueueSpec{Name: "expiring", Passive: true}); err == nil {
			t.Error("the declare of the expiring queue has succeeded")
		}
		must(a.DeclareQueue(cluster.QueueSpec{Name: "lasting", Passive: true}))
	})
}

// A client that leaves deletes nothing that another one has taken up since it last looked.
func TestLateEndOfSession(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.Start(t, 1).Nodes[0]
		a := mqttsession.Of(must(n.Broker().Act(t.Context(), nil, "/")))
		client := must(resume(n, "device"))
		testmust.Succeed(t, client.Subscribe(1, "$share/g/t"))
		if a.EndMQTTSession(must(a.MQTTSession("device", true))) == nil {
			t.Fatal("a session has ended under its connection")
		}
		testmust.Succeed(t, client.Close())
		shared := a.Handle(a.State().Queue("/", mqttsession.SharedQueue("g", "t")))
		testwait.Until(t, "the member to go offline", func() bool { return must(shared.Status()).Consumers == 0 })
		if _, err := shared.PrepareDelete(true, false); !errors.Is(err, queue.ErrInUse) {
			t.Errorf("deleting the queue of an offline member: %v, want %v", err, queue.ErrInUse)
		}
	})
}

// A node that was cut off knows only an earlier queue of the name that its client deletes.
func TestDeletionThroughANodeThatIsBehind(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, func(c *config.Config) { c.Cluster.CommitTimeout = 30 * time.Second })
		well, behind := c.Nodes[0], c.Nodes[2]
		act := func(n *testcluster.Node) *cluster.Access { return must(n.Broker().Act(t.Context(), nil, "/")) }
		create := func(partition string) {
			testmust.Succeed(t, declareHere(channelAt(c, well), "classic", "classic", 0))
			testmust.Succeed(t, declareHere(channelAt(c, well), "stream", "stream", 0))
			must(act(well).CreateSuperStream("super", []cluster.Partition{{Stream: partition, Key: "0"}}, nil))
			must(mqttsession.Of(act(well)).DeclareMQTTSession("device", time.Hour))
		}
		deletions := map[string]func(*testcluster.Node) error{
			"classic": func(n *testcluster.Node) error {
				_, err := act(n).DeleteQueue("classic", false, false)
				return err
			},
			"stream":    func(n *testcluster.Node) error { return act(n).DeleteStream("stream") },
			"partition": func(n *testcluster.Node) error { return act(n).DeleteSuperStream("super") },
			meta.SessionQueue("device", 1): func(n *testcluster.Node) error {
				_, err := testmqtt.Dial(n.MQTT(), wiremqtt.Connect{Version: wiremqtt.V311, CleanStart: true,
					ClientID: []byte("device"), User: []byte("guest"), Password: []byte("guest")})
				return err
			},
		}
		create("earlier partition")
		c.Isolate(behind)
		time.Sleep(6 * time.Second)
		for _, remove := range deletions {
			testmust.Succeed(t, remove(well))
		}
		create("partition")

		var all sync.WaitGroup
		for name, remove := range deletions {
			all.Go(func() {
				if err := remove(behind); err != nil {
					t.Errorf("deleting %s: %v", name, err)
				} else if behind.Broker().State().Queue("/", name) != nil {
					t.Errorf("%s has outlasted its deletion", name)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		c.Heal()
		all.Wait()
	})
}
