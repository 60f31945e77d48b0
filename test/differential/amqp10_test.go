//go:build e2e

package differential

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"strings"
	"time"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/test/kit/test10"
)

// dial10 logs in as one of users, and begins a session.
func (s *side) dial10(user string) *test10.Client { return s.dial10Idle(user, 0) }

// dial10Idle is dial10 for a client that announces an idle time-out.
func (s *side) dial10Idle(user string, idle time.Duration) *test10.Client {
	c := &test10.Client{Window: math.MaxInt32}
	login := wire10.SASLInit{Mechanism: "PLAIN", Response: []byte("\x00" + user + "\x00" + s.logins.secret(user))}
	switch user {
	case "certified":
		c.Conn, login = tls.Client(s.dial(s.tls), s.logins.tls), wire10.SASLInit{Mechanism: "EXTERNAL", Response: []byte{}}
	case "anonymous":
		c.Conn, login = s.dial(s.amqp), wire10.SASLInit{Mechanism: "ANONYMOUS", Response: []byte{}}
	default:
		c.Conn = s.dial(s.amqp)
	}
	c.Out = login.Append([]byte(wire10.HeaderSASL), 0)
	must(c.Await(wire10.CodeSASLOutcome))
	open := wire10.Open{ContainerID: "test", Hostname: "vhost:" + s.vhost, FrameMax: 64 << 10, ChannelMax: 7, IdleTimeout: uint32(idle.Milliseconds())}
	c.Out = open.Append([]byte(wire10.HeaderAMQP), 0)
	c.Out = (&wire10.BeginSession{HandleMax: 255, IncomingWindow: c.Window, OutgoingWindow: c.Window}).Append(c.Out, 0)
	must(c.Await(wire10.CodeBegin))
	return c
}

// dial opens a socket that ends with the program at the latest.
func (s *side) dial(address string) net.Conn {
	nc := must(net.Dial("tcp", address))
	s.later(func(*side) { _ = nc.Close() })
	return nc
}

var kinds10 = strings.Fields("null bool ubyte ushort uint ulong byte short int long")

// plain10 converts a value for note, and keeps its type.
func plain10(v wire10.Value) any {
	switch kind := v.Kind(); kind {
	case wire10.Null:
		return nil
	case wire10.Bool:
		return v.Bool()
	case wire10.Ubyte, wire10.Ushort, wire10.Uint, wire10.Ulong, wire10.Byte, wire10.Short, wire10.Int, wire10.Long:
		return verbatim(kinds10[kind] + "(" + number(v.Int()|int64(v.Uint())) + ")")
	case wire10.Float:
		return float32(v.Float())
	case wire10.Double:
		return v.Float()
	case wire10.Timestamp:
		return time.UnixMilli(v.Int())
	case wire10.Binary:
		return bytes.Clone(v.Bytes())
	case wire10.String:
		return string(v.Bytes())
	case wire10.Symbol:
		return verbatim(":" + string(v.Bytes()))
	case wire10.Map:
		o := object{}
		for it := v.Items(); it.Len() > 0; {
			name := strings.Trim(show(plain10(it.Next())), `"`)
			for o[name] != nil {
				name += " again"
			}
			o[name] = plain10(it.Next())
		}
		return o
	case wire10.List, wire10.Array:
		list := []any{}
		for it := v.Items(); it.Len() > 0; {
			list = append(list, plain10(it.Next()))
		}
		if kind == wire10.Array {
			return object{"array": list}
		}
		return list
	}
	return verbatim(fmt.Sprintf("encoded(%x)", wire10.AppendValue(nil, v)))
}

// received10 leaves out empty sections, and header fields with their default.
func received10(encoded []byte) received {
	var m wire10.Message
	check(wire10.ParseMessage(encoded, &m))
	o := object{}
	name := func(list wire10.Value, names string) {
		it := list.Items()
		for name := range strings.FieldsSeq(names) {
			if v := it.Next(); v.Kind() != wire10.Null && (v.Kind() != wire10.Bool || v.Bool()) && (name != "delivery-count" || v.Uint() > 0) {
				o[name] = plain10(v)
			}
		}
	}
	name(m.Header, "durable priority ttl first-acquirer delivery-count")
	name(m.Properties, `message-id user-id to subject reply-to correlation-id content-type content-encoding
		absolute-expiry-time creation-time group-id group-sequence reply-to-group-id`)
	for name, v := range map[string]wire10.Value{"delivery": m.DeliveryAnnotations, "annotations": m.Annotations,
		"application": m.ApplicationProperties, "footer": m.Footer} {
		if it := v.Items(); it.Len() > 0 {
			o[name] = plain10(v)
		}
	}
	for i, rest := 0, m.Body; len(rest) > 0; i++ {
		v, after, err := wire10.Parse(rest)
		check(err)
		o[fmt.Sprint([]string{"data", "sequence", "value"}[rest[2]-wire10.SectionData], i)], rest = plain10(v), after
	}
	return received{string(m.Body), o}
}

func (g *generator) message10(protocol string) *amqp10.Message {
	m, body := new(amqp10.Message), g.body(protocol)
	switch g.IntN(10) {
	case 0:
		m.Value = string(body)
	case 1:
		m.Value = body
	case 2:
		m.Data = [][]byte{body, []byte("more")}
	case 3:
		m.Sequence = [][]any{{string(body), int32(1)}}
	default:
		m.Data = [][]byte{body}
	}
	if !g.oneIn(4) {
		m.Header = &amqp10.MessageHeader{Durable: g.oneIn(2), Priority: g.priority(), TTL: maybe(g, 10*time.Hour)}
	}
	ids := []any{"id1", uint64(7), amqp10.UUID{1, 2, 3}, []byte{0, 255}, strings.Repeat("i", 260)}
	if !g.oneIn(4) {
		m.Properties = &amqp10.MessageProperties{MessageID: maybe(g, ids...), CorrelationID: maybe(g, ids...), UserID: maybe(g, []byte("guest")),
			Subject: maybe(g, new("news")), ReplyTo: maybe(g, new("/queues/my%20q"), new("answers"), new("/exchanges/amq.topic/a.b")),
			ContentType: maybe(g, new("text/plain")), ContentEncoding: maybe(g, new("gzip")), CreationTime: maybe(g, &longAgo),
			GroupID: maybe(g, new("shop")), GroupSequence: maybe(g, new(uint32(3)))}
	}
	m.Annotations, m.ApplicationProperties = amqp10.Annotations{}, object{}
	// RabbitMQ fails to deliver a null or a UUID here.
	for name, v := range g.headers(object{"byte": int8(-3), "ubyte": uint8(200), "int": int32(7), "long": int64(1) << 50, "ulong": uint64(9),
		"double": 2.25, "flag": true, "time": longAgo, "bytes": []byte("raw"), "symbol": amqp10.Symbol("s")}) {
		if strings.HasPrefix(name, "x-") {
			m.Annotations[name] = v
		} else {
			m.ApplicationProperties[name] = v
		}
	}
	if g.oneIn(10) {
		m.Footer, m.Annotations["x-list"] = amqp10.Annotations{"x-sum": int32(1)}, []any{"a", object{"k": "v"}}
	}
	return m
}

func (t target) address() string {
	if t.exchange == "" {
		return "/queues/" + url.QueryEscape(t.key)
	}
	return "/exchanges/" + t.exchange + "/" + url.QueryEscape(t.key)
}

// publish10 sends each message over a link of its own, without waiting in between.
func (g *generator) publish10(targets []target) {
	text, list, addresses := "publish over amqp10", [][]byte{}, []string{}
	for _, to := range targets {
		m, address := g.message10("amqp10"), to.address()
		if m.Properties != nil && g.oneIn(4) {
			m.Properties.To, address = new(address), ""
		}
		b := must(m.MarshalBinary())
		text, list, addresses = fmt.Sprintf("%s\n%q %s", text, address, show(received10(b).fields)), append(list, b), append(addresses, address)
	}
	g.add(text, func(s *side) {
		c := s.dial10("guest")
		defer c.Close()
		for _, address := range addresses {
			must(c.Attach(wire10.Attach{Source: new(wire10.Terminus), Target: &wire10.Terminus{Address: address}}))
		}
		for i, m := range list {
			c.Send(wire10.Transfer{Handle: uint32(i + 1), Tag: []byte{byte(i)}}, m)
		}
		for len(s.facts) < len(list) {
			for d := must(c.Outcome()); d.First <= d.Last; d.First++ {
				s.facts[fmt.Sprintf("amqp10 outcome[%d]", d.First)] = fmt.Sprintf("%#x, error %t", d.State.Code, d.State.Error != nil)
			}
		}
	})
}

// map10 returns a map with one symbol as its key.
func map10(key string, encoded []byte) wire10.Value {
	b, start := wire10.Begin(nil)
	return wire10.Encoded(wire10.EndMap(append(wire10.AppendSymbol(b, key), encoded...), start))
}

var states10 = map[string]wire10.State{
	"accept":   {Code: wire10.CodeAccepted},
	"reject":   {Code: wire10.CodeRejected},
	"release":  {Code: wire10.CodeReleased},
	"fail":     {Code: wire10.CodeModified, Failed: true},
	"annotate": {Code: wire10.CodeModified, Annotations: map10("x-opt-note", wire10.AppendString(nil, "later"))},
	"give up":  {Code: wire10.CodeModified, Undeliverable: true, Annotations: map10("x-opt-note", wire10.AppendString(nil, "never"))},
}

func read10(s *side, r reading) (list []received) {
	c, source := s.dial10("guest"), &wire10.Terminus{Address: target{key: r.queue}.address()}
	defer c.Close()
	if r.marker != "" {
		const offset = "rabbitmq:stream-offset-spec"
		source.Filter = map10(offset, wire10.AppendString(wire10.AppendSymbol([]byte{0}, offset), "first"))
	}
	link := must(c.Attach(wire10.Attach{Receiver: true, Source: source, Target: new(wire10.Terminus)}))
	c.Flow(link, 0, uint32(r.count), false)
	for r.wantsMore(list) {
		_, encoded, err := c.Receive()
		check(err)
		list = append(list, received10(encoded))
	}
	for i := range list {
		if state, ok := states10[r.outcome(i)]; ok {
			c.Settle(uint32(i), uint32(i), state)
		}
	}
	c.Out = (&wire10.Detach{Handle: link, Closed: true}).Append(c.Out, 0)
	must(c.Await(wire10.CodeDetach))
	return list
}

// manage10 sends a management request, and notes the response or the error that takes its place.
func (s *side) manage10(user, method, path string, body any) {
	c, node := s.dial10(user), &wire10.Terminus{Address: "/management"}
	defer c.Close()
	link := wire10.Attach{Name: "pair", SendMode: wire10.SendSettled, Source: node, Target: node, Properties: map10("paired", wire10.AppendBool(nil, true))}
	out := must(c.Attach(link))
	link.Receiver = true
	c.Flow(must(c.Attach(link)), 0, 1, false)
	if body == nil {
		body = amqp10.Null{}
	}
	request := amqp10.Message{Value: body, Properties: &amqp10.MessageProperties{MessageID: "1", To: &path, Subject: &method, ReplyTo: new("$me")}}
	c.Send(wire10.Transfer{Handle: out, Settled: true, Tag: []byte{1}}, must(request.MarshalBinary()))
	_, encoded, err := c.Receive()
	name := fmt.Sprintf("amqp10 %s %s as %s ", method, path, user)
	if e, ok := errors.AsType[*wire10.Error](err); ok {
		s.facts[name+"status"] = e.Condition
		return
	}
	check(err)
	response := received10(encoded)
	s.facts[name+"status"] = fmt.Sprint(response.fields["subject"])
	s.facts.note(name+"response", response.fields)
	if v := wire10.Encoded([]byte(response.body)); v.Kind() == wire10.Map { // some clients know one encoding of a boolean
		s.facts.note(name+"encoding", wire10.AppendValue(nil, v.Lookup("durable")))
	}
}
