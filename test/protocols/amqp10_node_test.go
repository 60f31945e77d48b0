package protocols

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/test10"
)

func TestNode(t *testing.T) {
	t.Parallel()
	s := startAMQP10(t, func(c *config.Config) {
		c.HTTP.Listen, c.AMQP.MaxMessageSize = "127.0.0.1:0", 1<<20
		c.AMQP.AnonymousUser, c.AMQP.AnonymousPass = "guest", "guest"
	})
	for name, run := range map[string]func(amqp10Site){
		"logins": logins, "addresses": addresses, "refused links": refusedLinks, "mixed outcomes": mixedOutcomes, "window": window,
		"bad frames": badFrames, "bad messages": badMessages, "management": management, "monitoring": monitoring,
	} {
		t.Run(name, func(t *testing.T) { run(s.in(t)) })
	}
}

func logins(s amqp10Site) {
	for want, o := range map[string]amqp.ConnOptions{
		"<nil>":             {SASLType: amqp.SASLTypeAnonymous()},
		"code 0x1":          {SASLType: amqp.SASLTypePlain("guest", "wrong")},
		"protocol header":   {},
		"vhost v not found": {SASLType: amqp.SASLTypeAnonymous(), HostName: "vhost:v"},
		"login refused":     {SASLType: amqp.SASLTypeAnonymous(), Properties: map[string]any{frontend.RelayedProperty: true}},
	} {
		c, err := amqp.Dial(s.ctx, "amqp://"+s.Addrs()[0], &o)
		if err == nil {
			_, err = c.NewSession(s.ctx, nil)
			_ = c.Close()
		}
		s.fails(err, want)
	}
}

func addresses(s amqp10Site) {
	session := s.session()
	for source, targets := range map[string][]string{
		"/queue/a%2Fb":             {"/queues/a%2fb", "/amq/queue/a%2Fb", "a/b", "/queue"},
		"/topic/t.*":               {"/topic/t.1", "/exchanges/amq.topic/t.2"},
		"/exchange/amq.direct/a/b": {"/exchange/amq.direct", "/exchanges/amq.direct/a%2Fb"},
	} {
		r := must(session.NewReceiver(s.ctx, source, nil))
		for _, target := range targets {
			m := &amqp.Message{Data: [][]byte{[]byte(target)}, Properties: &amqp.MessageProperties{Subject: new("a/b")}}
			s.ok(must(session.NewSender(s.ctx, target, nil)).Send(s.ctx, m, nil))
			s.accept(r, target)
		}
	}
	r := must(session.NewReceiver(s.ctx, "", &amqp.ReceiverOptions{DynamicAddress: true}))
	s.send(s.sender(r.Address()), "temporary")
	s.accept(r, "temporary")
	s.ok(r.Close(s.ctx))
	_, err := session.NewSender(s.ctx, r.Address(), nil)
	s.fails(err, "amqp:not-found")
}

func refusedLinks(s amqp10Site) {
	c, plain, log := s.raw(), s.declare("plain", "classic"), s.declare("log", "stream")
	for want, a := range map[string]wire10.Attach{
		"no queue 'none'": from("/queues/none"), "no exchange 'none'": to("/exchanges/none"),
		"'/queues/%zz'": to("/queues/%zz"), "'/other'": to("/other"), "255 bytes": to(strings.Repeat("q", 256)),
		"is no source": from("/exchanges/amq.topic/a"), "needs a target": {},
		"cannot filter": from(plain, sqlFilter, "a = 1"), "is not a stream": from(plain, offsetSpec, "first"),
		"invalid-field": from(log, sqlFilter, "a = = 1"), "strange": from(log, "strange", ""), "x-stream-offset": from(log, offsetSpec, "soon"),
		"distribution-mode is copy": {Receiver: true, Source: &wire10.Terminus{Address: log, DistributionMode: "move"}},
	} {
		_, err := c.Attach(a)
		s.fails(err, want)
	}
	must(s.Broker().Admin().PutUser(s.ctx, "idle", cluster.Secret{Password: "idle"}, nil))
	must(s.Broker().Admin().SetPermission(s.ctx, meta.Permission{User: "idle", VHost: "/", Configure: "^$", Write: "^$", Read: "^$"}))
	c = must(test10.Dial(s.Addrs()[0], "idle"))
	defer c.Close()
	for _, a := range []wire10.Attach{to(plain), to("new"), from(plain), from("/topic/#"),
		{Receiver: true, Source: &wire10.Terminus{Address: plain, DistributionMode: "copy"}}} {
		_, err := c.Attach(a)
		s.fails(err, "amqp:unauthorized-access")
	}
}

// mixedOutcomes interleaves two links, settled messages and every outcome in one write.
func mixedOutcomes(s amqp10Site) {
	c := s.raw()
	handles := []uint32{must(c.Attach(to(""))), must(c.Attach(to("")))}
	targets := []string{s.declare("roomy", "classic"), "/queues/none", s.declare("full", "classic", limitTo(0)...), "/exchanges/none"}
	codes := []byte{wire10.CodeAccepted, wire10.CodeReleased, wire10.CodeRejected, wire10.CodeRejected}
	want := map[uint32]byte{}
	for id := range uint32(400) {
		k := id / 3 % 4
		settled := id%7 == 0 && k != 3
		c.Send(wire10.Transfer{Handle: handles[id/5%2], Settled: settled}, must((&amqp.Message{Value: 1, Properties: &amqp.MessageProperties{To: &targets[k]}}).MarshalBinary()))
		if !settled {
			want[id] = codes[k]
		}
	}
	for len(want) > 0 {
		for d := must(c.Outcome()); d.First <= d.Last; d.First++ {
			s.equal(fmt.Sprint("outcome of ", d.First), d.State.Code, want[d.First])
			delete(want, d.First)
		}
	}
}

// window checks that the frames of a message wait for the session's window, and its drain for them.
func window(s amqp10Site) {
	c, body := s.raw(), strings.Repeat("0123456", 25_000)
	s.send(s.sender("windowed"), body, body)
	h := must(c.Attach(from("windowed")))
	c.Window = 1
	var got []byte
	for i := range 3 {
		c.Flow(h, 0, 1, true)
		got = append(got, must(c.Next()).Payload...)
		if i < 2 { // the answer to an attach shows that no more has been sent
			c.Out = (&wire10.Attach{Handle: uint32(10 + i), Receiver: true, Source: &wire10.Terminus{Address: "/management"}}).Append(c.Out, 0)
			s.equal("after a transfer", must(c.Next()).Code, byte(wire10.CodeAttach))
		}
	}
	s.equal("whole, then a flow", []any{bytes.HasSuffix(got, data(body)), must(c.Next()).Code}, []any{true, byte(wire10.CodeFlow)})

	small := from("windowed")
	small.MaxMessageSize = 1000
	c.Flow(must(c.Attach(small)), 0, 1, false)
	_, err := c.Await(wire10.CodeDetach)
	s.fails(err, "message-size-exceeded")
	s.holds("windowed", 1, 1)
}

const hugeList = "\xd0\x00\x00\x00\x05\xff\xff\xff\xff\x40"

func deepList() string {
	list := []byte{0x45}
	for range 1000 {
		b, start := wire10.Begin(nil)
		list = wire10.EndList(append(b, list...), start)
	}
	return string(list)
}

func badFrames(s amqp10Site) {
	frame := func(body string) []byte {
		return append(binary.BigEndian.AppendUint32(nil, uint32(8+len(body))), "\x02\x00\x00\x00"+body...)
	}
	for want, b := range map[string][]byte{
		"larger than the maximum": []byte("\xff\xff\xff\xff\x02\x00\x00\x00"),
		"data offset":             []byte("\x00\x00\x00\x00\x02\x00\x00\x00"),
		"count":                   frame("\x00\x53\x12" + hugeList),
		"deeper":                  frame("\x00\x53\x12" + deepList()),
		"no performative":         frame("\x00\x53\x24\x45"),
		"mandatory":               frame("\x00\x53\x14\x45"),
		"unattached-handle":       (&wire10.Transfer{Handle: 5}).Append(nil, 0, 0),
		"no session":              new(wire10.Flow).Append(nil, 1),
		"session already":         new(wire10.BeginSession).Append(nil, 0),
		"channel-max":             new(wire10.BeginSession).Append(nil, 8),
		"handle-max":              (&wire10.Attach{Handle: 1024}).Append(nil, 0),
	} {
		c := s.raw()
		c.Out = b
		_, err := c.Next()
		s.fails(err, want)
	}
}

func badMessages(s amqp10Site) {
	c := s.raw()
	detached := func(want string) {
		s.Helper()
		_, err := c.Await(wire10.CodeDetach)
		s.fails(err, want)
	}
	for want, m := range map[string][]byte{
		"no body": []byte("\x00\x53\x70\x45"),
		"count":   []byte("\x00\x53\x77" + hugeList), "deeper": []byte("\x00\x53\x77" + deepList()),
		"begin with x-":       must((&amqp.Message{Value: 1, Annotations: amqp.Annotations{"key": 1}}).MarshalBinary()),
		"unauthorized-access": must((&amqp.Message{Value: 1, Properties: &amqp.MessageProperties{UserID: make([]byte, 300)}}).MarshalBinary()),
	} {
		c.Send(wire10.Transfer{Handle: must(c.Attach(to("strict")))}, m)
		detached(want)
	}
	begin := func(frames int) uint32 {
		t := wire10.Transfer{Handle: must(c.Attach(to("strict"))), DeliveryID: wire10.Some(0), More: true}
		for range frames {
			c.Out = append(t.Append(c.Out, 0, 100_000), make([]byte, 100_000)...)
		}
		return t.Handle
	}
	begin(30)
	detached("message-size-exceeded")
	h := begin(20)
	c.Out = (&wire10.Transfer{Handle: h, Aborted: true}).Append(c.Out, 0, 0)
	c.Send(wire10.Transfer{Handle: h}, data("good"))
	must(c.Outcome())
	s.holds("strict", 1, 0)
}

// manager returns a function that sends a management request.
func (s amqp10Site) manager(session *amqp.Session) func(method, path string, body any) (*amqp.Message, error) {
	out := must(session.NewSender(s.ctx, "/management", &amqp.SenderOptions{Name: "pair"}))
	in := must(session.NewReceiver(s.ctx, "/management", &amqp.ReceiverOptions{Name: "pair", Credit: 100}))
	return func(method, path string, body any) (*amqp.Message, error) {
		if err := out.Send(s.ctx, &amqp.Message{Value: body, Properties: &amqp.MessageProperties{MessageID: path, Subject: &method, To: &path}}, nil); err != nil {
			return nil, err
		}
		return in.Receive(s.ctx, nil)
	}
}

func management(s amqp10Site) {
	type object = map[string]any
	ask := s.manager(s.session())
	call := func(status, method, path string, body any) any {
		s.Helper()
		m := must(ask(method, path, body))
		s.equal(fmt.Sprint(method, " ", m.Value), []any{*m.Properties.Subject, m.Properties.CorrelationID}, []any{status, path})
		return m.Value
	}
	null, quorum := amqp.Null{}, object{"arguments": object{"x-queue-type": "quorum"}}
	call("404", "GET", "/queues/m%20q", null)
	call("201", "PUT", "/queues/m%20q", quorum)
	s.equal("type", call("200", "PUT", "/queues/m%20q", quorum).(object)["type"], "quorum")
	call("409", "PUT", "/queues/m%20q", object{"auto_delete": true})
	call("400", "PUT", "/queues/other", object{"durable": 1})
	call("403", "PUT", "/exchanges/amq.mine", object{})
	call("400", "GET", "/", null)
	call("204", "PUT", "/exchanges/x", object{"type": "fanout"})
	call("204", "POST", "/bindings", object{"source": "x", "destination_queue": "m q", "binding_key": "a+;&=/", "arguments": object{"n": 1}})
	s.send(s.sender("/exchanges/x"), "a", "b")
	query := "/bindings?src=x&dstq=m%20q&key=" + url.QueryEscape("a+;&=/")
	call("204", "DELETE", call("200", "GET", query, null).([]any)[0].(object)["location"].(string), null)
	s.equal("bindings", len(call("200", "GET", query, null).([]any)), 0)
	s.equal("purged", call("200", "DELETE", "/queues/m%20q/messages", null), object{"message_count": uint64(2)})
	call("200", "DELETE", "/queues/m%20q", null)
	call("204", "DELETE", "/exchanges/x", null)
	call("400", "POST", "/bindings", object{"source": "x", "destination_queue": "m q"})
	call("204", "PUT", "/auth/tokens", []byte("ignored for a stored user"))
}

func monitoring(s amqp10Site) {
	c := s.raw()
	c.Flow(must(c.Attach(from("watched"))), 0, 10, false)
	c.Send(wire10.Transfer{Handle: must(c.Attach(to("watched")))}, data("a"))
	must(c.Await(wire10.CodeTransfer))
	shows := func(method, path string, texts ...string) string {
		s.Helper()
		r := must(http.DefaultClient.Do(must(http.NewRequestWithContext(s.ctx, method, "http://guest:guest@"+s.HTTPAddr()+path, nil))))
		defer r.Body.Close()
		body := string(must(io.ReadAll(r.Body)))
		s.fails(errors.New(body), texts...)
		return body
	}
	path := "/api/connections/" + url.PathEscape(fmt.Sprint(c.LocalAddr(), " -> ", c.RemoteAddr()))
	shows("GET", path, `"container_id":"test"`, `"protocol":"AMQP 1-0"`)
	shows("GET", path+"/sessions", `"outgoing_unsettled_deliveries":1`, `"credit":9,`, `"queue_name":"watched"`, `"target_address":"watched"`)
	shows("GET", "/metrics", `protocol="amqp10"`)
	findings := shows("GET", "/api/brokerd/doctor", "findings")
	s.equal("doctor asks for a prefetch", strings.Contains(findings, "'watched' has no prefetch limit"), false)
	shows("DELETE", path)
	_, err := c.Await(wire10.CodeClose)
	s.fails(err, "amqp:connection:forced")
}
