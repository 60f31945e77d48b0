package amqp091

import (
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

const noMissing = "NOT_FOUND - no queue 'missing' in vhost '/'"

// failChannel makes the server close channel 1.
func failChannel(c *testfront.Client) {
	c.T.Helper()
	c.Send(1, &wire.QueueDeclare{Queue: "missing", Passive: true})
	c.ExpectClose(1, noMissing, wire.KeyQueueDeclare)
}

func TestChannelStates(t *testing.T) {
	s := startServer(t, frontend.Options{})
	const second = "CHANNEL_ERROR - second 'channel.open' seen"
	for name, run := range map[string]func(c *testfront.Client){
		"closed by the client, opened again": func(c *testfront.Client) {
			c.Send(1, &wire.ChannelClose{ReplyCode: 200})
			testfront.Expect[*wire.ChannelCloseOk](c, 1)
			c.Channel(1)
			c.Sync(1)
		},
		"closed and opened in one go": func(c *testfront.Client) {
			b := wire.AppendMethod(nil, 1, &wire.ChannelClose{ReplyCode: 200})
			b = wire.AppendMethod(b, 1, &wire.ChannelOpen{})
			c.Raw(wire.AppendMethod(b, 1, &wire.BasicQos{}))
			testfront.Expect[*wire.ChannelCloseOk](c, 1)
			testfront.Expect[*wire.ChannelOpenOk](c, 1)
			testfront.Expect[*wire.BasicQosOk](c, 1)
		},
		"closed by the server, opened after close-ok": func(c *testfront.Client) {
			failChannel(c)
			c.Send(1, &wire.QueueDeclare{Exclusive: true})
			c.Raw(testfront.Publish(1, "", "q", "body"))
			c.Send(1, &wire.ChannelCloseOk{})
			c.Channel(1)
			c.Sync(1)
		},
		"closed by the server, opened without close-ok": func(c *testfront.Client) {
			failChannel(c)
			c.Send(1, &wire.ChannelOpen{})
			c.ExpectClose(0, second, wire.KeyChannelOpen)
		},
		"closed by both": func(c *testfront.Client) {
			failChannel(c)
			c.Send(1, &wire.ChannelClose{ReplyCode: 200})
			testfront.Expect[*wire.ChannelCloseOk](c, 1)
			c.Send(1, &wire.ChannelOpen{})
			c.ExpectClose(0, second, wire.KeyChannelOpen)
		},
		"closed by the client behind a mistake": func(c *testfront.Client) {
			b := wire.AppendMethod(nil, 1, &wire.BasicAck{DeliveryTag: 7})
			c.Raw(wire.AppendMethod(b, 1, &wire.ChannelClose{ReplyCode: 200}))
			c.ExpectClose(1, "PRECONDITION_FAILED - unknown delivery tag 7", wire.KeyBasicAck)
			testfront.Expect[*wire.ChannelCloseOk](c, 1)
			c.Send(1, &wire.ChannelCloseOk{})
			c.Channel(1)
			c.Sync(1)
		},
		"closed by the client behind two mistakes": func(c *testfront.Client) {
			b := wire.AppendMethod(nil, 1, &wire.QueueDeclare{Queue: "missing", Passive: true})
			b = wire.AppendMethod(b, 1, &wire.BasicAck{DeliveryTag: 7})
			c.Raw(wire.AppendMethod(b, 1, &wire.ChannelClose{ReplyCode: 200}))
			c.ExpectClose(1, noMissing, wire.KeyQueueDeclare)
			testfront.Expect[*wire.ChannelCloseOk](c, 1)
		},
		"opened twice": func(c *testfront.Client) {
			c.Send(1, &wire.ChannelOpen{})
			c.ExpectClose(0, second, wire.KeyChannelOpen)
		},
		"used after close": func(c *testfront.Client) {
			c.Send(1, &wire.ChannelClose{ReplyCode: 200})
			testfront.Expect[*wire.ChannelCloseOk](c, 1)
			c.Send(1, &wire.BasicQos{})
			c.ExpectClose(0, "CHANNEL_ERROR - expected 'channel.open'", wire.KeyBasicQos)
		},
		"other channels go on": func(c *testfront.Client) {
			c.Channel(2)
			failChannel(c)
			c.Sync(2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := s.OpenChannel()
			c.T = t
			run(c)
		})
	}
}

func TestChannelMax(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.OpenWith(wire.ConnectionTuneOk{ChannelMax: 2, FrameMax: 131072}, nil)
	c.Channel(65535) // the number does not matter, the count does
	c.Channel(2)
	c.Send(2, &wire.ChannelClose{ReplyCode: 200})
	testfront.Expect[*wire.ChannelCloseOk](c, 2)
	c.Channel(3)
	c.Send(4, &wire.ChannelOpen{})
	c.ExpectClose(0, "NOT_ALLOWED - number of channels opened (2) has reached the negotiated channel_max (2)", 0)
}

// TestConnectionErrors sends something on a connection with channel 1 and expects connection.close.
func TestConnectionErrors(t *testing.T) {
	s := startServer(t, frontend.Options{})
	const unexpectedMethod = "CHANNEL_ERROR - unexpected method in connection state running"
	const unimplemented = "COMMAND_INVALID - unimplemented method"
	for _, tc := range []struct {
		channel uint16
		m       wire.Method
		text    string
	}{
		{0, &wire.ConnectionOpen{VirtualHost: "/"}, unexpectedMethod},
		{0, &wire.ConnectionBlocked{Reason: "x"}, unexpectedMethod},
		{0, &wire.ChannelOpen{}, unexpectedMethod},
		{0, &wire.BasicPublish{}, unexpectedMethod},
		{2, &wire.QueueDeclare{Queue: "q"}, "CHANNEL_ERROR - expected 'channel.open'"},
		{1, &wire.ConnectionClose{ReplyCode: 200}, unimplemented},
		{1, &wire.ChannelCloseOk{}, unimplemented},
		{1, &wire.QueueDeclareOk{Queue: "q"}, unimplemented},
		{1, &wire.ChannelFlow{}, "NOT_IMPLEMENTED - active=false"},
		{1, &wire.BasicQos{PrefetchSize: 10}, "NOT_IMPLEMENTED - prefetch_size!=0 (10)"},
		{1, &wire.BasicRecover{}, "NOT_IMPLEMENTED - requeue=false"},
		{1, &wire.BasicRecoverAsync{}, "NOT_IMPLEMENTED - requeue=false"},
		{1, &wire.BasicPublish{Immediate: true}, "NOT_IMPLEMENTED - immediate=true"},
	} {
		t.Run(strings.ReplaceAll(tc.m.Key().String(), ".", " "), func(t *testing.T) {
			c := s.OpenChannel()
			c.T = t
			c.Send(tc.channel, tc.m)
			c.ExpectClose(0, tc.text, tc.m.Key())
			c.Send(0, &wire.ConnectionCloseOk{})
			c.ExpectEnd()
		})
	}
}

// TestChannelErrors sends a method on channel 1 and expects channel.close.
func TestChannelErrors(t *testing.T) {
	s := startServer(t, frontend.Options{})
	const noneDeclared = "NOT_FOUND - no previously declared queue"
	for _, tc := range []struct {
		m    wire.Method
		text string
	}{
		{&wire.QueueDeclare{Queue: "missing", Passive: true, NoWait: true}, noMissing},
		{&wire.QueueDeclare{Passive: true}, "NOT_FOUND - no queue '' in vhost '/'"},
		{&wire.QueuePurge{Queue: "missing"}, noMissing},
		{&wire.QueueBind{Queue: "missing", Exchange: "amq.direct"}, noMissing},
		{&wire.BasicGet{Queue: "missing"}, noMissing},
		{&wire.BasicConsume{Queue: "missing"}, noMissing},
		{&wire.BasicGet{}, noneDeclared},
		{&wire.BasicConsume{}, noneDeclared},
		{&wire.QueueBind{Exchange: "amq.direct", RoutingKey: "k"}, noneDeclared},
		{&wire.QueueUnbind{Exchange: "amq.direct", RoutingKey: "k"}, noneDeclared},
		{&wire.QueuePurge{}, noneDeclared},
		{&wire.QueueDelete{}, noneDeclared},
		{&wire.ExchangeDelete{Exchange: "amq.direct"}, "ACCESS_REFUSED - deletion of system exchange 'amq.direct' in vhost '/' not allowed"},
		{&wire.ExchangeBind{Destination: "amq.direct", Source: "missing"}, "NOT_FOUND - no exchange 'missing' in vhost '/'"},
		{&wire.BasicAck{DeliveryTag: 5}, "PRECONDITION_FAILED - unknown delivery tag 5"},
		{&wire.BasicNack{DeliveryTag: 5, Multiple: true}, "PRECONDITION_FAILED - unknown delivery tag 5"},
		{&wire.BasicReject{DeliveryTag: 5}, "PRECONDITION_FAILED - unknown delivery tag 5"},
		{&wire.TxCommit{}, "PRECONDITION_FAILED - channel is not transactional"},
		{&wire.TxRollback{}, "PRECONDITION_FAILED - channel is not transactional"},
	} {
		t.Run(strings.ReplaceAll(tc.m.Key().String(), ".", " "), func(t *testing.T) {
			c := s.OpenChannel()
			c.T = t
			c.Send(1, tc.m)
			c.ExpectClose(1, tc.text, tc.m.Key())
			c.Send(1, &wire.ChannelCloseOk{})
			c.Channel(1)
		})
	}
}

func TestModes(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.OpenChannel()
	c.Send(1, &wire.ConfirmSelect{})
	testfront.Expect[*wire.ConfirmSelectOk](c, 1)
	c.Send(1, &wire.ConfirmSelect{NoWait: true})
	c.Send(1, &wire.TxSelect{})
	c.ExpectClose(1, "PRECONDITION_FAILED - cannot switch from confirm to tx mode", wire.KeyTxSelect)

	c = s.OpenChannel()
	c.Send(1, &wire.TxSelect{})
	testfront.Expect[*wire.TxSelectOk](c, 1)
	c.Send(1, &wire.TxRollback{})
	testfront.Expect[*wire.TxRollbackOk](c, 1)
	c.Send(1, &wire.ConfirmSelect{})
	c.ExpectClose(1, "PRECONDITION_FAILED - cannot switch from tx to confirm mode", wire.KeyConfirmSelect)
}

func TestSmallMethods(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.OpenChannel()
	c.Send(1, &wire.AccessRequest{Realm: "/data"})
	if m := testfront.Expect[*wire.AccessRequestOk](c, 1); m.Ticket != 1 {
		t.Errorf("ticket %d", m.Ticket)
	}
	c.Send(1, &wire.ChannelFlow{Active: true})
	if m := testfront.Expect[*wire.ChannelFlowOk](c, 1); !m.Active {
		t.Error("flow-ok is not active")
	}
	c.Send(1, &wire.BasicCancelOk{ConsumerTag: "t"})
	c.Send(1, &wire.BasicCancel{ConsumerTag: "nope"})
	if m := testfront.Expect[*wire.BasicCancelOk](c, 1); m.ConsumerTag != "nope" {
		t.Errorf("cancel-ok for %q", m.ConsumerTag)
	}
	c.Send(0, &wire.ConnectionUpdateSecret{NewSecret: []byte("abc"), Reason: "r"})
	testfront.Expect[*wire.ConnectionUpdateSecretOk](c, 0)
}

// TestQueueMethods follows a message through declare, bind, publish, get and delete, with the last
// declared queue's name.
func TestQueueMethods(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	name := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
	if !strings.HasPrefix(name, "amq.gen-") {
		t.Errorf("name %q", name)
	}
	c.Send(1, &wire.QueueBind{Exchange: "amq.direct"})
	testfront.Expect[*wire.QueueBindOk](c, 1)
	c.Raw(testfront.Publish(1, "amq.direct", name, "hello"))
	c.Send(1, &wire.BasicGet{})
	m := testfront.Expect[*wire.BasicGetOk](c, 1)
	if m.Exchange != "amq.direct" || m.RoutingKey != name || m.DeliveryTag != 1 || m.MessageCount != 0 {
		t.Errorf("get-ok %+v", m)
	}
	for _, typ := range []byte{wire.FrameHeader, wire.FrameBody} {
		if f, err := c.Frame(); err != nil || f.Type != typ {
			t.Fatalf("frame of type %d, %v; want type %d", f.Type, err, typ)
		} else if typ == wire.FrameBody && string(f.Payload) != "hello" {
			t.Errorf("body %q", f.Payload)
		}
	}
	c.Send(1, &wire.QueuePurge{})
	if m := testfront.Expect[*wire.QueuePurgeOk](c, 1); m.MessageCount != 0 {
		t.Errorf("purged %d", m.MessageCount)
	}
	c.Send(1, &wire.QueueUnbind{Exchange: "amq.direct"})
	testfront.Expect[*wire.QueueUnbindOk](c, 1)
	c.Send(1, &wire.QueueDeclare{Queue: "line\r\nbreak", Exclusive: true})
	if m := testfront.Expect[*wire.QueueDeclareOk](c, 1); m.Queue != "linebreak" {
		t.Errorf("declared %q", m.Queue)
	}
	c.Send(1, &wire.QueueDelete{Queue: name, NoWait: true})
	c.Send(1, &wire.QueueDelete{})
	testfront.Expect[*wire.QueueDeleteOk](c, 1)
}

func TestConsumerArguments(t *testing.T) {
	const invalid = "PRECONDITION_FAILED - invalid arg '%s' for queue 'q' in vhost '/'"
	for _, tc := range []struct {
		name  string
		value wire.Value
		want  int32
		text  string // behind invalid
	}{
		{"x-priority", wire.Int32(5), 5, ""},
		{"x-priority", wire.Int64(-5), -5, ""},
		{"x-priority", wire.Int64(1 << 40), 1<<31 - 1, ""},
		{"x-priority", wire.String("high"), 0, ": \"expected integer, got longstr\""},
		{"x-priority", wire.Double(1.5), 0, ": \"expected integer, got double\""},
		{"x-cancel-on-ha-failover", wire.Bool(true), 0, ""},
		{"x-stream-offset", wire.String("bogus"), 0, " of queue type rabbit_classic_queue"},
		{"x-unknown", wire.Int32(1), 0, ""},
	} {
		args, err := cluster.CheckConsumeArguments("q", "/", wire.Table{{Name: tc.name, Value: tc.value}})
		got := args.Priority
		text := ""
		if err != nil {
			text = strings.TrimPrefix(err.(*wire.Error).Text, strings.ReplaceAll(invalid, "%s", tc.name))
		}
		if got != tc.want || text != tc.text {
			t.Errorf("%s = %+v: %d, %q; want %d, %q", tc.name, tc.value, got, text, tc.want, tc.text)
		}
	}
}
