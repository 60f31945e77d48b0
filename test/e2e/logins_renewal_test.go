//go:build e2e

package e2e

import (
	"context"
	"fmt"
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
func soonExpiring() time.Time { return time.Now().Add(4 * time.Second).Truncate(time.Second) }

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
	if len(cancelled) != 1 || <-cancelled != "lost" || declare(t, own, "lost").Consumers != 0 || declare(t, own, "kept").Consumers != 1 {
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
