package protocols

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/filter"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// The clients share the heap with the node, so they are raw ones, of which only the sockets are kept.

func (r *heapRig) dial(address string) net.Conn {
	nc, err := memnet.Dial("tcp", address)
	r.must(err)
	r.sockets = append(r.sockets, nc)
	return nc
}

func (r *heapRig) dial091(properties wire.Table) *testfront.Client {
	c := &testfront.Client{T: r.T, Conn: r.dial(r.node.AMQP()), Patience: time.Minute}
	c.Shake(testfront.UsualTune, properties)
	return c
}

func (r *heapRig) dial10() *test10.Client {
	c, err := test10.Login(r.dial(r.node.AMQP()), "PLAIN", []byte("\x00guest\x00guest"))
	r.must(err)
	return c
}

func (r *heapRig) dialMQTT(m wiremqtt.Connect) *testmqtt.Client {
	m.Version, m.User, m.Password = wiremqtt.V5, []byte("guest"), []byte("guest")
	c, err := testmqtt.Connect(r.dial(r.node.MQTT()), m)
	r.must(err)
	return c
}

func (r *heapRig) dialSTOMP() (call func(head, body string)) {
	c := teststomp.New(r.dial(r.node.STOMP()))
	r.must(c.Login("guest"))
	return func(head, body string) {
		r.must(c.Send(teststomp.Frame(head+"|receipt:r", body)))
		r.done(c.Expect("RECEIPT"))
	}
}

func (r *heapRig) dialStream() (nc net.Conn, call func(wirestream.Key, ...any)) {
	nc = r.dial(r.node.Stream())
	call = func(key wirestream.Key, fields ...any) {
		r.done(nc.Write(wirestream.AppendFrame(nil, key, append([]any{uint32(0)}, fields...)...)))
		f := r.awaitStream(nc, key|wirestream.Response)
		f.Uint32()
		if code := wirestream.Code(f.Uint16()); code != wirestream.OK {
			r.Fatalf("%v: %v", key, code)
		}
	}
	call(wirestream.PeerProperties)
	call(wirestream.SASLAuthenticate, "PLAIN", []byte("\x00guest\x00guest"))
	r.done(nc.Write(wirestream.AppendFrame(nil, wirestream.Tune, uint32(0), uint32(0))))
	call(wirestream.Open, "/")
	return nc, call
}

func (r *heapRig) awaitStream(nc net.Conn, key wirestream.Key) wirestream.Frame {
	r.must(nc.SetReadDeadline(time.Now().Add(time.Minute)))
	for {
		b := make([]byte, 4)
		r.done(io.ReadFull(nc, b))
		b = append(b, make([]byte, binary.BigEndian.Uint32(b))...)
		r.done(io.ReadFull(nc, b[4:]))
		f, _, err := wirestream.ParseFrame(b, math.MaxInt32)
		r.must(err)
		if f.Key == key {
			return f
		}
	}
}

func (r *heapRig) prefetch(c *testfront.Client, channel uint16) {
	c.Send(channel, &wire.BasicQos{PrefetchCount: math.MaxUint16})
	testfront.Expect[*wire.BasicQosOk](c, channel)
}

func (r *heapRig) consume(c *testfront.Client, channel uint16, queue, tag string, args wire.Table) {
	c.Send(channel, &wire.BasicConsume{Queue: queue, ConsumerTag: tag, Arguments: args})
	testfront.Expect[*wire.BasicConsumeOk](c, channel)
}

func (r *heapRig) consumers(kind string, args wire.Table) func(int) {
	r.declare("q", kind, nil)
	c := r.dial091(nil)
	c.Channel(1)
	r.prefetch(c, 1)
	return func(i int) { r.consume(c, 1, "q", longName(i), args) }
}

// sinks binds queues that keep nothing to amq.fanout.
func (r *heapRig) sinks(n int) {
	for i := range n {
		r.declare(fmt.Sprint("sink", i), meta.TypeClassic, wire.Table{}.Set("x-max-length", wire.Int32(0)))
		r.must(r.access.BindQueue(cluster.BindingSpec{Source: "amq.fanout", Destination: fmt.Sprint("sink", i)}))
	}
}

// messageInParts has the largest body that a channel assembles in a buffer of its own.
func messageInParts(channel uint16, headers wire.Table) []byte {
	properties, body := wire.Properties{Headers: headers}, make([]byte, block.LargeBody-2)
	b := wire.AppendPublish(nil, channel, "amq.fanout", longName(0), false)
	b = wire.AppendContentHeader(b, channel, wire.ClassBasic, uint64(len(body)), properties.Append(nil))
	return wire.AppendBody(b, channel, body, 4096)
}

// unfinishedMessage has large headers, and lacks the end of its body.
func unfinishedMessage(channel uint16) []byte {
	properties := wire.Properties{Headers: longTable(0, 130_000)}
	b := wire.AppendPublish(nil, channel, "amq.fanout", "", false)
	b = wire.AppendContentHeader(b, channel, wire.ClassBasic, block.LargeBody-2, properties.Append(nil))
	return wire.AppendBody(b, channel, []byte("x"), 4096)
}

func channelHeapRow(name string, sinks int, use func(c *testfront.Client, channel uint16)) heapRow {
	return heapRow{"channel, " + name, 400, func(r *heapRig) func(int) {
		r.sinks(sinks)
		r.declare("a", meta.TypeClassic, nil)
		r.declare("b", meta.TypeClassic, nil)
		c := r.dial091(nil)
		return func(i int) {
			c.Channel(uint16(i + 1))
			use(c, uint16(i+1))
		}
	}}
}

// sqlFilters returns a filter set with the most copies of an expression.
func sqlFilters(expression string) wire10.Value {
	b, start := wire10.Begin(nil)
	for i := range filter.MaxFilters {
		b = wire10.AppendSymbol(b, fmt.Sprint(i))
		b = wire10.AppendString(wire10.AppendDescriptor(b, 0x120), expression)
	}
	return wire10.Encoded(wire10.EndMap(b, start))
}

func receiverHeapRow(name string, count int, kind string, filters wire10.Value) heapRow {
	return heapRow{"link, " + name, count, func(r *heapRig) func(int) {
		r.declare("q", kind, nil)
		c := r.dial10()
		return func(int) {
			r.done(c.Attach(wire10.Attach{Receiver: true, Source: &wire10.Terminus{Address: "/queues/q", Filter: filters}}))
		}
	}}
}

// send10 attaches a link, and sends one message with as many properties as a link remembers.
func (r *heapRig) send10(c *test10.Client) {
	handle, err := c.Attach(wire10.Attach{Target: &wire10.Terminus{Address: "/exchanges/amq.fanout"}})
	r.must(err)
	b, start := wire10.Begin(wire10.AppendDescriptor(nil, 0x74))
	b = wire10.EndMap(wire10.AppendString(wire10.AppendString(b, "k"), make([]byte, 4000)), start)
	c.Send(wire10.Transfer{Handle: handle, Tag: []byte("t")}, wire10.AppendData(b, make([]byte, 70_000)))
	r.done(c.Outcome())
}

func subscriptionHeapRow(name string, count int, expiry uint32, format string) heapRow {
	return heapRow{"MQTT subscription, " + name, count, func(r *heapRig) func(int) {
		c := r.dialMQTT(wiremqtt.Connect{ClientID: []byte("c"), Properties: wiremqtt.Properties{}.AddNumber(wiremqtt.SessionExpiry, expiry)})
		return func(i int) { r.must(c.Subscribe(1, fmt.Sprintf(format, i))) }
	}}
}

func clientHeapRows() []heapRow {
	return []heapRow{
		channelHeapRow("body in parts", 1, func(c *testfront.Client, ch uint16) { c.Raw(messageInParts(ch, nil)) }),
		channelHeapRow("longest headers", 1, func(c *testfront.Client, ch uint16) { c.Raw(messageInParts(ch, longTable(0, 130_000))) }),
		channelHeapRow("unfinished message", 1, func(c *testfront.Client, ch uint16) { c.Raw(unfinishedMessage(ch)) }),
		channelHeapRow("many queues", 60, func(c *testfront.Client, ch uint16) {
			c.Send(ch, &wire.ConfirmSelect{NoWait: true})
			c.Raw(testfront.Publish(ch, "amq.fanout", "", "x"))
			testfront.Expect[*wire.BasicAck](c, ch)
		}),
		channelHeapRow("transaction", 1, func(c *testfront.Client, ch uint16) {
			c.Send(ch, &wire.TxSelect{})
			testfront.Expect[*wire.TxSelectOk](c, ch)
			c.Raw(messageInParts(ch, longTable(0, 10_000)))
			c.Send(ch, &wire.TxCommit{})
			testfront.Expect[*wire.TxCommitOk](c, ch)
		}),
		channelHeapRow("many deliveries", 0, func(c *testfront.Client, ch uint16) {
			const deliveries = 100 // from alternating queues, so that none continues a run
			var gets, acks []byte
			for i := range deliveries {
				queue := "ab"[i%2:][:1]
				gets = wire.AppendMethod(append(gets, testfront.Publish(ch, "", queue, "x")...), ch, &wire.BasicGet{Queue: queue})
				acks = wire.AppendMethod(acks, ch, &wire.BasicAck{DeliveryTag: uint64(i*37%deliveries + 1)})
			}
			c.Raw(gets)
			time.Sleep(time.Millisecond) // one read then gets all answers
			for range deliveries {
				testfront.Expect[*wire.BasicGetOk](c, ch)
				c.Content(ch)
			}
			c.Raw(acks)
		}),
		{"consumer, plain", 1000, func(r *heapRig) func(int) { return r.consumers(meta.TypeClassic, nil) }},
		{"consumer, most arguments", 20, func(r *heapRig) func(int) { return r.consumers(meta.TypeClassic, wideTable(0, 12_000)) }},
		{"consumer, of a stream", 400, func(r *heapRig) func(int) { return r.consumers(meta.TypeStream, nil) }},
		{"consumer, most filter values", 40, func(r *heapRig) func(int) {
			values := slices.Repeat([]wire.Value{wire.String(longName(0))}, 250)
			return r.consumers(meta.TypeStream, wire.Table{}.Set("x-stream-filter", wire.ArrayValue(values...)))
		}},
		{"link, sending", 400, func(r *heapRig) func(int) {
			r.sinks(1)
			c := r.dial10()
			return func(int) { r.send10(c) }
		}},
		receiverHeapRow("receiving", 800, meta.TypeClassic, wire10.Value{}),
		receiverHeapRow("most tokens", 8, meta.TypeStream, sqlFilters(strings.Repeat("1+", 498)+"1=a")),
		receiverHeapRow("longest patterns", 12, meta.TypeStream, sqlFilters("a LIKE '"+strings.Repeat("a", 4080)+"'")),
		subscriptionHeapRow("plain", 2000, 0, "a/%d"),
		subscriptionHeapRow("most levels", 80, 0, "%d"+strings.Repeat("/", 199)),
		subscriptionHeapRow("longest", 20, 0, "%065535d"),
		subscriptionHeapRow("persistent", 80, 3600, "%d"+strings.Repeat("/", 199)),
		{"MQTT session", 200, func(r *heapRig) func(int) {
			return func(i int) {
				c := r.dialMQTT(wiremqtt.Connect{ClientID: fmt.Append(nil, i), Properties: wiremqtt.Properties{}.AddNumber(wiremqtt.SessionExpiry, 3600)})
				r.must(c.Subscribe(1, "a"))
				r.hangUp()
			}
		}},
		{"STOMP subscription", 800, func(r *heapRig) func(int) {
			call := r.dialSTOMP()
			return func(i int) { call(fmt.Sprintf("SUBSCRIBE|destination:/queue/q|id:%01000d", i), "") }
		}},
		{"stream publisher", 200, func(r *heapRig) func(int) {
			r.declare("s", meta.TypeStream, nil)
			nc, call := r.dialStream()
			return func(i int) {
				call(wirestream.DeclarePublisher, uint8(i), longName(i), "s")
				r.done(nc.Write(wirestream.AppendPublish(nil, uint8(i), 1, make([]byte, 30_000))))
				r.awaitStream(nc, wirestream.PublishConfirm)
			}
		}},
		{"stream subscription", 20, func(r *heapRig) func(int) {
			r.declare("s", meta.TypeStream, nil)
			_, call := r.dialStream()
			properties := map[string]string{}
			for i := range 1000 {
				properties[fmt.Sprint("filter.", i)] = fmt.Sprintf("%050d", i)
			}
			return func(i int) {
				call(wirestream.Subscribe, uint8(i), "s", wirestream.Start{Kind: wirestream.FromFirst}, uint16(1), properties)
			}
		}},
	}
}

func connectionHeapRows() []heapRow {
	row := func(name string, connect func(r *heapRig, i int)) heapRow {
		return heapRow{"connection, " + name, 200, func(r *heapRig) func(int) {
			r.sinks(1)
			admin := r.broker.Admin()
			r.done(admin.SetPermission(r.Context(), meta.Permission{User: "guest", VHost: "/", Configure: longPermission, Write: ".*", Read: ".*"}))
			r.done(admin.SetTopicPermission(r.Context(), meta.TopicPermission{User: "guest", VHost: "/", Exchange: "amq.topic", Write: "^t|{client_id}"}))
			return func(i int) { connect(r, i) }
		}}
	}
	publishMQTT := func(r *heapRig, c *testmqtt.Client, topic int, properties wiremqtt.Properties) {
		m := wiremqtt.Publish{ID: 1, Message: wiremqtt.Message{Topic: bytes.Repeat([]byte("t"), topic), Properties: properties, QoS: 1}}
		r.must(c.Send(m.Append(nil, wiremqtt.V5)))
		r.done(c.Expect(wiremqtt.TypePuback))
	}
	return []heapRow{
		row("AMQP 0-9-1", func(r *heapRig, i int) {
			c := r.dial091(longTable(i, 4096))
			c.Channel(1)
			c.Raw(messageInParts(1, nil))
			c.Sync(1)
		}),
		row("AMQP 1.0", func(r *heapRig, _ int) { r.send10(r.dial10()) }),
		row("STOMP", func(r *heapRig, _ int) {
			r.dialSTOMP()("SEND|destination:/exchange/amq.fanout|"+joinNumbered("h%d:"+longName(0), "|", 90), strings.Repeat("x", 30_000))
		}),
		row("stream", func(r *heapRig, _ int) { r.dialStream() }),
		row("MQTT", func(r *heapRig, i int) {
			c := r.dialMQTT(wiremqtt.Connect{ClientID: fmt.Append(nil, i)})
			publishMQTT(r, c, 1, wiremqtt.Properties{}.AddData(wiremqtt.CorrelationData, make([]byte, 3000)))
		}),
		row("MQTT with the longest id", func(r *heapRig, i int) {
			publishMQTT(r, r.dialMQTT(wiremqtt.Connect{ClientID: fmt.Appendf(nil, "%01024d", i)}), 1, nil)
		}),
		row("MQTT with a will", func(r *heapRig, i int) {
			r.dialMQTT(wiremqtt.Connect{ClientID: fmt.Append(nil, i), Will: wiremqtt.Message{Topic: []byte("t"), Payload: make([]byte, wiremqtt.MaxString)}})
		}),
		row("MQTT with an alias", func(r *heapRig, i int) {
			c := r.dialMQTT(wiremqtt.Connect{ClientID: fmt.Append(nil, i)})
			publishMQTT(r, c, wiremqtt.MaxString, wiremqtt.Properties{}.AddNumber(wiremqtt.TopicAlias, 1))
		}),
	}
}
