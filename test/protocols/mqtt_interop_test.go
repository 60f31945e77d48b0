package protocols

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestPropertiesAcrossProtocols(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, func(c *config.Config) { c.STOMP.Listen = []string{"127.0.0.1:0"} })
	s.bind("text", "ask.*")
	s.bind("old", "ask.*")
	s.bind("new", "ask.*")
	c, m := s.dial("").subscribe(2, "reply/+"), withNumber(message("ask/1", "?", 2), mq.MessageExpiry, 1000)
	m.Properties = m.Properties.AddData(mq.ContentType, []byte("text/plain")).AddData(mq.CorrelationData, []byte("7")).
		AddData(mq.ResponseTopic, []byte("reply/a b")).Add(mq.Property{ID: mq.UserProperty, Name: []byte("k"), Data: []byte("v")})
	c.publish(m)
	reply := func(qos uint8) (list []string) {
		for p := range c.expect("reply/a b", "!", qos).Properties.All {
			list = append(list, fmt.Sprintf("%02x:%s=%s", p.ID, p.Name, p.Data))
		}
		return list
	}

	conn := must(amqp.Dial("amqp://" + s.Addrs()[0]))
	defer conn.Close()
	ch := must(conn.Channel())
	d, _, err := ch.Get("old", true)
	s.ok(err)
	s.equal("in 0-9-1", []any{d.RoutingKey, d.DeliveryMode, d.ContentType, d.CorrelationId, d.Expiration, d.Headers},
		"[ask.1 2 text/plain 7 1000000 map[k:v x-reply-to-topic:reply.a b]]")
	s.ok(ch.Publish("amq.topic", "reply.a b", false, false, amqp.Publishing{Body: []byte("!"), DeliveryMode: 2, CorrelationId: "7", Expiration: "900000",
		Headers: amqp.Table{"n": 1.5, "t": amqp.Table{}, "x-reply-to-topic": "ask.2"}}))
	s.equal("from 0-9-1", reply(1), "[02:= 26:n=1.5 09:=7 08:=ask/2]")

	stomp := must(net.Dial("tcp", s.ProtocolAddrs("stomp", false)[0]))
	defer stomp.Close()
	s.ok(stomp.SetDeadline(time.Now().Add(testwait.Patience)))
	must(stomp.Write([]byte("CONNECT\nlogin:guest\npasscode:guest\n\n\x00SUBSCRIBE\nid:1\ndestination:/amq/queue/text\n\n\x00" +
		"SEND\ndestination:/topic/reply.a b\ncorrelation-id:7\nk:v\n\n!\x00")))
	frames := must(bufio.NewReader(stomp).ReadString('?'))
	for _, line := range []string{"destination:/topic/ask.1", "content-type:text/plain", "correlation-id:7", "k:v", "x-reply-to-topic:reply.a b"} {
		s.equal(line+" in "+frames, strings.Contains(frames, "\n"+line+"\n"), true)
	}
	s.equal("from STOMP", reply(0), "[26:k=v 09:=7]")

	conn10 := must(amqp10.Dial(t.Context(), "amqp://guest:guest@"+s.Addrs()[0], nil))
	defer conn10.Close()
	session := must(conn10.NewSession(t.Context(), nil))
	got := must(must(session.NewReceiver(t.Context(), "/queues/new", nil)).Receive(t.Context(), nil))
	s.equal("in 1.0", []any{got.Header.Durable, got.Header.TTL, *got.Properties.ContentType, got.Properties.CorrelationID, got.ApplicationProperties},
		"[true 16m40s text/plain [55] map[k:v]]")
	s.ok(must(session.NewSender(t.Context(), *got.Properties.ReplyTo, nil)).Send(t.Context(), &amqp10.Message{Value: "!", ApplicationProperties: map[string]any{"b": true},
		Properties: &amqp10.MessageProperties{CorrelationID: []byte("7"), ReplyTo: got.Properties.ReplyTo}}, nil))
	s.equal("from 1.0", reply(0), "[01:= 26:b=true 09:=7 08:=reply/a b]")
}
