package rights

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/brokerd/brokerd/amqp/wire10"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// work is a row of the table. start gets a name that no other row uses.
type work struct {
	needs right
	start func(s *site, name string) probe
}

// probe reports whether work goes on.
type probe func() bool

const (
	subscribing = readExchange | readTopic
	publishing  = write | writeTopic
)

var table = map[string]work{
	"WatchEvents":   {tag | password, rpc("WatchService/WatchEvents", new(emptypb.Empty))},
	"WatchRates":    {tag | password, rpc("WatchService/WatchRates", new(emptypb.Empty))},
	"WatchLogs":     {tag | password, rpc("WatchService/WatchLogs", new(emptypb.Empty))},
	"WatchTopology": {tag | password, rpc("WatchService/WatchTopology", new(emptypb.Empty))},
	"TraceMessages": {tag | password, rpc("MessageService/TraceMessages", new(emptypb.Empty))},
	// These would soon end by themselves, so the client withholds its request.
	"ListBackup":      {tag | password, rpc("BackupService/ListBackup", nil)},
	"SaveQueue":       {tag | password, rpc("BackupService/SaveQueue", nil)},
	"Replicate":       {tag | password, rpc("StandbyService/Replicate", nil)},
	"RestoreQueue":    {tag, rpc("BackupService/RestoreQueue", nil)},
	"RestoreKept":     {tag, rpc("UndoService/RestoreKept", nil)},
	"RebalanceQueues": {tag, rpc("ClusterService/RebalanceQueues", nil)},
	"DrainNode":       {tag, rpc("NodeService/DrainNode", nil)},

	"WatchTopology of a vhost": {tag | password | vhost, func(s *site, _ string) probe {
		return s.call(tenant, "WatchService/WatchTopology", &adminv1.WatchTopologyRequest{Vhost: "/"})
	}},
	"ReadStream":                   {tag | password | readQueue, tail(tenant)},
	"ReadStream, as administrator": {tag | password, tail(operator)},
	"RedriveMessages": {tag | readQueue | write, func(s *site, q string) probe {
		s.queue(q)
		for range 60 {
			s.publish(q)
		}
		time.Sleep(moment)
		return s.call(tenant, "QueueService/RedriveMessages", &adminv1.RedriveMessagesRequest{Vhost: "/", Name: q, Rate: 2, Exchange: new("amq.direct")})
	}},
	"HTTP trace": {tag | password, func(s *site, _ string) probe {
		return runs(func() { s.http(operator, "POST", "/api/brokerd/trace", `{"vhost": "/"}`) })
	}},
	"HTTP profile": {tag | password, func(s *site, _ string) probe {
		return runs(func() { s.http(operator, "GET", "/debug/pprof/threadcreate?seconds=100", "") })
	}},

	"0-9-1 consumer":           {readQueue, consume091("classic")},
	"0-9-1 consumer of quorum": {readQueue, consume091("quorum")},
	"0-9-1 consumer of stream": {readQueue, consume091("stream")},
	"0-9-1 direct replies": {vhost, func(s *site, _ string) probe {
		replies := must(s.amqp091().Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil))
		return runs(func() { <-replies })
	}},
	"0-9-1 publisher": {publishing, func(s *site, q string) probe {
		ch := s.amqp091()
		return s.fills(s.queue(q), func() { _ = ch.Publish(topics, q, false, false, amqp.Publishing{}) })
	}},

	"1.0 receiver": {readQueue, func(s *site, q string) probe {
		return s.receives(q, s.receive10(wire10.Terminus{Address: "/queues/" + s.queue(q)}))
	}},
	"1.0 browser": {readQueue, func(s *site, q string) probe {
		return s.receives(q, s.receive10(wire10.Terminus{Address: "/queues/" + s.queue(q), DistributionMode: "copy"}))
	}},
	"1.0 subscriber": {readQueue | subscribing, func(s *site, q string) probe {
		return s.receives(q, s.receive10(wire10.Terminus{Address: "/topic/" + q}))
	}},
	"1.0 direct replies": {vhost, func(s *site, _ string) probe {
		next := s.receive10(wire10.Terminus{Dynamic: true, Capabilities: wire10.Symbols("rabbitmq:volatile-queue")})
		return runs(func() { _ = next() })
	}},
	"1.0 sender": {publishing, func(s *site, q string) probe {
		c := s.amqp10()
		link := must(c.Attach(wire10.Attach{Target: &wire10.Terminus{Address: "/exchanges/" + topics + "/" + q}}))
		return s.fills(s.queue(q), func() {
			c.Send(wire10.Transfer{Handle: link}, wire10.AppendData(nil, nil))
			_ = c.Flush()
		})
	}},

	"STOMP consumer":   {readQueue, func(s *site, q string) probe { return s.subscribeSTOMP("/amq/queue/", s.queue(q)) }},
	"STOMP subscriber": {readQueue | subscribing, func(s *site, q string) probe { return s.subscribeSTOMP("/topic/", q) }},
	"STOMP publisher": {publishing, func(s *site, q string) probe {
		c := s.stomp()
		return s.fills(s.queue(q), func() { _ = c.Send(teststomp.Frame("SEND|destination:/topic/"+q, "")) })
	}},

	"MQTT clean session":       {subscribing, subscribeMQTT("", 0)},
	"MQTT persistent session":  {readQueue | subscribing, subscribeMQTT("", 3600)},
	"MQTT shared subscription": {readQueue | subscribing, subscribeMQTT("$share/g/", 0)},
	"MQTT publisher": {publishing, func(s *site, q string) probe {
		c, m := must(s.mqtt(mq.Connect{})), mq.Publish{Message: mq.Message{Topic: []byte(q)}}
		return s.fills(s.queue(q), func() { _ = c.Send(m.Append(nil, mq.V5)) })
	}},
	"MQTT will": {publishing, func(s *site, q string) probe {
		m := mq.Connect{Will: mq.Message{Topic: []byte(q)}}
		c, next := must(s.mqtt(m)), must(s.mqtt(m))
		return s.fills(s.queue(q), func() { _, c = c.Close(), next })
	}},

	"stream subscription": {readQueue, func(s *site, q string) probe { return s.receives(q, s.subscribeStream(tenant, s.stream(q), nil)) }},
	"stream group's waiting member": {readQueue, func(s *site, q string) probe {
		group := map[string]string{"single-active-consumer": "true", "name": "g"}
		s.subscribeStream("", s.stream(q), group) // as guest
		next := s.subscribeStream(tenant, q, group)
		return runs(func() { _ = next() })
	}},
	"stream publisher": {write, func(s *site, q string) probe {
		c := must(s.streams(tenant, streamclient.Options{}))
		check(c.DeclarePublisher(0, "", s.stream(q)))
		return s.fills(q, func() { _ = c.Publish(0, 0, wire10.AppendData(nil, nil)) })
	}},

	"shovel from a queue": {authorship | readQueue, func(s *site, q string) probe {
		return s.shovel(q, s.localURI(), fmt.Sprintf(`"src-queue": %q`, s.queue(q)), s.remoteURI())
	}},
	"shovel from an exchange": {authorship | readQueue | subscribing, func(s *site, q string) probe {
		return s.shovel(q, s.localURI(), fmt.Sprintf(`"src-exchange": %q, "src-exchange-key": %q`, topics, q), s.remoteURI())
	}},
	"shovel to this cluster": {authorship | publishing, func(s *site, q string) probe {
		return s.shovel(q, s.remoteURI(), fmt.Sprintf(`"src-queue": %q`, s.queue(q)), s.localURI())
	}},
	"shovel with its own logins": {0, func(s *site, q string) probe {
		return s.shovel(q, "amqp://far:far@", fmt.Sprintf(`"src-queue": %q`, s.queue(q)), s.remoteURI())
	}},
	"federation with a local upstream":  {authorship | readQueue | subscribing, func(s *site, q string) probe { return s.federate(q, s.localURI()) }},
	"federation with a remote upstream": {0, func(s *site, q string) probe { return s.federate(q, s.remoteURI()) }},
}

// moment is enough fake time for a message to arrive anywhere.
const moment = 400 * time.Millisecond

// runs probes whether f has not returned yet.
func runs(f func()) probe {
	var ended atomic.Bool
	go func() {
		f()
		ended.Store(true)
	}()
	return func() bool { return !ended.Load() }
}

// receives probes whether next gets a message with the topic. If not, it must have reported the end.
func (s *site) receives(topic string, next func() error) probe {
	var got atomic.Bool
	open := runs(func() {
		for next() == nil {
			got.Store(true)
		}
	})
	return func() bool {
		want := open()
		s.publish(topic)
		if time.Sleep(moment); got.Swap(false) != want {
			s.t.Errorf("%s: the client takes its subscription for open: %v, but got a message: %v", topic, want, !want)
		}
		return want
	}
}

// fills probes whether, after send, a queue is longer than at the last probe.
func (s *site) fills(queue string, send func()) probe {
	length := 0
	return func() bool {
		send()
		time.Sleep(moment)
		before := length
		length = must(s.access.DeclareQueue(cluster.QueueSpec{Name: queue, Passive: true})).Messages
		return length > before
	}
}

func (s *site) call(user, method string, request any) probe {
	stream := must(s.admin.NewStream(s.as(user), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/brokerd.admin.v1."+method))
	if request != nil {
		check(stream.SendMsg(request))
		check(stream.CloseSend())
	}
	var err error
	open := runs(func() {
		for err == nil {
			err = stream.RecvMsg(new(emptypb.Empty))
		}
	})
	return func() bool {
		if open() {
			return true
		}
		if code := status.Code(err); code != codes.Unauthenticated && code != codes.PermissionDenied {
			s.t.Errorf("%s has ended with %v, want a refusal", method, err)
		}
		return false
	}
}

func rpc(method string, request any) func(*site, string) probe {
	return func(s *site, _ string) probe { return s.call(operator, method, request) }
}

func tail(user string) func(*site, string) probe {
	return func(s *site, q string) probe {
		return s.call(user, "StreamService/ReadStream", &adminv1.ReadStreamRequest{Vhost: "/", Name: s.stream(q), From: "first", Follow: true})
	}
}

func (s *site) tenantURI() string { return "amqp://" + tenant + ":" + s.secrets[tenant] + "@" }

func (s *site) amqp091() *amqp.Channel {
	return must(must(s.DialAMQP(s.tenantURI() + s.node.AMQP())).Channel())
}

func consume091(kind string) func(*site, string) probe {
	return func(s *site, q string) probe {
		ch := s.amqp091()
		check(ch.Qos(10, 0, false))
		deliveries := must(ch.Consume(s.declare(q, kind), "", false, false, false, false, nil))
		return s.receives(q, func() error {
			if _, open := <-deliveries; !open {
				return io.EOF
			}
			return nil
		})
	}
}

func (s *site) amqp10() *test10.Client {
	return must(test10.Login(s.dial(s.node.AMQP()), "PLAIN", []byte("\x00"+tenant+"\x00"+s.secrets[tenant])))
}

func (s *site) receive10(source wire10.Terminus) (next func() error) {
	c := s.amqp10()
	c.Flow(must(c.Attach(wire10.Attach{Receiver: true, Source: &source})), 0, 10, false)
	return func() error { _, _, err := c.Receive(); return err }
}

func (s *site) stomp() *teststomp.Client {
	c := teststomp.New(s.dial(s.node.STOMP()))
	check(c.Send(teststomp.Frame("CONNECT|accept-version:1.2|login:"+tenant+"|passcode:"+s.secrets[tenant], "")))
	must(c.Expect("CONNECTED"))
	return c
}

func (s *site) subscribeSTOMP(prefix, name string) probe {
	c := s.stomp()
	check(c.Send(teststomp.Frame("SUBSCRIBE|id:0|destination:"+prefix+name, "")))
	return s.receives(name, func() error { _, err := c.Expect("MESSAGE"); return err })
}

func (s *site) mqtt(m mq.Connect) (*testmqtt.Client, error) {
	m.Version, m.CleanStart, m.User, m.Password = mq.V5, true, []byte(tenant), []byte(s.secrets[tenant])
	return testmqtt.Connect(s.dial(s.node.MQTT()), m)
}

func subscribeMQTT(prefix string, expiry uint32) func(*site, string) probe {
	return func(s *site, topic string) probe {
		c := must(s.mqtt(mq.Connect{Properties: mq.Properties(nil).AddNumber(mq.SessionExpiry, expiry)}))
		check(c.Subscribe(0, prefix+topic))
		return s.receives(topic, func() error { _, err := c.Receive(); return err })
	}
}

func (s *site) streams(user string, o streamclient.Options) (*streamclient.Conn, error) {
	o.User, o.Password = user, s.secrets[user]
	return streamclient.Open(s.ctx, s.dial(s.node.Stream()), o)
}

func (s *site) subscribeStream(user, stream string, properties map[string]string) (next func() error) {
	events := make(chan error, 10)
	c := must(s.streams(user, streamclient.Options{Delivered: func(uint8, ws.Chunk, []byte) { events <- nil }, Other: func(f ws.Frame) {
		if f.Key == ws.MetadataUpdate {
			events <- io.EOF
		}
	}}))
	check(c.Subscribe(0, stream, ws.Start{Kind: ws.FromFirst}, 10, properties))
	return func() error {
		select {
		case err := <-events:
			return err
		case <-c.Done():
			return io.EOF
		}
	}
}

// localURI stands for the tenant. The rights of a token cannot be recalled by its name.
func (s *site) localURI() string {
	if s.backend == token {
		return s.tenantURI()
	}
	return "amqp://"
}

// remoteURI stands for another broker, whose user keeps its rights.
func (s *site) remoteURI() string { return "amqp://far:far@" + s.node.AMQP() }

func (s *site) putParameter(component, name, value string) error {
	_, err := adminv1.NewParameterServiceClient(s.admin).PutParameter(s.as(tenant),
		&adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Vhost: "/", Component: component, Name: name, Value: value}})
	return err
}

func (s *site) shovel(name, from, source, to string) probe {
	out := s.queue(name + "out")
	check(s.putParameter("shovel", name, fmt.Sprintf(`{"src-uri": %q, %s, "dest-uri": %q, "dest-exchange": %q, "dest-exchange-key": %q}`, from, source, to, topics, out)))
	return s.fills(out, func() { s.publish(name) })
}

func (s *site) federate(name, uri string) probe {
	out := s.queue(name + "out")
	check(s.guest.ExchangeDeclare(name, "topic", true, false, false, false, nil))
	check(s.guest.QueueBind(out, name, name, false, nil))
	check(s.putParameter("federation-upstream", name, fmt.Sprintf(`{"uri": %q, "exchange": %q}`, uri, topics)))
	must(s.broker.Admin().PutPolicy(s.ctx, meta.Policy{VHost: "/", Name: name, Pattern: "^" + name + "$", Definition: fmt.Appendf(nil, `{"federation-upstream": %q}`, name)}))
	return s.fills(out, func() { s.publish(name) })
}
