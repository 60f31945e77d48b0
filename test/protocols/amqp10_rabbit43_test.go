package protocols

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	old "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

func as43(c *config.Config) { c.AMQP.Version, c.Queue.QuorumRequeue = "4.3.0", config.RequeueBack }

// simulated is a site on fake time.
type simulated struct {
	amqp10Site
	cluster *testcluster.Cluster
	ch      *old.Channel
}

func simulatedAt(t *testing.T, c *testcluster.Cluster, n *testcluster.Node) simulated {
	s := simulated{amqp10Site: amqp10Site{t, n.Node(), t.Context(), n}, cluster: c}
	s.ch = s.channel()
	return s
}

func (s simulated) channel() *old.Channel {
	c := must(s.cluster.DialAMQP(s.host.URL()))
	s.Cleanup(func() { _ = c.Close() })
	return must(c.Channel())
}

// link attaches a receiver with some credit.
func (s simulated) link(a wire10.Attach) *test10.Client {
	c := must(test10.Login(must(s.cluster.Dial(s.ctx, s.host.AMQP())), "PLAIN", []byte("\x00guest\x00guest")))
	s.Cleanup(func() { _ = c.Close() })
	c.Flow(must(c.Attach(a)), 0, 10, false)
	s.ok(c.Flush())
	return c
}

func (s simulated) put(queue string, priorities ...uint8) {
	for _, p := range priorities {
		s.ok(s.ch.Publish("", queue, false, false, old.Publishing{DeliveryMode: 2, Priority: p}))
	}
	time.Sleep(100 * time.Millisecond)
}

// get checks the priority, x-acquired-count and x-delivery-count of the next message.
func (s simulated) get(queue, want string) old.Delivery {
	s.Helper()
	time.Sleep(100 * time.Millisecond)
	d, ok, err := s.ch.Get(queue, false)
	s.ok(err)
	got := ""
	if ok {
		got = strings.ReplaceAll(fmt.Sprint(d.Priority, d.Headers["x-acquired-count"], d.Headers["x-delivery-count"]), "<nil>", "-")
	}
	s.equal("message of "+queue, got, want)
	return d
}

func (s simulated) api(path, want string) {
	s.Helper()
	r := must(s.cluster.HTTPClient().Get("http://guest:guest@" + s.host.HTTP() + "/api/" + path))
	defer r.Body.Close()
	s.equal(path, strings.TrimSpace(string(must(io.ReadAll(r.Body)))), want)
}

func number(name string, n int64) wire.Field { return wire.Field{Name: name, Value: wire.Int64(n)} }

func numberMap(name string, n int64) wire10.Value {
	b, start := wire10.Begin(nil)
	return wire10.Encoded(wire10.EndMap(wire10.AppendLong(wire10.AppendSymbol(b, name), n), start))
}

var singleActive = wire.Field{Name: "x-single-active-consumer", Value: wire.Bool(true)}

// The queues are led by one node, and their clients use another.
func TestRabbitMQ43(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, as43)
		leader, s := simulatedAt(t, c, c.Nodes[0]), simulatedAt(t, c, c.Nodes[1])
		for _, run := range []func(leader, s simulated){countsApart, strictPriorities, cancellingTimeout, releasingTimeout, activeFlows, lostConsumers} {
			run(leader, s)
		}
	})
}

func countsApart(leader, s simulated) {
	leader.declare("dead", "classic")
	leader.declare("counted", "quorum", append(deadLettersTo("dead"), number("x-delivery-limit", 1))...)
	s.put("counted", 4, 0)
	s.ok(s.get("counted", "4 - -").Nack(false, true))
	s.ok(s.get("counted", "4 1 -").Nack(false, true))
	s.ok(s.get("counted", "4 2 -").Reject(true))
	s.ok(s.get("counted", "4 3 1").Reject(true))
	s.ok(s.get("dead", "4 4 2").Reject(true))
	s.get("counted", "0 - -")
	s.holds("dead", 1, 0)
	redrive, err := s.host.Admin().RedriveMessages(s.ctx, &adminv1.RedriveMessagesRequest{Vhost: "/", Name: "dead"})
	for err == nil {
		_, err = redrive.Recv()
	}
	s.get("counted", "4 - -")
}

func strictPriorities(_, s simulated) {
	must(s.ch.QueueDeclare("ranked", true, false, false, false, old.Table{"x-queue-type": "quorum"}))
	s.api("users/guest/queues?columns=name", `[{"name":"ranked"}]`)
	s.put("ranked", 1)
	returned := s.get("ranked", "1 - -")
	s.put("ranked", 3, 0, 5, 31, 200) // this client sends no priority for 0
	s.api("queues/%2F/ranked?columns=messages_by_priority", `{"messages_by_priority":{"3":1,"31":2,"4":1,"5":1}}`)
	s.ok(returned.Nack(false, true))
	for _, want := range []string{"1 1 -", "31 - -", "200 - -", "5 - -", "0 - -", "3 - -"} {
		s.get("ranked", want)
	}
}

func cancellingTimeout(leader, s simulated) {
	for kind, want := range map[string]string{"classic": "", "quorum": "0 1 -"} {
		leader.declare(kind, kind, number("x-delivery-limit", 0))
		s.put(kind, 0)
		slow := s.channel()
		cancels := slow.NotifyCancel(make(chan string, 1))
		d := <-must(slow.Consume(kind, "", false, false, false, false, old.Table{"x-consumer-timeout": 500}))
		time.Sleep(time.Second)
		s.equal("cancelled", len(cancels) == 1, kind == "quorum")
		s.get(kind, want)
		s.ok(d.Ack(false))
		s.ok(slow.Qos(1, 0, false))
	}
}

func releasingTimeout(leader, s simulated) {
	a := from(leader.declare("released", "quorum", number("x-delivery-limit", 0)))
	a.Properties = numberMap("rabbitmq:consumer-timeout", 500)
	c := s.link(a)
	s.put("released", 0)
	must(c.Await(wire10.CodeTransfer))
	d := must(c.Outcome())
	s.equal("released", d.State.Code == wire10.CodeReleased && d.First == 0 && !d.Receiver, true)
	time.Sleep(2 * time.Second)
	s.holds("released", 1, 0)
	c.Settle(0, 0, d.State)
	must(c.Await(wire10.CodeTransfer))
}

func activeFlows(leader, s simulated) {
	a := from(leader.declare("single", "quorum", singleActive))
	told := func(c *test10.Client, want bool) *test10.Client {
		var f wire10.Flow
		s.ok(f.Decode(must(c.Await(wire10.CodeFlow)).Fields))
		v := f.Properties.Lookup("rabbitmq:active")
		s.equal("rabbitmq:active", []any{v.Kind(), v.Bool()}, []any{wire10.Bool, want})
		return c
	}
	hasty := a
	hasty.Properties = numberMap("rabbitmq:consumer-timeout", 500)
	told(leader.link(hasty), true)
	second := told(s.link(a), false)
	s.put("single", 0)
	told(second, true)
}

func lostConsumers(leader, s simulated) {
	patience := number("x-consumer-disconnected-timeout", 12_000)
	var others []<-chan old.Delivery
	var held []old.Delivery
	for name, args := range map[string][]wire.Field{"awaits": {patience}, "awaits-single": {patience, singleActive}} {
		leader.declare(name, "quorum", args...)
		s.put(name, 1, 1)
		own := must(s.ch.Consume(name, "", false, false, false, false, nil))
		held = append(held, <-own)
		<-own
		others = append(others, must(leader.ch.Consume(name, "", false, false, false, false, nil)))
	}
	passedOn := func(want int) {
		s.Helper()
		for _, deliveries := range others {
			n := 0
			for more := true; more; {
				select {
				case <-deliveries:
					n++
				case <-time.After(10 * time.Millisecond):
					more = false
				}
			}
			s.equal("deliveries to the other consumer", n, want)
		}
	}
	s.cluster.Isolate(s.host)
	time.Sleep(8 * time.Second)
	s.cluster.Heal()
	time.Sleep(12 * time.Second)
	passedOn(0)
	for _, d := range held {
		s.ok(d.Ack(false))
	}
	time.Sleep(time.Second)
	s.cluster.Isolate(s.host)
	time.Sleep(20 * time.Second)
	passedOn(1)
	s.cluster.Heal()
}

func TestVersionWaitsForTheUpgrade(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, as43, testcluster.UpgradedFrom(t, meta.Release04))
		s := simulatedAt(t, c, c.Nodes[0])
		s.declare("q", "quorum", number("x-delivery-limit", 1))
		s.put("q", 1, 9)
		s.ok(s.get("q", "1 - -").Nack(false, true))
		d := s.get("q", "1 - 1")
		s.ok(s.Broker().Admin().HoldUpgrade(s.ctx, true))
		s.fails(s.channel().ExchangeDeclare("selectors", "x-jms-topic", true, false, false, false, nil), "on hold")
		s.ok(s.host.FinishUpgrade(false))
		s.ok(d.Nack(false, true))
		s.get("q", "1 2 1")
		s.ok(s.ch.ExchangeDeclare("selectors", "x-jms-topic", true, false, false, false, nil))
	})
}

func TestDeliveryTime(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		s, due := simulatedAt(t, c, c.Nodes[0]), time.Now().Add(10*time.Second)
		for _, kind := range []string{"classic", "quorum"} {
			link := s.link(from(s.declare(kind, kind)))
			s.put(kind, 0)
			must(link.Await(wire10.CodeTransfer))
			link.Settle(0, 0, wire10.State{Code: wire10.CodeModified, Failed: kind == "quorum", Annotations: numberMap("x-opt-delivery-time", due.UnixMilli())})
			s.ok(link.Flush())
			time.Sleep(time.Second)
			s.api("queues/%2F/"+kind+"?columns=next_delayed_at", fmt.Sprintf(`{"next_delayed_at":%d}`, due.UnixMilli()))
		}
		s.host.Kill()
		s.ok(s.host.Start())
		s = simulatedAt(t, c, s.host)
		s.get("classic", "")
		s.get("quorum", "")
		time.Sleep(time.Until(due))
		s.get("classic", "0 - -")
		s.get("quorum", "0 - 1")
	})
}
