package protocols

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

// mqttSite is a node as one test uses it.
type mqttSite struct {
	*testing.T
	*node.Node
	host *testcluster.Node
}

func startMQTT(t *testing.T, edit ...func(*config.Config)) mqttSite {
	return mqttSiteAt(t, testcluster.StartOne(t, append(edit, func(c *config.Config) { c.MQTT.Listen = []string{"127.0.0.1:0"} })...))
}

func mqttSiteAt(t *testing.T, n *testcluster.Node) mqttSite { return mqttSite{t, n.Node(), n} }

func (s mqttSite) stop() { s.ok(s.host.Stop()) }

// restarted starts a stopped node.
func (s mqttSite) restarted() mqttSite {
	s.ok(s.host.Start())
	s.Node = s.host.Node()
	return s
}

// startMQTTCluster returns the nodes a, b and c.
func startMQTTCluster(t *testing.T, edit ...func(*config.Config)) (all []mqttSite) {
	c := testcluster.Start(t, 0, append(edit, testcluster.Patient)...)
	for _, name := range []string{"a", "b", "c"} {
		all = append(all, mqttSiteAt(t, must(c.Add(func(c *config.Config) { c.Node.Name = name }))))
	}
	c.AwaitLinks()
	return all
}

func (s mqttSite) admin() *cluster.Access { return must(s.Broker().Act(s.Context(), nil, "/")) }

func (s mqttSite) ok(err error) {
	s.Helper()
	testmust.Succeed(s.T, err)
}

// equal compares values as they print.
func (s mqttSite) equal(what string, got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Fatalf("%s: got %.300s, want %.300s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (s mqttSite) fails(err error, reason mq.Reason, text string) {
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

// mqttClient is a connection whose methods fail the test.
type mqttClient struct {
	*testmqtt.Client
	s mqttSite
}

func (s mqttSite) try(id string, options ...option) (mqttClient, error) {
	m := mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")}
	for _, o := range options {
		o(&m)
	}
	c, err := testmqtt.Dial(s.ProtocolAddrs("mqtt", false)[0], m)
	if err == nil {
		s.Cleanup(func() { _ = c.Close() })
	}
	return mqttClient{c, s}, err
}

func (s mqttSite) dial(id string, options ...option) mqttClient {
	s.Helper()
	c, err := s.try(id, options...)
	s.ok(err)
	return c
}

func (c mqttClient) subscribe(o mq.Options, filters ...string) mqttClient {
	c.s.Helper()
	c.s.ok(c.Subscribe(o, filters...))
	return c
}

func message(topic, payload string, qos uint8) mq.Message {
	return mq.Message{Topic: []byte(topic), Payload: []byte(payload), QoS: qos}
}

// send writes a PUBLISH without waiting for an answer.
func (c mqttClient) send(id uint16, m mq.Message) {
	c.s.Helper()
	c.s.ok(c.Send((&mq.Publish{Message: m, ID: id}).Append(nil, c.Version)))
}

func (c mqttClient) ack(t mq.Type, id uint16) {
	c.s.Helper()
	c.s.ok(c.Send(mq.Ack{Type: t, ID: id}.Append(nil, c.Version)))
}

func (c mqttClient) await(t mq.Type, id uint16) mq.Reason {
	c.s.Helper()
	a, err := c.Await(t)
	c.s.ok(err)
	c.s.equal("packet id", a.ID, id)
	return a.Reason
}

// publish sends a message, completes its flow, and returns the reason of the first answer.
func (c mqttClient) publish(m mq.Message) (r mq.Reason) {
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
func (c mqttClient) expect(topic, payload string, qos uint8) mq.Publish {
	c.s.Helper()
	m, err := c.Receive()
	c.s.ok(err)
	c.s.equal("message", []any{string(m.Topic), string(m.Payload), m.QoS}, []any{topic, payload, qos})
	return m
}

// ping checks that the connection is open and that no other packet is under way.
func (c mqttClient) ping() {
	c.s.Helper()
	c.s.ok(c.Send(mq.AppendEmpty(nil, mq.TypePingreq)))
	_, err := c.Expect(mq.TypePingresp)
	c.s.ok(err)
}

// end returns the error of the next read, which must not yield a packet.
func (c mqttClient) end() error {
	c.s.Helper()
	p, err := c.Next()
	if err == nil {
		c.s.Fatalf("got %v, want the end of the connection", p.Type)
	}
	return err
}

// disconnect returns once the server has closed the connection.
func (c mqttClient) disconnect() {
	c.s.Helper()
	c.ack(mq.TypeDisconnect, 0)
	_ = c.end()
}
