package protocols

import (
	"bytes"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/msgstat"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/mqtt"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestLevelsCountAgainstTheFilterLimit(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, func(c *config.Config) { c.MQTT.MaxSubscriptions = 100 })
	var filters []string
	for i := range 100 {
		filters = append(filters, strconv.Itoa(i)+strings.Repeat("/", 199))
	}
	c := s.dial("")
	s.fails(c.Subscribe(0, filters...), mq.QuotaExceeded, "level")
	must(c.Request(mq.Subscribe{Type: mq.TypeUnsubscribe}, 0, filters...))
	c.subscribe(0, filters[80:]...)
}

// Subscription identifiers make each packet 40 KB, and one block of messages 24 MB.
func TestOutboxTakesPartOfABlock(t *testing.T) {
	t.Parallel()
	const levels, count = 13, 600
	s := startMQTT(t)
	var filters []string
	for i, level := 0, strings.NewReplacer("0", "+/", "1", "/"); i < 1<<levels; i++ {
		filters = append(filters, level.Replace(fmt.Sprintf("%0*b", levels, i)))
	}
	c, watcher := s.dial(""), s.dial("").subscribe(0, "left")
	must(c.Request(mq.Subscribe{Type: mq.TypeSubscribe, Properties: mq.Properties{}.AddNumber(mq.SubscriptionID, 1<<27)}, mq.RetainedNever, filters...))
	topic := strings.Repeat("/", levels)
	s.ok(watcher.Send(bytes.Repeat((&mq.Publish{Message: message(topic, "", 0)}).Append(nil, mq.V5), count)))
	c.expect(topic, "", 0)

	// What has not reached the outbox by the UNSUBSCRIBE is never sent.
	leave := mq.Subscribe{Type: mq.TypeUnsubscribe, ID: 1}
	for _, f := range filters {
		leave.Add(f, 0)
	}
	s.ok(c.Send(leave.Append(nil, mq.V5)))
	c.send(0, message("left", "", 0))
	watcher.expect("left", "", 0)
	got := 1
	for must(c.Next()).Type == mq.TypePublish {
		got++
	}
	if got == count {
		t.Error("all messages were encoded for a client that did not read")
	}
}

func TestAlarmLeavesALargePacketInItsSocket(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	server := must(frontend.New(frontend.Options{}, s.Broker(), slog.New(slog.DiscardHandler)))
	s.ok(server.Listen(t.Context(), mqtt.New(mqtt.Options{}), nil, "127.0.0.1:0"))
	defer func() { s.ok(server.Shutdown(t.Context(), "done")) }()
	login := mq.Connect{Version: mq.V5, CleanStart: true, User: []byte("guest"), Password: []byte("guest")}
	c := mqttClient{must(testmqtt.Dial(server.Addrs(mqtt.Service, false)[0].String(), login)), s}
	defer c.Close()
	c.ping()
	server.Blocked("low on memory")
	packet, sent := (&mq.Publish{ID: 1, Message: message("t", strings.Repeat("x", 4<<20), 1)}).Append(nil, mq.V5), make(chan error, 1)
	go func() { sent <- c.Send(packet) }()
	testwait.Until(t, "a blocked connection", func() bool { return server.Connections()[0].BlockedByNode })
	s.equal("messages read during the alarm", server.Stats().Messages[msgstat.Published], 0)
	server.Unblocked()
	s.ok(<-sent)
	c.await(mq.TypePuback, 1)
}
