package failover

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// muteConn stands for a client that does not look at its socket between publishes.
type muteConn struct {
	net.Conn
	mute atomic.Bool
}

func (c *muteConn) Write(b []byte) (int, error) {
	if c.mute.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (*muteConn) Close() error { return nil }

// An idle client holds the node up, while the workers that it has sent away subscribe elsewhere.
func TestStoppingNodeTakesNoConsumers(t *testing.T) {
	withOutage(t, func(o outage) {
		idle := &muteConn{Conn: must(o.c.Dial(o.Context(), o.far.AMQP()))}
		defer idle.Conn.Close()
		must(amqp.Open(idle, amqp.Config{Vhost: "/", SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: "guest"}}}))
		idle.mute.Store(true)

		var workers sync.WaitGroup
		deliveries := make([]<-chan amqp.Delivery, 8)
		for i := range deliveries {
			declare := func(n *testcluster.Node) *amqp.Channel {
				ch := o.channel(n)
				must(ch.QueueDeclare(fmt.Sprint(i), i%2 == 0, false, false, false, nil))
				return ch
			}
			closed := declare(o.far).NotifyClose(make(chan *amqp.Error, 1))
			workers.Go(func() {
				<-closed
				time.Sleep(time.Duration(i) * 400 * time.Millisecond)
				deliveries[i] = autoAck(declare(o.near), fmt.Sprint(i))
			})
		}
		o.takes("the stop", 3*time.Second, 5*time.Second, func() bool { return o.far.Stop() == nil })
		time.Sleep(2 * time.Second)
		o.ok(o.far.Start())
		workers.Wait()
		ch := o.confirming(o.near)
		for i, d := range deliveries {
			sendTo(ch, fmt.Sprint(i), "job").Wait()
			if got := arrived(d); got != "job" {
				o.Errorf("worker %d got %q", i, got)
			}
		}
	})
}

func TestCutOffNodeSendsIdleConsumersAway(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		for _, kind := range []string{"classic", "quorum", "stream"} {
			o.durable(o.near, kind, kind)
		}
		o.durable(o.far, "local", "classic")
		for _, name := range []string{"temporary", "unfinished"} {
			must(o.channel(o.far).QueueDeclare(name, false, true, false, false, nil))
		}
		sendTo(o.confirming(o.far), "unfinished", "a").Wait()
		leaves := map[string]bool{"classic": true, "quorum": true, "stream": true, "temporary": true, "local": false, "unfinished": false}
		workers := map[string]worker{}
		for queue := range leaves {
			workers[queue] = o.worker(o.far, queue)
		}
		closed := workers["classic"].NotifyClose(make(chan *amqp.Error, 1))
		bystander := o.worker(o.near, "quorum")
		device := must(testmqtt.Connect(must(o.c.Dial(o.Context(), o.far.MQTT())),
			mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte("d"), User: []byte("guest"), Password: []byte("guest")}))
		o.ok(device.Subscribe(1, "t"))

		o.c.Isolate(o.far)
		time.Sleep(61 * time.Second)
		for queue, want := range leaves {
			if got := workers[queue].IsClosed(); got != want {
				o.Fatalf("the consumer of %s is disconnected: %t, want %t", queue, got, want)
			}
		}
		if e := <-closed; e.Code != amqp.ConnectionForced || bystander.IsClosed() {
			o.Errorf("closed with %v; a client of the majority too: %t", e, bystander.IsClosed())
		}
		if _, err := device.Receive(); err == nil || !strings.Contains(o.far.Log(), "connections=5") {
			o.Errorf("the MQTT subscriber is not among five closed connections: %v", err)
		}
	})
}

func TestConsumersStayOnALoneNode(t *testing.T) {
	testwait.Long(t)
	stays := func(fault func(outage)) func(outage) {
		return func(o outage) {
			o.durable(o.near, "jobs", "quorum")
			w := o.worker(o.far, "jobs")
			fault(o)
			time.Sleep(70 * time.Second)
			if w.IsClosed() {
				o.Error("the consumer is disconnected")
			}
		}
	}
	t.Run("the others have crashed", func(t *testing.T) {
		withOutage(t, stays(func(o outage) {
			o.near.Kill()
			o.c.Nodes[2].Kill()
		}))
	})
	t.Run("the upgrade is not finished", func(t *testing.T) {
		withOutage(t, stays(func(o outage) { o.c.Isolate(o.far) }), meta.Release06)
	})
}

func TestMajorityReturnsFromAPowerCut(t *testing.T) {
	serves := func(least, most time.Duration) func(outage) {
		return func(o outage) {
			o.filled(o.far, "jobs", amqp.Table{"x-queue-type": "quorum"}, "abc")
			o.c.Isolate(o.far) // a machine without power refuses no connection
			for _, n := range o.c.Nodes {
				n.PowerCut()
			}
			o.ok(o.c.StartAll(o.c.Nodes[1:]...))
			o.takes("a new consumer's messages", least, most, func() bool { return arrived(o.worker(o.near, "jobs").deliveries) == "abc" })
		}
	}
	t.Run("new cluster", func(t *testing.T) { withOutage(t, serves(0, 10*time.Second)) })
	t.Run("unfinished upgrade", func(t *testing.T) { withOutage(t, serves(20*time.Second, 50*time.Second), meta.Release06) })
}

func TestAcknowledgementsAreSyncedWithinASecond(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.SyncStore)
		o := outage{T: t, c: c, near: c.Nodes[0]}
		o.durable(o.near, "jobs", "classic")
		ch := o.confirming(o.near)
		for range 6 {
			o.ok(ch.Publish("", "jobs", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("a")}))
		}
		for left := 6; left > 0; left -= 2 { // parts of a block, and then its rest
			time.Sleep(3 * time.Second)
			w := o.worker(o.near, "jobs")
			o.gets("the worker", w, strings.Repeat("a", left))
			time.Sleep(3 * time.Second)
			acknowledged := time.Now()
			o.ok(w.Ack(2, true))
			time.Sleep(time.Second)
			if o.near.StoreSynced().Before(acknowledged) {
				t.Error("no sync has followed the acknowledgement")
			}
			o.near.PowerCut()
			o.ok(o.near.Start())
		}
		o.gets("the last worker", o.worker(o.near, "jobs"), "")
	})
}

func TestReturnedNodeIsHealthyOnlyWithItsBacklog(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		o.filled(o.near, "jobs", amqp.Table{"x-queue-type": "quorum"}, "a")
		time.Sleep(2 * time.Second)
		o.ok(o.far.Stop())
		ch := o.confirming(o.near)
		for range 3000 {
			sendTo(ch, "jobs", "b").Wait()
		}
		o.far.SlowDisk(time.Second)
		o.ok(o.far.Start())
		for range 4 { // several batches arrive meanwhile
			time.Sleep(2 * time.Second)
			if got := ailments(o.T, o.near); !strings.Contains(got, "catching up") {
				o.Fatalf("while the node catches up, health says %q", got)
			}
			if ready(o.c, o.far, "replicas=whole") {
				o.Fatal("a rollout may go on while the node catches up")
			}
		}
		o.far.MendDisk()
		testwait.Until(o.T, "health", func() bool { return ailments(o.T, o.near) == "" && ready(o.c, o.far, "replicas=whole") })
	})
}
