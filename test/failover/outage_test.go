package failover

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/teststomp"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// outage is a cluster whose node far is going to be cut off.
type outage struct {
	*testing.T
	c         *testcluster.Cluster
	near, far *testcluster.Node
}

func withOutage(t *testing.T, f func(outage), upgradedFrom ...meta.Release) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		var edit []func(*config.Config)
		for _, r := range upgradedFrom {
			edit = append(edit, testcluster.UpgradedFrom(t, r))
		}
		c := testcluster.Start(t, 3, edit...)
		time.Sleep(time.Second) // for the first beats
		f(outage{t, c, c.Nodes[1], c.Nodes[0]})
	})
}

func (o outage) ok(err error) {
	o.Helper()
	testmust.Succeed(o.T, err)
}

func (o outage) channel(n *testcluster.Node) *amqp.Channel {
	return must(must(o.c.DialAMQP(n.URL())).Channel())
}

func (o outage) confirming(n *testcluster.Node) *amqp.Channel {
	ch := o.channel(n)
	o.ok(ch.Confirm(false))
	return ch
}

func (o outage) durable(n *testcluster.Node, name, kind string) {
	must(o.channel(n).QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": kind}))
}

// takes checks how long f runs.
func (o outage) takes(what string, least, most time.Duration, f func() bool) {
	o.Helper()
	began := time.Now()
	if ok, took := f(), time.Since(began); !ok || took < least || took > most {
		o.Errorf("%s: %t after %s, want true after %s to %s", what, ok, took, least, most)
	}
}

func sendTo(ch *amqp.Channel, queue string, body any) *amqp.DeferredConfirmation {
	return must(ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: fmt.Append(nil, body)}))
}

func autoAck(ch *amqp.Channel, queue string) <-chan amqp.Delivery {
	return must(ch.Consume(queue, "", true, false, false, false, nil))
}

// arrived returns the bodies that a consumer has got.
func arrived(deliveries <-chan amqp.Delivery) (all string) {
	for {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return all + "cancelled"
			}
			all += string(d.Body)
		case <-time.After(100 * time.Millisecond):
			return all
		}
	}
}

// Each kind of queue is on either side of the cut, with its publisher and consumer on either side.
func TestShortOutageLosesNothing(t *testing.T) {
	withOutage(t, func(o outage) {
		sides := []*amqp.Channel{o.channel(o.near), o.channel(o.far)}
		publishers, consumers := map[string]*amqp.Channel{}, map[string]<-chan amqp.Delivery{}
		for kind, arguments := range map[string]amqp.Table{"durable": nil, "transient": nil, "exclusive": nil, "auto-delete": nil,
			"expiring": {"x-expires": 3000}, "quorum": {"x-queue-type": "quorum"}} {
			for i := range 8 {
				name, home, consumer := fmt.Sprint(kind, i), sides[i&1], sides[i>>1&1]
				if kind == "exclusive" && consumer != home || kind == "quorum" && i&1 == 1 { // a new leader may repeat a delivery
					continue
				}
				must(home.QueueDeclare(name, kind == "durable" || kind == "quorum", kind == "auto-delete", kind == "exclusive", false, arguments))
				publishers[name], consumers[name] = sides[i>>2], autoAck(consumer, name)
			}
		}
		time.Sleep(time.Second)
		publish := func(body string, then time.Duration) {
			for name, ch := range publishers {
				sendTo(ch, name, body)
			}
			time.Sleep(then)
		}
		publish("a", 50*time.Millisecond) // it arrives, but the leader does not learn that
		o.c.Isolate(o.far)
		publish("b", 3*time.Second)
		publish("c", 10*time.Second)
		publish("d", 30*time.Second)
		o.c.Heal()
		publish("e", 15*time.Second)
		for name, deliveries := range consumers {
			if got := arrived(deliveries); got != "abcde" {
				o.Errorf("%s: got %q", name, got)
			}
		}
	})
}

func TestShortOutageInAllProtocols(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		ctx, cancel := context.WithTimeout(o.Context(), time.Minute)
		defer cancel()
		o.durable(o.far, "far", "classic")
		o.durable(o.far, "stomp", "classic")
		o.durable(o.near, "near", "classic")
		conn := must(amqp10.NewConn(ctx, must(o.c.Dial(ctx, o.near.AMQP())), &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")}))
		defer conn.Close()
		session := must(conn.NewSession(ctx, nil))
		sender := must(session.NewSender(ctx, "", nil))
		receiver := must(session.NewReceiver(ctx, "/queues/far", &amqp10.ReceiverOptions{Credit: 2, RequestedSenderSettleMode: amqp10.SenderSettleModeSettled.Ptr()}))
		send10 := func(queue string) (accepted func() bool) {
			r := must(sender.SendWithReceipt(ctx, &amqp10.Message{Properties: &amqp10.MessageProperties{To: new("/queues/" + queue)}, Data: [][]byte{{'x'}}}, nil))
			return func() bool { _, ok := must(r.Wait(ctx)).(*amqp10.StateAccepted); return ok }
		}
		stomp := teststomp.New(must(o.c.Dial(ctx, o.near.STOMP())))
		o.ok(stomp.Login("guest"))
		o.ok(stomp.Send(teststomp.Frame("SUBSCRIBE|id:1|destination:/amq/queue/stomp|receipt:1", "")))
		must(stomp.Expect("RECEIPT"))
		device := func(n *testcluster.Node) *testmqtt.Client {
			return must(testmqtt.Connect(must(o.c.Dial(ctx, n.MQTT())),
				mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(n.Name), User: []byte("guest"), Password: []byte("guest")}))
		}
		sensor, display := device(o.near), device(o.far)
		o.ok(display.Subscribe(1, "t"))
		ch, beyond, tx := o.confirming(o.near), o.channel(o.far), o.channel(o.near)
		o.ok(tx.Tx())
		const replyTo = "amq.rabbitmq.reply-to"
		replies := autoAck(beyond, replyTo)
		o.ok(beyond.Publish("", "near", false, false, amqp.Publishing{ReplyTo: replyTo}))
		request := <-autoAck(ch, "near")

		o.c.Isolate(o.far)
		var waiting []func() bool
		for _, most := range []time.Duration{3 * time.Second, time.Second / 10} { // before and after the silence is noticed
			sendTo(beyond, "far", "x")
			waiting = append(waiting, sendTo(ch, "far", "x").Wait, send10("far"))
			if most > time.Second {
				time.Sleep(time.Millisecond) // or the next ones may share their batches
			}
			o.takes("a confirm for another queue", 0, most, sendTo(ch, "near", "x").Wait)
			o.takes("an outcome for another queue", 0, most, send10("near"))
			o.ok(stomp.Send(teststomp.Frame("SEND|destination:/amq/queue/stomp", "x")))
			o.ok(sensor.Send((&mq.Publish{ID: 1, Message: mq.Message{Topic: []byte("t"), QoS: 1}}).Append(nil, mq.V5)))
			must(sensor.Await(mq.TypePuback))
			time.Sleep(5 * time.Second)
		}
		sendTo(ch, request.ReplyTo, "reply")
		time.AfterFunc(time.Second, o.c.Heal)
		sendTo(tx, "far", "x")
		o.ok(tx.TxCommit())
		for _, confirmed := range waiting {
			o.takes("a confirm after the outage", 0, time.Second, confirmed)
		}
		for range 7 {
			must(receiver.Receive(ctx, nil))
		}
		for range 2 {
			must(stomp.Expect("MESSAGE"))
			must(display.Receive())
		}
		if time.Sleep(time.Second); arrived(replies) != "reply" {
			o.Error("the direct reply is lost")
		}
	})
}

func TestLongOutageIsAccountedFor(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		owner, other, ch := o.channel(o.far), o.channel(o.far), o.confirming(o.near)
		declare := func(ch *amqp.Channel, name string) func() bool {
			return func() bool {
				_, err := ch.QueueDeclare(name, false, false, name != "transient", false, nil)
				return err == nil
			}
		}
		declare(owner, "mine")()
		declare(other, "theirs")()
		declare(other, "transient")()
		o.durable(o.near, "near", "classic")
		deliveries, closed := autoAck(ch, "transient"), owner.NotifyClose(make(chan *amqp.Error, 1))
		autoAck(other, "near")

		o.c.Isolate(o.far)
		time.Sleep(6 * time.Second)
		o.takes("the name of an exclusive queue", 3*time.Second, 5*time.Second, declare(o.channel(o.near), "mine"))
		o.c.Heal()
		time.Sleep(20 * time.Second)
		if !owner.IsClosed() || (<-closed).Code != amqp.ConnectionForced || other.IsClosed() {
			o.Errorf("closed: the former owner %t, another %t", owner.IsClosed(), other.IsClosed())
		}

		o.c.Isolate(o.far)
		sendTo(ch, "near", "x")
		sendTo(o.channel(o.near), "transient", "x")
		time.Sleep(time.Second)
		confirm := sendTo(ch, "transient", "x")
		o.takes("a new transient queue", 57*time.Second, 61*time.Second, declare(o.channel(o.near), "transient"))
		if got := arrived(deliveries); confirm.Wait() || got != "cancelled" {
			o.Errorf("confirmed: %t; the consumer got %q", confirm.Wait(), got)
		}
		time.Sleep(20 * time.Second)
		if l := o.near.Broker().Stats().Losses; l.Publishes != 2 || l.Deliveries != 1 || !strings.Contains(o.near.Log(), "dropped or nacked") {
			o.Errorf("losses: %+v, want 2 publishes and 1 delivery, and a line in the log", l)
		}
	})
}

func TestShovelLeavesASilentNode(t *testing.T) {
	withOutage(t, func(o outage) {
		o.durable(o.far, "from", "quorum")
		o.durable(o.near, "to", "classic")
		time.Sleep(time.Second)
		must(o.far.Admin().PutParameter(o.Context(), &adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Vhost: "/", Component: "shovel", Name: "s",
			Value: `{"src-uri": "amqp://", "src-queue": "from", "dest-uri": "amqp://", "dest-queue": "to"}`}}))
		ch := o.channel(o.near)
		deliveries := autoAck(ch, "to")
		moved := func() bool {
			sendTo(ch, "from", "x")
			select {
			case _, ok := <-deliveries:
				return ok
			case <-time.After(20 * time.Second):
				return false
			}
		}
		o.takes("a message before the outage", 0, 5*time.Second, moved)
		time.Sleep(time.Second)
		o.c.Isolate(o.far)
		o.takes("a message by way of another node", 5*time.Second, 12*time.Second, moved)
	})
}

func TestOutageEndsEarly(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		o.durable(o.far, "far", "classic")
		ch := o.confirming(o.near)
		nacked := func() bool { return !sendTo(ch, "far", "x").Wait() }
		o.c.Isolate(o.far)
		o.takes("a nack before the upgrade is finished", 0, 7*time.Second, nacked)
		o.c.Heal()
		time.Sleep(15 * time.Second)
		o.ok(o.near.FinishUpgrade(false))

		o.c.Isolate(o.far)
		o.far.Kill()
		time.AfterFunc(15*time.Second, o.c.Heal)
		o.takes("a nack once the node is known to have ended", 15*time.Second, 17*time.Second, nacked)
	}, meta.Release04)
}

func TestNodeThatStartsInAnOutageFreesAName(t *testing.T) {
	withOutage(t, func(o outage) {
		declare := func(n *testcluster.Node) error {
			_, err := o.channel(n).QueueDeclare("mine", false, false, true, false, nil)
			return err
		}
		o.ok(declare(o.far))
		o.c.Isolate(o.far)
		time.Sleep(6 * time.Second)
		o.near.Kill()
		o.ok(o.near.Start())
		time.Sleep(10 * time.Second)
		o.ok(declare(o.near))
		o.c.Heal()
	})
}

// The first reply arrives without its receipt, the second is in flight, and the third meets no link.
func TestDirectRepliesOutlastALink(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		const replyTo = "amq.rabbitmq.reply-to"
		o.durable(o.near, "requests", "classic")
		server, client := o.channel(o.near), o.channel(o.far)
		replies := autoAck(client, replyTo)
		o.ok(client.Publish("", "requests", false, false, amqp.Publishing{ReplyTo: replyTo}))
		request := <-autoAck(server, "requests")
		reply := func(body string, then time.Duration) {
			sendTo(server, request.ReplyTo, body)
			time.Sleep(then)
		}
		reply("a", 10*time.Millisecond)
		o.c.Isolate(o.far)
		reply("b", 10*time.Second)
		o.c.Reset(o.near, o.far)
		reply("c", time.Second)
		o.c.Heal()
		reply("d", 15*time.Second)
		if got := arrived(replies); got != "abcd" {
			o.Errorf("got %q", got)
		}
		o.c.Isolate(o.far)
		reply("e", 70*time.Second)
		if l := o.near.Broker().Stats().Losses; l.Publishes != 1 {
			o.Errorf("losses: %+v, want the last reply", l)
		}
		if l := must(o.near.Admin().ListLosses(o.Context(), &adminv1.ListLossesRequest{})).GetLosses(); len(l) != 1 || l[0].GetReason() != "unreachable" {
			o.Errorf("listed losses: %v", l)
		}
	})
}

func TestGetOutlastsALink(t *testing.T) {
	testwait.Long(t)
	withOutage(t, func(o outage) {
		const delay = 20 * time.Millisecond
		o.durable(o.far, "far", "classic")
		ch, got := o.confirming(o.near), ""
		for _, body := range []string{"a", "b", "c"} {
			sendTo(ch, "far", body).Wait()
		}
		o.c.Slow(o.near, o.far, delay)
		for i := range 4 {
			if i == 1 { // while the answer is on its way
				time.AfterFunc(delay*3/2, func() { o.c.Isolate(o.far) })
				time.AfterFunc(15*time.Second, o.c.Heal)
			}
			d, _, err := ch.Get("far", true)
			o.ok(err)
			got += string(d.Body)
		}
		time.Sleep(80 * time.Second)
		if l := o.far.Broker().Stats().Losses; got != "abc" || l.Deliveries != 0 {
			o.Errorf("got %q; losses: %+v", got, l)
		}
	})
}
