package protocols

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/Azure/go-amqp"
	old "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// bare has encodings that no conversion would choose: a message-id, a property and a body that are
// wider than they need be, and a footer.
const bare = "\x00\x53\x73\xd0\x00\x00\x00\x0d\x00\x00\x00\x01\x80\x00\x00\x00\x00\x00\x00\x00\x07" +
	"\x00\x53\x74\xc1\x0a\x02\xa1\x01k\xb3\x00\x00\x00\x01v" + "\x00\x53\x75\xb0\x00\x00\x00\x04body" + footer

const footer = "\x00\x53\x78\xc1\x01\x00"

// TestMatrix has four protocols write to a stream, directly and by way of dead letters, and those
// that can read a stream read all of it after a restart.
func TestMatrix(t *testing.T) {
	t.Parallel()
	s := startAMQP10(t, func(c *config.Config) {
		c.Stream.Listen, c.MQTT.Listen = []string{"127.0.0.1:0"}, []string{"127.0.0.1:0"}
	})
	s.declare("log", "stream")
	streams := func(o client.Options) *client.Conn {
		return must(client.Dial(s.ctx, s.ProtocolAddrs("stream", false)[0], o))
	}
	var verbatim []bool // for each message, whether it was sent as bare
	written := func(asBare bool) {
		verbatim = append(verbatim, asBare)
		s.holds("log", len(verbatim), 0)
	}
	c, ch, sc := s.raw(), s.channel(), streams(client.Options{})
	s.ok(errors.Join(sc.DeclarePublisher(0, "", "log"), sc.Publish(0, 1, []byte(bare))))
	written(true)
	device := must(testmqtt.Dial(s.ProtocolAddrs("mqtt", false)[0], mq.Connect{Version: mq.V5, User: []byte("guest"), Password: []byte("guest")}))
	for _, name := range []string{"log", "classic", "quorum"} {
		if name != "log" {
			s.declare(name, name, append(deadLettersTo("log"), wire.Field{Name: "x-message-ttl", Value: wire.Int64(0)})...)
		}
		c.Send(wire10.Transfer{Handle: must(c.Attach(to(name)))}, []byte(bare))
		s.ok(c.Flush())
		written(true)
		s.ok(ch.Publish("", name, false, false, old.Publishing{MessageId: "7", Headers: old.Table{"k": "v"}, Body: []byte("body")}))
		written(false)
		s.ok(s.admin().BindQueue(cluster.BindingSpec{Source: "amq.topic", Destination: name, RoutingKey: name}))
		s.ok(device.Send((&mq.Publish{Message: mq.Message{Topic: []byte(name), Payload: []byte("body"), Properties: mq.Properties(nil).
			AddData(mq.CorrelationData, []byte("7")).Add(mq.Property{ID: mq.UserProperty, Name: []byte("k"), Data: []byte("v")})}}).Append(nil, mq.V5)))
		written(false)
	}
	s.ok(errors.Join(c.Close(), device.Close()))
	sc.Close()
	s.stop()

	s = s.restarted()
	entries := make(chan []byte, 100)
	c, ch, sc = s.raw(), s.channel(), streams(client.Options{Delivered: func(_ uint8, _ ws.Chunk, b []byte) {
		for r := (ws.Reader{Rest: b}); len(r.Rest) > 0; {
			entries <- bytes.Clone(r.Entry().Message())
		}
	}})
	defer sc.Close()
	s.ok(errors.Join(sc.Subscribe(0, "log", ws.Start{Kind: ws.FromFirst}, 100, nil), ch.Qos(100, 0, false)))
	deliveries := must(ch.Consume("log", "", false, false, false, false, old.Table{"x-stream-offset": "first"}))
	c.Flow(must(c.Attach(from("log", offsetSpec, "first"))), 0, 100, false)
	for i, asBare := range verbatim {
		var d old.Delivery
		var entry []byte
		testwait.Returned(t, "a message", func() { d, entry = <-deliveries, <-entries })
		s.equal("over 0-9-1", []any{d.MessageId + d.CorrelationId, d.Headers["k"], string(d.Body), d.Headers["x-death"] != nil}, []any{"7", "v", "body", i > 3})
		_, transfer, err := c.Receive()
		s.ok(err)
		for _, b := range [][]byte{entry, transfer} {
			var m amqp.Message
			s.ok(m.UnmarshalBinary(b))
			correlation, _ := m.Properties.CorrelationID.([]byte) // from MQTT
			s.equal(fmt.Sprint("message ", i), fmt.Sprintln(cmp.Or[any](m.Properties.MessageID, string(correlation)), m.ApplicationProperties, string(m.GetData()),
				m.Annotations["x-first-death-reason"] == "expired", bytes.HasSuffix(b, []byte(bare))), fmt.Sprintln("7 map[k:v] body", i > 3, asBare))
		}
	}
}

// roundTrip returns a function that takes 1,000 messages through a queue. With distinct, no two
// neighbours have the same properties.
func roundTrip(tb testing.TB, distinct bool) func() {
	n := testnode.Run(tb, node.Start, testnode.Config(tb.TempDir()))
	c := must(test10.Dial(n.Addrs()[0], "guest"))
	tb.Cleanup(func() { _ = c.Close() })
	out, message := must(c.Attach(to("q"))), []byte(strings.TrimSuffix(bare, footer))
	c.Flow(must(c.Attach(from("q"))), 0, math.MaxUint32, false)
	return func() {
		for range 1000 {
			if c.Send(wire10.Transfer{Handle: out}, message); distinct {
				message[20]++
			}
		}
		for range 1000 {
			id, _, err := c.Receive()
			if c.Settle(id, id, wire10.State{Code: wire10.CodeAccepted}); err != nil {
				tb.Fatal(err)
			}
		}
	}
}

func TestNoAllocationForAMessage(t *testing.T) {
	if n := testing.AllocsPerRun(20, roundTrip(t, true)); n > 250 {
		t.Errorf("%.0f allocations for 1,000 messages, want only those of their batches", n)
	}
}

func BenchmarkRoundTrip(b *testing.B) {
	for _, distinct := range []bool{false, true} {
		b.Run(fmt.Sprint("distinct=", distinct), func(b *testing.B) {
			b.ReportAllocs()
			for thousand := roundTrip(b, distinct); b.Loop(); {
				thousand()
			}
		})
	}
}
