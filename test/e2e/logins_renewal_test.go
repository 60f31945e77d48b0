//go:build e2e

package e2e

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	ws "github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testtoken"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// renewalToken returns a token of 40 KB that may read the given queues and write everywhere.
func renewalToken(p *testtoken.Provider, queues string, expires time.Time) string {
	return p.Token(testtoken.Claims{"sub": "ann", "scope": "rabbitmq.write:*/* rabbitmq.read:*/" + queues, "exp": expires, "pad": strings.Repeat("x", 30000)})
}

// soonExpiring leaves a slow machine time to present the token.
func soonExpiring() time.Time { return time.Now().Add(8 * time.Second).Truncate(time.Second) }

// TestLoginRenewal renews a token with one that may read less, and then with one that expires.
func TestLoginRenewal(t *testing.T) {
	t.Parallel()
	streams := testnet.FreeAddress(t)
	b, _, p := startWithProviders(t, "auth.oauth2.leeway=0", "stream.listen="+streams)
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	own, later := b.channel(), time.Now().Add(time.Hour)
	declare(t, own, "kept")
	declare(t, own, "lost")
	prepared(own.QueueDeclare("log", true, false, false, false, amqp.Table{"x-queue-type": "stream"}))
	token := renewalToken(p, "*", later)

	conn := prepared(b.login("", token))
	ch, closed := prepared(conn.Channel()), conn.NotifyClose(make(chan *amqp.Error, 1))
	cancelled := ch.NotifyCancel(make(chan string, 2))
	prepared(ch.Consume("kept", "kept", false, false, false, false, nil))
	prepared(ch.Consume("lost", "lost", false, false, false, false, nil))

	conn10 := prepared(amqp10.Dial(ctx, "amqp://"+b.addr, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("any", token)}))
	defer conn10.Close()
	receiver := prepared(prepared(conn10.NewSession(ctx, nil)).NewReceiver(ctx, "/queues/lost", nil))
	session := prepared(conn10.NewSession(ctx, nil))
	requests := prepared(session.NewSender(ctx, "/management", &amqp10.SenderOptions{Name: "pair"}))
	prepared(session.NewReceiver(ctx, "/management", &amqp10.ReceiverOptions{Name: "pair", Credit: 10}))

	dropped := make(chan struct{}, 10)
	reader := prepared(streamclient.Dial(ctx, streams, streamclient.Options{Password: token, Other: func(f ws.Frame) {
		if f.Key == ws.MetadataUpdate {
			dropped <- struct{}{}
		}
	}}))
	defer reader.Abort()
	prepared(0, reader.Subscribe(1, "log", ws.Start{Kind: ws.FromFirst}, 1, nil))

	renew := func(token string) {
		prepared(0, conn.UpdateSecret(token, "test"))
		prepared(0, requests.Send(ctx, &amqp10.Message{Value: []byte(token),
			Properties: &amqp10.MessageProperties{MessageID: "1", Subject: new("PUT"), To: new("/auth/tokens")}}, nil))
		prepared(0, reader.Do(ws.SASLAuthenticate, "PLAIN", []byte("\x00\x00"+token)))
	}
	renew(renewalToken(p, "kept", later))
	testwait.Until(t, "the queue lost has no consumers", func() bool { return len(cancelled) > 0 && declare(t, own, "lost").Consumers == 0 })
	if len(cancelled) != 1 || <-cancelled != "lost" || declare(t, own, "kept").Consumers != 1 {
		t.Error("exactly the consumers of the queue lost should be cancelled")
	}
	if _, err := receiver.Receive(ctx, nil); !strings.Contains(fmt.Sprint(err), "unauthorized-access") {
		t.Errorf("the AMQP 1.0 receiver: %v", err)
	}
	testwait.Closed(t, "the subscription is dropped", dropped)

	for _, c := range []testtoken.Claims{{"sub": "bob", "scope": "rabbitmq.read:*/*"}, {"sub": "ann", "scope": "rabbitmq.read:other/*"}} {
		if err := prepared(b.login("", token)).UpdateSecret(p.Token(c), "test"); !strings.Contains(fmt.Sprint(err), "530") {
			t.Errorf("renewal with %v: %v", c, err)
		}
	}

	end := soonExpiring()
	extended := prepared(b.login("", renewalToken(p, "*", end)))
	prepared(0, extended.UpdateSecret(token, "test"))
	renew(renewalToken(p, "kept", end))
	testwait.Closed(t, "the stream connection is closed", reader.Done())
	testwait.Closed(t, "the AMQP 1.0 connection is closed", conn10.Done())
	testwait.Until(t, "the AMQP 0-9-1 connection is closed", conn.IsClosed)
	t.Logf("closed %v after the expiry", time.Since(end))
	if got := fmt.Sprint(<-closed, conn10.Err()); strings.Count(got, "expired") != 2 || !mayPublish(extended, "", "") {
		t.Errorf("got %s, or the renewed connection has lost its rights", got)
	}
}

func TestLoginExpiryAsInRabbitMQ(t *testing.T) {
	t.Parallel()
	b, _, p := startWithProviders(t, "auth.oauth2.leeway=0", "auth.close_expired=false")
	declare(t, b.channel(), "q")
	conn := prepared(b.login("", renewalToken(p, "*", soonExpiring())))
	deliveries := prepared(prepared(conn.Channel()).Consume("q", "", true, false, false, false, nil))
	prepared(b.proc.Line(0, "credentials have expired"))
	if mayPublish(conn, "", "q") || !mayPublish(b.dial(), "", "q") || (<-deliveries).RoutingKey != "q" {
		t.Error("want publishing refused and the consumer served")
	}
	if prepared(0, conn.UpdateSecret(renewalToken(p, "*", time.Now().Add(time.Hour)), "test")); !mayPublish(conn, "", "q") {
		t.Error("a renewal does not restore the rights")
	}
}

// TestLoginByMQTTAndSTOMP logs in with a large token that expires, and checks the uses of MQTT's
// client ID.
func TestLoginByMQTTAndSTOMP(t *testing.T) {
	t.Parallel()
	mqtt, stomp := testnet.FreeAddress(t), testnet.FreeAddress(t)
	b, s, p := startWithProviders(t, "auth.oauth2.leeway=0", "mqtt.listen="+mqtt, "stomp.listen="+stomp)
	// talk returns a function that reads until the broker closes the connection.
	talk := func(address, text string) func() string {
		conn := prepared(net.Dial("tcp", address))
		prepared(0, conn.SetDeadline(time.Now().Add(patience)))
		prepared(io.WriteString(conn, text))
		return func() string {
			defer conn.Close()
			return string(prepared(io.ReadAll(conn)))
		}
	}
	field := func(s string) string { return string(binary.BigEndian.AppendUint16(nil, uint16(len(s)))) + s }
	packet := func(kind byte, body string) string {
		return string(binary.AppendUvarint([]byte{kind}, uint64(len(body)))) + body
	}
	connect := func(id, name, password string) string {
		return packet(0x10, field("MQTT")+"\x05\xc2\x00\x00\x00"+field(id)+field(name)+field(password))
	}
	publish := func(topic string) string { return packet(0x30, field(topic)+"\x00") }

	token := renewalToken(p, "*", soonExpiring())
	byMQTT, bySTOMP := talk(mqtt, connect("c0", "", token)), talk(stomp, "CONNECT\naccept-version:1.2\nhost:/\nlogin:\npasscode:"+token+"\n\n\x00")
	if got := byMQTT(); !strings.Contains(got, "\xa0") || !strings.Contains(got, "expired") {
		t.Errorf("MQTT: got %q", got)
	}
	if got := bySTOMP(); !strings.HasPrefix(got, "CONNECTED") || !strings.Contains(got, "expired") {
		t.Errorf("STOMP: got %q", got)
	}
	b.prints("brokerctl set_topic_permissions guest amq.topic '^{client_id}$' ''")
	for name, password := range map[string]string{"guest": "guest", "ann": "service-secret"} {
		if got := talk(mqtt, connect("c1", name, password)+publish("c1")+publish("private"))(); !strings.Contains(got, "topic 'private'") {
			t.Errorf("%s: got %q, want only the second topic refused", name, got)
		}
	}
	if s.saw("/user client_id=c1") != 1 || s.saw("variable_map.client_id=c1") != 2 {
		t.Error("the service lacks the client ID")
	}
}
