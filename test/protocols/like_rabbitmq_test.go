package protocols

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func likeRabbitMQ(c *config.Config) { c.AMQP.LikeRabbitMQ = true }

// upgradedSite is a node with amqp.like_rabbitmq that release 0.5.0 has made, on fake time.
type upgradedSite struct {
	amqp10Site
	cluster  *testcluster.Cluster
	finished bool
}

// aroundFinish runs a test before the upgrade is finished, and after.
func aroundFinish(t *testing.T, test func(upgradedSite)) {
	t.Parallel()
	for _, finished := range []bool{false, true} {
		t.Run(fmt.Sprint("finished=", finished), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 1, testcluster.UpgradedFrom(t, meta.Release05), likeRabbitMQ)
				s := upgradedSite{amqp10Site{t, c.Nodes[0].Node(), t.Context(), c.Nodes[0]}, c, finished}
				if finished {
					s.ok(s.host.FinishUpgrade(false))
				}
				test(s)
			})
		})
	}
}

func (s upgradedSite) changes(what string, got, before, after any) {
	s.Helper()
	if !s.finished {
		after = before
	}
	s.equal(what, got, after)
}

// socket returns a client of AMQP 1.0 without heartbeats that has sent nothing.
func (s upgradedSite) socket() *test10.Client {
	nc := must(s.cluster.Dial(s.ctx, s.host.AMQP()))
	s.Cleanup(func() { nc.Close() })
	return &test10.Client{Conn: nc}
}

func (s upgradedSite) raw() *test10.Client {
	return must(test10.Login(s.socket().Conn, "PLAIN", []byte("\x00guest\x00guest")))
}

func (s upgradedSite) channel() *amqp.Channel {
	c := must(s.cluster.DialAMQP(s.host.URL()))
	s.Cleanup(func() { c.Close() })
	return must(c.Channel())
}

func (s upgradedSite) publish(address string, message []byte) {
	c := s.raw()
	c.Send(wire10.Transfer{Handle: must(c.Attach(to(address)))}, message)
	_, err := c.Outcome()
	s.ok(err)
}

// ends checks how the next message of a source ends.
func (s upgradedSite) ends(source wire10.Attach, want []byte) {
	s.Helper()
	c := s.raw()
	c.Flow(must(c.Attach(source)), 0, 1, false)
	if _, got, err := c.Receive(); !bytes.HasSuffix(got, want) {
		s.Errorf("got %x, %v, want it to end in %x", got, err, want)
	}
}

func TestStreamedBodyIsJoined(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		sent := slices.Concat(data("one "), data("two "), data("three"))
		for _, kind := range []string{"classic", "quorum"} {
			address := s.declare(kind, kind)
			s.publish(address, sent)
			s.publish(address, sent)
			d, _, err := s.channel().Get(kind, true)
			s.ok(err)
			s.changes("type and body", d.Type+string(d.Body), "amqp-1.0"+string(sent), "one two three")
			s.ends(from(address), sent)
		}
	})
}

func TestSectionsInAnyOrder(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		body := wire10.AppendNull(wire10.AppendDescriptor(nil, wire10.SectionValue))
		address := s.declare("q", "classic")
		b, start := wire10.Begin(wire10.AppendDescriptor(nil, wire10.SectionProperties))
		b = wire10.AppendString(wire10.AppendNull(wire10.AppendNull(b)), address)
		properties := wire10.EndList(wire10.AppendString(b, "DELETE"), start)
		s.publish(address, slices.Concat(body, properties))
		s.ends(from(address), slices.Concat(properties, body))

		c, requests, responses := s.raw(), to("/management"), from("/management")
		requests.Name, responses.Name = "pair", "pair"
		must(c.Attach(responses))
		c.Send(wire10.Transfer{Handle: must(c.Attach(requests))}, slices.Concat(body, properties))
		must(c.Outcome())
		s.equal("deleted", s.Broker().State().Queue("/", "q") == nil, true)
	})
}

func TestRefusedClientWithoutPropertiesGetsNoOpen(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		opened := func(properties wire10.Value) bool {
			c := s.socket()
			c.Out = (&wire10.SASLInit{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")}).Append([]byte(wire10.HeaderSASL), 0)
			open := wire10.Open{ContainerID: "c", Hostname: "vhost:missing", FrameMax: 4096, Properties: properties}
			c.Out = open.Append(append(c.Out, wire10.HeaderAMQP...), 0)
			_, err := c.Await(wire10.CodeOpen)
			return err == nil
		}
		s.changes("opened", opened(wire10.Value{}), true, false)
		s.equal("opened with properties", opened(wire10.Encoded([]byte("\xc1\x05\x02\xa3\x01k\x41"))), true)
	})
}

func TestFrozenConsumerWithoutHeartbeats(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		ch := s.channel()
		cases := map[string]struct {
			single, noAck bool
			stays         int
		}{"single": {true, true, 0}, "holding": {false, false, 0}, "harmless": {false, true, 1}}
		for name, c := range cases {
			s.declare(name, "classic", wire.Field{Name: "x-single-active-consumer", Value: wire.Bool(c.single)})
			b := wire.AppendMethod([]byte(wire.ProtocolHeader), 0, wire.PlainLogin("test", name, "guest", "guest"))
			b = wire.AppendMethod(b, 0, &wire.ConnectionTuneOk{ChannelMax: 1, FrameMax: 131072})
			b = wire.AppendMethod(b, 0, &wire.ConnectionOpen{VirtualHost: "/"})
			b = wire.AppendMethod(b, 1, &wire.ChannelOpen{})
			must(s.socket().Write(wire.AppendMethod(b, 1, &wire.BasicConsume{Queue: name, NoAck: c.noAck})))
			s.ok(ch.Publish("", name, false, false, amqp.Publishing{Body: make([]byte, 5<<20)}))
		}
		time.Sleep(95 * time.Second)
		for name, c := range cases {
			s.changes("consumers of "+name, must(ch.QueueDeclarePassive(name, true, false, false, false, nil)).Consumers, 1, c.stays)
		}
	})
}

func TestMistakesThatRabbitMQAccepts(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		for _, key := range []string{"x-consumer-timeout", "x-delivery-limit", "x-queue-master-locator", "x-quorum-target-group-size",
			"x-ack-lease", "x-dispatch", "x-max-delivery-rate", "x-max-length"} {
			_, err := s.channel().QueueDeclare(key, true, false, false, false, amqp.Table{"x-queue-type": "quorum", key: "odd"})
			s.changes(key+" accepted", err == nil, false, key != "x-max-length")
		}
		s.changes("warned", strings.Contains(s.host.Log(), "an invalid queue argument"), false, true)
		s.declare("consumed", "classic")
		for _, key := range []string{"x-consumer-timeout", "x-ack-lease", "x-priority"} {
			_, err := s.channel().Consume("consumed", "", false, false, false, false, amqp.Table{key: "odd"})
			s.changes(key+" of a consumer accepted", err == nil, false, key != "x-priority")
		}
		_, err := s.raw().Attach(from(s.declare("log", "stream"), offsetSpec, "odd"))
		s.fails(err, "x-stream-offset")

		for _, source := range []wire10.Attach{
			from(s.declare("q", "classic"), sqlFilter, "a = 1"),
			from(s.declare("s", "stream"), offsetSpec, "first", "example:unknown", "", sqlFilter, "= ="),
			from(s.declare("t", "stream"), offsetSpec, "first", "rabbitmq:stream-match-unfiltered", "odd"),
		} {
			if !s.finished {
				_, err := s.raw().Attach(source)
				s.fails(err, "filter")
				continue
			}
			s.publish(source.Source.Address, data("m"))
			s.ends(source, data("m"))
		}
		s.changes("warned", strings.Contains(s.host.Log(), "a filter is ignored"), false, true)
	})
}

func TestImportToleratesWhatRabbitMQStores(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "definitions.json")
	testmust.Succeed(t, os.WriteFile(file, []byte(`{"queues": [{"vhost": "/", "name": "q", "arguments": {"x-consumer-timeout": "soon"}}]}`), 0o600))
	s := startAMQP10(t, func(c *config.Config) { c.Definitions.Load = file })
	settings, _ := s.Broker().EffectiveSettings(s.Broker().State().Queue("/", "q"), nil)
	s.equal("shown as ignored", strings.Contains(fmt.Sprint(settings), "has an invalid value"), true)
}

func TestNacksEndInADeadLetterExchange(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		ch := s.channel()
		nacks := func(name string, arguments ...wire.Field) (n int) {
			s.publish(s.declare(name, "quorum", arguments...), data("m"))
			for ; n < 25; n++ {
				d, ok, err := ch.Get(name, false)
				s.ok(err)
				if !ok {
					break
				}
				s.ok(d.Nack(false, true))
				time.Sleep(100 * time.Millisecond)
			}
			return n
		}
		s.declare("letters", "classic")
		s.equal("nacks without an exchange", nacks("plain"), 25)
		s.changes("nacks", nacks("work", deadLettersTo("letters")...), 25, 21)
		s.changes("dead letters", must(ch.QueuePurge("letters", false)), 0, 1)
	})
}

func TestReturnWithoutBCC(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		ch := s.channel()
		returns := ch.NotifyReturn(make(chan amqp.Return, 1))
		s.ok(ch.Publish("", "nowhere", true, false, amqp.Publishing{Headers: amqp.Table{"BCC": []any{"b"}, "k": "v"}}))
		s.changes("headers", fmt.Sprint((<-returns).Headers), "map[BCC:[b] k:v]", "map[k:v]")
	})
}

func TestEventsLikeRabbitMQ(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		ch := s.channel()
		s.declare("events", "classic")
		s.ok(ch.QueueBind("events", "consumer.created", "amq.rabbitmq.event", false, nil))
		s.equal("found by the survey", strings.Contains(fmt.Sprint(s.Broker().SurveyUpgrade().Effects(upgrade.LikeRabbitMQ)), "-> events"), true)
		time.Sleep(time.Second) // the publisher of events sees the binding
		d := <-must(ch.Consume("events", "", true, false, false, false, amqp.Table{"k": "v"}))
		s.changes("arguments", fmt.Sprint(d.Headers["arguments"]), "map[k:v]", `[{<<"k">>,longstr,<<"v">>}]`)
	})
}

func TestShovelAnnotatesLikeRabbitMQ(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		s.publish(s.declare("from", "classic"), data("m"))
		value := fmt.Appendf(nil, `{"src-uri": "amqp://", "src-queue": "from", "dest-protocol": "amqp10", "dest-uri": "amqp://guest:guest@%s",
			"dest-address": %q, "dest-add-forward-headers": true, "dest-add-timestamp-header": true}`, s.host.AMQP(), s.declare("to", "classic"))
		must(s.Broker().Admin().PutParameter(cluster.WithAuthor(s.ctx, meta.Author{Administrator: true}),
			meta.Parameter{VHost: "/", Component: "shovel", Name: "mover", Value: value}))
		select {
		case d := <-must(s.channel().Consume("to", "", true, false, false, false, nil)):
			s.changes("name", fmt.Sprint(d.Headers["x-opt-shovel-name"]), "<nil>", "mover")
			at, _ := d.Headers["x-opt-shovelled-timestamp"].(int64)
			s.changes("has the time", time.Since(time.UnixMilli(at)) < time.Hour, false, true)
		case <-time.After(time.Minute):
			s.Errorf("the shovel has moved nothing")
		}
	})
}

func TestMQTTDeliveriesLikeRabbitMQ(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, likeRabbitMQ, func(c *config.Config) { c.MQTT.MatchKeys = true })
	for filters, want := range map[string]string{"a/#": "a/v1/2", "a/v1/+": "a/v1/2", "a/+": "a/v1.2", "a/# a/v1.2": "a/v1.2"} {
		c := s.dial("").subscribe(0, strings.Fields(filters)...)
		s.dial("").publish(message("a/v1.2", "m", 1))
		c.expect(want, "m", 0)
	}
	c := s.dial("").subscribe(0, "value")
	value := wire10.AppendString(wire10.AppendDescriptor(nil, wire10.SectionValue), "text")
	s.ok(dialForClean(s).Publish("amq.topic", "value", false, false, amqp.Publishing{Type: "amqp-1.0", Body: value}))
	c.expect("value", string(value), 0)

	ch := dialForClean(s)
	must(ch.QueueDeclare("timed", true, false, false, false, nil))
	s.ok(ch.QueueBind("timed", "timed", "amq.topic", false, nil))
	s.dial("").publish(withNumber(message("timed", "m", 1), wiremqtt.MessageExpiry, 100_000))
	d := <-must(ch.Consume("timed", "", true, false, false, false, nil))
	s.equal("has a timestamp", d.Timestamp.Unix() > 0, true)
}

func TestSTOMPLoginWithEscapes(t *testing.T) {
	s := startSTOMP(t, likeRabbitMQ)
	must(s.Broker().Admin().PutUser(t.Context(), "guest", cluster.Secret{Password: `a:\n`}, nil))
	for _, password := range []string{`a:\n`, `a\c\\n`} {
		s.dial().send("CONNECT|accept-version:1.2|login:guest|passcode:" + password).expect("CONNECTED")
	}
	s.dial().send(`CONNECT|accept-version:1.2|login:guest|passcode:a\c`).expect("ERROR")
}
