package failover

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var singleActive = amqp.Table{"x-single-active-consumer": true}

// filled declares a durable queue on n, with a confirmed message for each letter.
func (o outage) filled(n *testcluster.Node, name string, arguments amqp.Table, letters string) {
	ch := o.confirming(n)
	must(ch.QueueDeclare(name, true, false, false, false, arguments))
	for _, letter := range letters {
		sendTo(ch, name, string(letter)).Wait()
	}
}

// worker is a consumer that acknowledges, on a channel of its own. All have the same tag.
type worker struct {
	*amqp.Channel
	deliveries <-chan amqp.Delivery
}

func (o outage) worker(n *testcluster.Node, queue string) worker {
	ch := o.channel(n)
	o.ok(ch.Qos(10, 0, false))
	return worker{ch, must(ch.Consume(queue, "worker", false, false, false, false, nil))}
}

func (o outage) gets(who string, w worker, want string) {
	o.Helper()
	if got := arrived(w.deliveries); got != want {
		o.Errorf("%s got %q, want %q", who, got, want)
	}
}

// depth returns the number of ready messages, or -1 if the queue is missing.
func (o outage) depth(queue string) int {
	q, err := o.channel(o.near).QueueDeclarePassive(queue, false, false, false, false, nil)
	if err != nil {
		return -1
	}
	return q.Messages
}

// stall hangs the disk of far, and waits until that node has withdrawn.
func (o outage) stall() {
	o.far.HangDisk()
	time.Sleep(12 * time.Second)
	if !o.far.Broker().Cluster().Withdrawn() {
		o.Fatal("the node has not withdrawn")
	}
}

func TestQueueKeepsAbsentConsumers(t *testing.T) {
	cut := func(o outage, length time.Duration) {
		o.c.Isolate(o.far)
		time.Sleep(length)
		o.c.Heal()
	}
	// near has the queues, and far the first consumers. during runs when they have lost contact.
	for name, fault := range map[string]func(o outage, during func()){
		"cut": func(o outage, during func()) {
			o.c.Isolate(o.far)
			during()
			cut(o, 45*time.Second)
		},
		"reset": func(o outage, during func()) {
			o.c.Slow(o.near, o.far, 20*time.Millisecond)
			o.c.Reset(o.near, o.far)
			during()
		},
		"links that break while consumers return": func(o outage, during func()) {
			o.c.Slow(o.near, o.far, 10*time.Millisecond)
			o.c.Isolate(o.far)
			during()
			cut(o, 10*time.Second)
			for step := range 6 {
				for !o.far.Broker().Cluster().Reachable(o.near.Broker().Cluster().NodeID()) {
					time.Sleep(5 * time.Millisecond)
				}
				time.Sleep(time.Duration(15+10*step) * time.Millisecond)
				cut(o, 7*time.Second)
			}
		},
		"the disk of the queues stalls": func(o outage, during func()) {
			o.far = o.near
			o.stall()
			during()
			time.Sleep(35 * time.Second)
			o.far.MendDisk()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withOutage(t, func(o outage) {
				third := o.c.Nodes[2]
				o.filled(o.near, "single", singleActive, "abcd")
				o.filled(o.near, "idle", singleActive, "")
				o.filled(o.near, "shared", nil, "abcd")
				o.filled(o.near, "left", singleActive, "ab")
				o.filled(o.near, "grouped", amqp.Table{"x-group-by": "routing-key", "x-group-max-in-flight": 10}, "ab")
				getter, publisher := o.channel(o.far), o.channel(third)
				_, _, err := getter.Get("shared", false)
				o.ok(err)
				first, second := map[string]worker{}, map[string]worker{}
				for queue, want := range map[string]string{"single": "abcd", "idle": "", "shared": "bcd", "left": "ab", "grouped": "ab"} {
					first[queue] = o.worker(o.far, queue)
					o.gets(queue, first[queue], want)
					second[queue] = o.worker(third, queue)
				}
				twin := o.worker(o.far, "idle")

				fault(o, func() {
					o.ok(getter.Ack(1, false))
					o.ok(first["shared"].Ack(2, true))
					o.ok(first["single"].Ack(2, true))
					o.ok(first["single"].Nack(3, false, true))
					o.ok(first["left"].Ack(1, false))
					go first["left"].Close()
					for _, queue := range []string{"single", "idle", "left", "grouped"} {
						sendTo(publisher, queue, "e")
						time.AfterFunc(8*time.Second, func() { sendTo(publisher, queue, "f") })
					}
				})
				time.Sleep(15 * time.Second)
				for queue, want := range map[string]string{"single": "cef", "idle": "ef", "shared": "", "grouped": "ef"} {
					o.gets("the first consumer of "+queue, first[queue], want)
					o.gets("the second consumer of "+queue, second[queue], "")
				}
				o.gets("a waiting consumer on the same node", twin, "")
				o.gets("the successor of a consumer that has left", second["left"], "bef")
				o.ok(first["shared"].Close())
				time.Sleep(time.Second)
				o.gets("the heir of an unacknowledged message", second["shared"], "d")
			})
		})
	}
}

func TestWaitForAConsumerEnds(t *testing.T) {
	isolate := func(o outage) { o.c.Isolate(o.far) }
	for name, c := range map[string]struct {
		kind        string
		fault       func(outage)
		least, most time.Duration
	}{
		"its node crashes":      {"classic", func(o outage) { o.far.Kill() }, 0, time.Second},
		"its node dismisses it": {"classic", func(o outage) { o.far.HangDisk() }, 8 * time.Second, 13 * time.Second},
		"its node stays away":   {"classic", isolate, 59 * time.Second, 61 * time.Second},
		"a quorum queue":        {"quorum", isolate, 0, 6 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withOutage(t, func(o outage) {
				defer o.far.MendDisk()
				o.filled(o.near, "jobs", amqp.Table{"x-queue-type": c.kind, "x-single-active-consumer": true}, "a")
				o.gets("the first consumer", o.worker(o.far, "jobs"), "a")
				next := o.worker(o.near, "jobs")
				c.fault(o)
				o.takes("the redelivery", c.least, c.most, func() bool {
					select {
					case d := <-next.deliveries:
						return d.Redelivered
					case <-time.After(2 * time.Minute):
						return false
					}
				})
			})
		})
	}
}

// The replicated queues that far leads get a leader that has never seen their consumers.
func TestAbsentConsumerCountsAsUse(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		workers := map[string]worker{}
		for _, home := range []*testcluster.Node{o.near, o.far} {
			for _, kind := range []string{"classic", "quorum", "stream"} {
				if kind == "classic" && home == o.far {
					continue
				}
				name := fmt.Sprint(kind, " of ", home.Name)
				o.durable(home, name, kind)
				workers[name] = o.worker(o.far, name)
			}
		}
		o.filled(o.far, "expiring", amqp.Table{"x-queue-type": "quorum", "x-expires": 3000}, "")
		o.worker(o.far, "expiring")
		present := o.worker(o.near, "expiring")
		o.durable(o.near, "unused", "classic")
		deleted := func(name string) bool {
			_, err := o.channel(o.near).QueueDelete(name, true, false, false)
			return err == nil
		}
		time.Sleep(2 * time.Second)

		o.c.Isolate(o.far)
		time.Sleep(10 * time.Second)
		o.ok(present.Close())
		time.Sleep(20 * time.Second)
		for name := range workers {
			if deleted(name) {
				o.Errorf("%s was deleted as unused", name)
			}
		}
		if o.depth("expiring") < 0 {
			o.Error("a queue has expired although it has a consumer")
		}
		if !deleted("unused") {
			o.Error("a queue that never had a consumer counts as used")
		}
		o.c.Heal()
		time.Sleep(20 * time.Second)
		for name, w := range workers {
			o.ok(w.Close())
			if !deleted(name) {
				o.Errorf("%s counts as used after its consumer has left", name)
			}
		}
	})
}

func TestStalledNodeKeepsItsQueues(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		home, ch := o.confirming(o.far), o.confirming(o.near)
		temporary := map[string]amqp.Table{"transient": nil, "auto-delete": nil, "expiring": {"x-expires": 20_000}}
		for name, arguments := range temporary {
			must(home.QueueDeclare(name, false, name == "auto-delete", false, false, arguments))
			sendTo(home, name, "a").Wait()
		}
		o.worker(o.far, "auto-delete") // the node is going to disconnect it
		o.durable(o.far, "events", "classic")
		o.durable(o.far, "quorum", "quorum")
		deliveries := autoAck(ch, "events")
		time.Sleep(2 * time.Second)

		o.stall()
		sendTo(o.channel(o.near), "events", "a")
		time.Sleep(time.Second)
		confirm := sendTo(ch, "events", "b")
		o.takes("a confirm of a quorum queue", 0, time.Second, sendTo(o.confirming(o.near), "quorum", "a").Wait)
		time.Sleep(37 * time.Second)
		o.far.MendDisk()
		time.Sleep(8 * time.Second)
		if got := arrived(deliveries); got != "ab" || !confirm.Acked() {
			o.Errorf("the consumer got %q; confirmed: %t", got, confirm.Acked())
		}
		for name := range temporary {
			if n := o.depth(name); n != 1 {
				o.Errorf("%s has %d messages, want 1", name, n)
			}
		}
		time.Sleep(30 * time.Second)
		if o.depth("auto-delete") >= 0 || o.depth("expiring") >= 0 {
			o.Error("an unused queue stays for good")
		}
	})
}

func TestNodesThatStartInAnOutageWait(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		home := o.confirming(o.far)
		must(home.QueueDeclare("transient", false, false, false, false, nil))
		sendTo(home, "transient", "a").Wait()
		o.c.Isolate(o.far)
		for _, n := range o.c.Nodes[1:] {
			n.Kill()
		}
		o.ok(o.c.StartAll(o.c.Nodes[1:]...))
		time.Sleep(20 * time.Second)
		o.c.Heal()
		time.Sleep(10 * time.Second)
		if n := o.depth("transient"); n != 1 {
			o.Errorf("the queue has %d messages, want 1", n)
		}
	})
}

func TestWaitingPublishToADeletedQueueIsNacked(t *testing.T) {
	withOutage(t, func(o outage) {
		kinds, ch := []string{"classic", "quorum", "stream"}, o.confirming(o.far)
		for _, kind := range kinds {
			o.durable(o.near, kind, kind)
			sendTo(ch, kind, "a").Wait()
		}
		time.Sleep(2 * time.Second)
		o.c.Isolate(o.far)
		confirms := map[string]*amqp.DeferredConfirmation{}
		for _, when := range []string{"before", "after"} {
			for _, kind := range kinds {
				confirms[kind+", "+when+" the link has ended"] = sendTo(ch, kind, "b")
			}
			time.Sleep(8 * time.Second)
		}
		for _, kind := range kinds {
			must(o.channel(o.near).QueueDelete(kind, false, false, false))
		}
		o.c.Heal()
		for name, confirm := range confirms {
			if confirm.Wait() {
				o.Errorf("%s: confirmed, although no queue has taken it", name)
			}
		}
	})
}

func TestLongStallProvesNoDurableQueueUnused(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		home := o.confirming(o.far)
		temporary := map[string]amqp.Table{"auto-delete": nil, "expiring": {"x-expires": 20_000}}
		for name, arguments := range temporary {
			must(home.QueueDeclare(name, true, name == "auto-delete", false, false, arguments))
			sendTo(home, name, "a").Wait()
			o.worker(o.far, name)
		}
		o.stall()
		time.Sleep(80 * time.Second)
		o.far.MendDisk()
		time.Sleep(8 * time.Second)
		for name := range temporary {
			if o.near.Broker().State().Queue("/", name) == nil {
				o.Errorf("%s is deleted before its client could return", name)
			}
		}
	})
}
