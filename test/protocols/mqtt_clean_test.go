package protocols

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestCleanSessionsAcrossNodes(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for _, step := range []struct {
		name string
		run  func(a, b, c mqttSite)
	}{{"no Raft entry", cleanWritesNothing}, {"no subscriber", cleanAnswersTruly}, {"from AMQP", cleanHearsAMQP}} {
		t.Run(step.name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				nodes := startMQTTCluster(t)
				time.Sleep(5 * time.Second) // for the entries that the start causes
				step.run(nodes[0], nodes[1], nodes[2])
			})
		})
	}
}

// cleanWritesNothing moves a client id from node to node, and publishes right after each SUBACK.
func cleanWritesNothing(a, b, c mqttSite) {
	publisher, former := a.dial("publisher"), c.dial("device")
	before := a.Broker().Meta().State().Index()
	for i := range 30 {
		topic, qos := "moving/v1."+strconv.Itoa(i), uint8(i/3%3)
		device := []mqttSite{a, b, c}[i%3].dial("device").subscribe(2, topic, topic+"/#")
		publisher.publish(message(topic, "m", qos))
		device.expect(topic, "m", qos)
		a.fails(former.end(), mq.SessionTakenOver, "taken over")
		former = device
	}
	a.equal("index of the metadata", a.Broker().Meta().State().Index(), before)
}

func cleanAnswersTruly(a, b, _ mqttSite) {
	long := strings.Repeat("x", 300)
	publisher, device := a.dial("p"), b.dial("d").subscribe(1, "fw/+", long+"/a")
	for _, same := range [][2]string{{"fw/v1.2", "fw/v1/2"}, {long + "/a", long + "/b"}} { // routing key
		a.equal(same[0], publisher.publish(message(same[0], "m", 1)), mq.Success)
		a.equal(same[1], publisher.publish(message(same[1], "m", 1)), mq.NoMatchingSubscribers)
		device.expect(same[0], "m", 1)
	}
	b.fails(device.Subscribe(0, strings.Repeat("/", 200)), mq.FilterInvalid, "200 levels")
	device.disconnect()
	testwait.Until(a, "without subscribers", func() bool { return publisher.publish(message("fw/1", "m", 1)) == mq.NoMatchingSubscribers })
}

func dialForClean(s mqttSite) *amqp.Channel {
	conn := must(memnet.DialAMQP("amqp://guest:guest@"+s.ProtocolAddrs("amqp", false)[0], amqp.Config{}))
	s.Cleanup(func() { _ = conn.Close() })
	return must(conn.Channel())
}

func cleanHearsAMQP(a, b, _ mqttSite) {
	devices := []mqttClient{a.dial("near").subscribe(1, "news/#"), b.dial("far").subscribe(1, "news/#")}
	ch := dialForClean(a)
	returns := ch.NotifyReturn(make(chan amqp.Return, 8))
	a.ok(ch.ExchangeBind("amq.topic", "", "amq.fanout", false, nil))
	a.ok(ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	a.ok(ch.ExchangeBind("amq.topic", "", "later", false, nil))
	for _, kind := range []string{"classic", "quorum"} {
		must(ch.QueueDeclare("news."+kind, true, false, false, false,
			amqp.Table{"x-queue-type": kind, "x-message-ttl": 1, "x-dead-letter-exchange": "amq.topic"}))
	}
	a.ok(ch.Tx())
	send := func(exchange, key string) {
		m := amqp.Publishing{DeliveryMode: 2, Headers: amqp.Table{"x-delay": 1}, Body: []byte("m")}
		a.ok(ch.PublishWithContext(context.Background(), exchange, key, true, false, m))
		a.ok(ch.TxCommit())
	}
	for way, exchange := range map[string]string{"direct": "amq.topic", "bound": "amq.fanout", "delayed": "later", "classic": "", "quorum": ""} {
		send(exchange, "news."+way)
		for _, d := range devices {
			d.expect("news/"+way, "m", 1)
		}
	}
	send("amq.topic", "unheard")
	a.equal("returned messages", len(returns), 1)
	a.equal("returned", (<-returns).RoutingKey, "unheard")
}

func TestCleanSessionAndAlternateExchange(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, func(c *config.Config) { c.MQTT.Exchange = "devices" })
	ch := dialForClean(s)
	declare := func(args amqp.Table) { s.ok(ch.ExchangeDeclare("devices", "topic", true, false, false, false, args)) }
	declare(nil)
	device, publisher := s.dial("d").subscribe(0, "heard"), s.dial("p")
	s.ok(ch.ExchangeDelete("devices", false, false)) // the subscription outlasts it
	declare(amqp.Table{"alternate-exchange": "amq.fanout"})
	must(ch.QueueDeclare("rest", true, false, false, false, nil))
	s.ok(ch.QueueBind("rest", "", "amq.fanout", false, nil))
	publisher.publish(message("heard", "m", 1))
	publisher.publish(message("unheard", "m", 1))
	device.expect("heard", "m", 0)
	m, _, err := ch.Get("rest", true)
	s.ok(err)
	s.equal("first at the alternate exchange", m.RoutingKey, "unheard")
}

func TestCleanSessionThatFallsBehind(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	s := startMQTT(t)
	reliable, publisher := s.dial("reliable", property(mq.ReceiveMaximum, 1)).subscribe(1, "t"), s.dial("p")
	s.dial("deaf").subscribe(0, "t")
	m := message("t", strings.Repeat("x", 1<<20), 1)
	publisher.publish(m)
	reliable.expect("t", string(m.Payload), 1)
	for range 40 {
		s.equal("answer", publisher.publish(m), mq.Success)
	}
	s.fails(reliable.end(), mq.QuotaExceeded, "too slowly")
	if stats := s.Broker().MQTT().Hub().Stats(); stats.Dropped == 0 || stats.Ended != 1 || stats.Bytes > 18<<20 {
		t.Errorf("got %+v, want dropped messages, one ended subscriber and one full backlog", stats)
	}
}
