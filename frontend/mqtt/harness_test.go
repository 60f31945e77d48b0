package mqtt_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// site is a node as one test uses it.
type site struct {
	*testing.T
	*node.Node
	host *testcluster.Node
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func start(t *testing.T, edit ...func(*config.Config)) site {
	return siteAt(t, testcluster.StartOne(t, append(edit, func(c *config.Config) { c.MQTT.Listen = []string{"127.0.0.1:0"} })...))
}

func siteAt(t *testing.T, n *testcluster.Node) site { return site{t, n.Node(), n} }

func (s site) stop() { s.ok(s.host.Stop()) }

// restarted starts a stopped node.
func (s site) restarted() site {
	s.ok(s.host.Start())
	s.Node = s.host.Node()
	return s
}

// startCluster returns the nodes a, b and c.
func startCluster(t *testing.T, edit ...func(*config.Config)) (all []site) {
	c := testcluster.Start(t, 0, edit...)
	for _, name := range []string{"a", "b", "c"} {
		all = append(all, siteAt(t, must(c.Add(func(c *config.Config) { c.Node.Name = name }))))
	}
	c.AwaitLinks()
	return all
}

func (s site) admin() *cluster.Access { return must(s.Broker().Act(s.Context(), nil, "/")) }

func (s site) ok(err error) {
	s.Helper()
	testmust.Succeed(s.T, err)
}

// equal compares values as they print.
func (s site) equal(what string, got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Fatalf("%s: got %.300s, want %.300s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (s site) fails(err error, reason mq.Reason, text string) {
	s.Helper()
	if e, ok := errors.AsType[*mq.Error](err); !ok || e.Reason != reason || !strings.Contains(e.Text, text) {
		s.Fatalf("got the error %v, want reason code 0x%02X with %q", err, reason, text)
	}
}

// option changes a CONNECT, which by default has version 5, a clean start and the user guest.
type option func(*mq.Connect)

func version(v mq.Version) option { return func(m *mq.Connect) { m.Version = v } }

func property(id mq.PropertyID, n uint32) option {
	return func(m *mq.Connect) { m.Properties = m.Properties.AddNumber(id, n) }
}

// resuming asks for a session that outlasts the connection.
func resuming(m *mq.Connect) {
	m.CleanStart, m.Properties = false, m.Properties.AddNumber(mq.SessionExpiry, 3600)
}

// client is a connection whose methods fail the test.
type client struct {
	*testmqtt.Client
	s site
}

func (s site) try(id string, options ...option) (client, error) {
	m := mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")}
	for _, o := range options {
		o(&m)
	}
	c, err := testmqtt.Dial(s.ProtocolAddrs("mqtt", false)[0], m)
	if err == nil {
		s.Cleanup(func() { _ = c.Close() })
	}
	return client{c, s}, err
}

func (s site) dial(id string, options ...option) client {
	s.Helper()
	c, err := s.try(id, options...)
	s.ok(err)
	return c
}

func (c client) subscribe(o mq.Options, filters ...string) client {
	c.s.Helper()
	c.s.ok(c.Subscribe(o, filters...))
	return c
}

func message(topic, payload string, qos uint8) mq.Message {
	return mq.Message{Topic: []byte(topic), Payload: []byte(payload), QoS: qos}
}

// send writes a PUBLISH without waiting for an answer.
func (c client) send(id uint16, m mq.Message) {
	c.s.Helper()
	c.s.ok(c.Send((&mq.Publish{Message: m, ID: id}).Append(nil, c.Version)))
}

func (c client) ack(t mq.Type, id uint16) {
	c.s.Helper()
	c.s.ok(c.Send(mq.Ack{Type: t, ID: id}.Append(nil, c.Version)))
}

func (c client) await(t mq.Type, id uint16) mq.Reason {
	c.s.Helper()
	a, err := c.Await(t)
	c.s.ok(err)
	c.s.equal("packet id", a.ID, id)
	return a.Reason
}

// publish sends a message, completes its flow, and returns the reason of the first answer.
func (c client) publish(m mq.Message) (r mq.Reason) {
	c.s.Helper()
	if c.send(1, m); m.QoS > 0 {
		r = c.await(mq.TypePublish+mq.Type(m.QoS), 1)
	}
	if m.QoS == 2 && !r.Failed() {
		c.ack(mq.TypePubrel, 1)
		c.await(mq.TypePubcomp, 1)
	}
	return r
}

// expect reads a PUBLISH, and does not acknowledge it.
func (c client) expect(topic, payload string, qos uint8) mq.Publish {
	c.s.Helper()
	m, err := c.Receive()
	c.s.ok(err)
	c.s.equal("message", []any{string(m.Topic), string(m.Payload), m.QoS}, []any{topic, payload, qos})
	return m
}

// ping checks that the connection is open and that no other packet is under way.
func (c client) ping() {
	c.s.Helper()
	c.s.ok(c.Send(mq.AppendEmpty(nil, mq.TypePingreq)))
	_, err := c.Expect(mq.TypePingresp)
	c.s.ok(err)
}

// end returns the error of the next read, which must not yield a packet.
func (c client) end() error {
	c.s.Helper()
	p, err := c.Next()
	if err == nil {
		c.s.Fatalf("got %v, want the end of the connection", p.Type)
	}
	return err
}

// disconnect returns once the server has closed the connection.
func (c client) disconnect() {
	c.s.Helper()
	c.ack(mq.TypeDisconnect, 0)
	_ = c.end()
}
