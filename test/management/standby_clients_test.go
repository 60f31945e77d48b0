package management

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// channel returns the site's channel in confirm mode, and connects again if that was closed.
func (s *site) channel() *amqp.Channel {
	s.t.Helper()
	if s.ch == nil || s.ch.IsClosed() {
		conn, err := s.DialAMQP(s.Nodes[0].URL())
		s.must(err)
		s.ch, err = conn.Channel()
		s.must(err)
		s.must(s.ch.Confirm(false))
	}
	return s.ch
}

func (s *site) declare(queue, kind string, more amqp.Table) {
	s.t.Helper()
	args := amqp.Table{"x-queue-type": kind}
	maps.Copy(args, more)
	s.ok(s.channel().QueueDeclare(queue, true, false, false, false, args))
}

func (s *site) exchange(name, kind string, args amqp.Table) {
	s.t.Helper()
	s.must(s.channel().ExchangeDeclare(name, kind, true, false, false, false, args))
}

// bind gives an exchange a queue of the same name.
func (s *site) bind(name string) {
	s.t.Helper()
	s.declare(name, "classic", nil)
	s.must(s.channel().QueueBind(name, "", name, false, nil))
}

// publish sends a persistent message and waits for its confirm.
func (s *site) publish(exchange, key, body string, m amqp.Publishing) {
	s.t.Helper()
	m.DeliveryMode, m.Body = amqp.Persistent, []byte(body)
	confirm, err := s.channel().PublishWithDeferredConfirm(exchange, key, false, false, m)
	s.must(err)
	select {
	case <-confirm.Done():
	case <-time.After(time.Minute):
	}
	if !confirm.Acked() {
		s.t.Fatalf("a message to exchange %q with key %q was not confirmed", exchange, key)
	}
}

func (s *site) put(queue string, bodies ...string) {
	s.t.Helper()
	for _, body := range bodies {
		s.publish("", queue, body, amqp.Publishing{})
	}
}

// noise returns a body that cannot be compressed.
func noise(seed, size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b) // it never fails
	return string(b)
}

// get waits for a message and leaves it unacknowledged.
func (s *site) get(queue string) amqp.Delivery {
	s.t.Helper()
	for begin := time.Now(); ; settle() {
		d, ok, err := s.channel().Get(queue, false)
		if s.must(err); ok {
			return d
		}
		if time.Since(begin) > 10*time.Second {
			s.t.Fatalf("%s has no message", queue)
		}
	}
}

// take empties a queue, waiting a while for n messages. It appends mark to the redelivered bodies.
func (s *site) take(queue string, n int, mark string) (bodies []string) {
	s.t.Helper()
	for begin := time.Now(); ; {
		d, ok, err := s.channel().Get(queue, true)
		switch s.must(err); {
		case ok && d.Redelivered:
			bodies = append(bodies, string(d.Body)+mark)
		case ok:
			bodies = append(bodies, string(d.Body))
		case len(bodies) >= n || time.Since(begin) > 5*time.Second:
			return bodies
		default:
			settle()
		}
	}
}

// expect empties a queue and compares its bodies.
func (s *site) expect(queue string, want ...string) {
	s.t.Helper()
	if got := s.take(queue, len(want), ""); !slices.Equal(got, want) {
		s.t.Errorf("%s: got %d messages %.12q, want %d %.12q", queue, len(got), got[:min(10, len(got))], len(want), want[:min(10, len(want))])
	}
}

// expectFlags is expect where exactly the bodies with a star are redelivered.
func (s *site) expectFlags(queue string, want ...string) {
	s.t.Helper()
	s.equal(queue, s.take(queue, len(want), "*"), want)
}

// read returns the messages of a stream as OFFSET=BODY.
func (s *site) read(stream string) (list []string) {
	s.t.Helper()
	ch := s.channel()
	s.must(ch.Qos(100, 0, false))
	deliveries, err := ch.Consume(stream, stream, false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	s.must(err)
	time.Sleep(time.Second)
	s.must(ch.Cancel(stream, false))
	for d := range deliveries {
		list = append(list, fmt.Sprintf("%v=%s", d.Headers["x-stream-offset"], d.Body))
	}
	return list
}

func (s *site) dialStream() (*client.Conn, error) {
	nc, err := s.Dial(s.ctx, s.Nodes[0].Stream())
	if err != nil {
		return nil, err
	}
	return client.Open(s.ctx, nc, client.Options{Confirmed: func(uint8, []uint64) {}})
}

// appendAs publishes to a stream as the publisher "writer", with ids from first on.
func (s *site) appendAs(stream string, first uint64, bodies ...string) {
	s.t.Helper()
	c, err := s.dialStream()
	s.must(err)
	defer c.Abort()
	s.must(c.DeclarePublisher(0, "writer", stream))
	for i, body := range bodies {
		m, err := amqp10.NewMessage([]byte(body)).MarshalBinary()
		s.must(err)
		s.must(c.Publish(0, first+uint64(i), m))
		settle()
	}
}

// dialMQTT connects with a persistent session, or with a clean one if id is empty.
func (s *site) dialMQTT(id string) (*testmqtt.Client, error) {
	return testmqtt.Dial(s.Nodes[0].MQTT(), wiremqtt.Connect{Version: wiremqtt.V311, ClientID: []byte(id), CleanStart: id == "",
		User: []byte("guest"), Password: []byte("guest")})
}

// device runs f with an MQTT connection.
func (s *site) device(id string, f func(*testmqtt.Client)) {
	s.t.Helper()
	c, err := s.dialMQTT(id)
	s.must(err)
	f(c)
	s.must(c.Close())
	settle()
}

func (s *site) publishMQTT(topic, payload string, retain bool) {
	s.t.Helper()
	s.device("", func(c *testmqtt.Client) {
		m := wiremqtt.Publish{ID: 1, Message: wiremqtt.Message{Topic: []byte(topic), Payload: []byte(payload), QoS: 1, Retain: retain}}
		s.must(c.Send(m.Append(nil, c.Version)))
		s.ok(c.Await(wiremqtt.TypePuback))
	})
}

// received returns the payloads that reach a client within a second.
func (s *site) received(c *testmqtt.Client) (payloads []string) {
	s.t.Helper()
	time.Sleep(time.Second)
	s.must(c.Send(wiremqtt.AppendEmpty(nil, wiremqtt.TypePingreq)))
	for {
		p, err := c.Next()
		if s.must(err); p.Type == wiremqtt.TypePingresp {
			return payloads
		}
		var m wiremqtt.Publish
		s.must(m.Parse(p, c.Version))
		payloads = append(payloads, string(m.Payload))
	}
}

// retained returns the sorted payloads that a new subscriber gets.
func (s *site) retained(filter string) (payloads []string) {
	s.t.Helper()
	s.device("", func(c *testmqtt.Client) {
		s.must(c.Subscribe(0, filter))
		payloads = s.received(c)
	})
	slices.Sort(payloads)
	return payloads
}

// admits checks that a client of each protocol can log in, or that none can.
func (s *site) admits(want bool) {
	s.t.Helper()
	n := s.Nodes[0]
	for protocol, err := range map[string]error{"AMQP 1.0": s.login10(), "AMQP 0-9-1": errorOf(s.DialAMQP(n.URL())),
		"MQTT": errorOf(s.dialMQTT("")), "stream": errorOf(s.dialStream()), "STOMP": s.loginSTOMP()} {
		if (err == nil) != want {
			s.t.Errorf("%s: the login returned %v; want it admitted: %t", protocol, err, want)
		}
	}
}

func (s *site) loginSTOMP() error {
	nc, err := s.Dial(s.ctx, s.Nodes[0].STOMP())
	if err != nil {
		return err
	}
	defer nc.Close()
	_ = nc.SetDeadline(time.Now().Add(time.Minute)) // a closed socket fails the write, too
	if _, err := io.WriteString(nc, "CONNECT\naccept-version:1.2\nhost:/\nlogin:guest\npasscode:guest\n\n\x00"); err != nil {
		return err
	}
	answer := make([]byte, 200)
	n, err := io.ReadAtLeast(nc, answer, len("CONNECTED"))
	if err == nil && !strings.HasPrefix(string(answer), "CONNECTED") {
		err = fmt.Errorf("got %q", answer[:n])
	}
	return err
}

// login10 also begins a session, because AMQP 1.0 refuses a connection after opening it.
func (s *site) login10() error {
	nc, err := s.Dial(s.ctx, s.Nodes[0].AMQP())
	if err != nil {
		return err
	}
	defer nc.Close()
	c, err := amqp10.NewConn(s.ctx, nc, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	if err != nil {
		return err
	}
	return errorOf(c.NewSession(s.ctx, nil))
}
