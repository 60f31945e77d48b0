//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/coder/websocket"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/teststomp"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestWebSocketListeners passes messages between both versions of AMQP over WebSockets behind a
// proxy, with and without TLS. STOMP has no proxy, and requires the certificates that browsers lack.
func TestWebSocketListeners(t *testing.T) {
	t.Parallel()
	must := func(err error) { t.Helper(); testmust.Succeed(t, err) }
	b, ca, roots := &member{broker: newBroker(t)}, newAuthority(t, t.TempDir(), "clients"), x509.NewCertPool()
	roots.AddCert(ca.cert)
	cert, key := ca.issue("guest")
	plain, secure, stomps := testnet.FreeAddress(t), testnet.FreeAddress(t), testnet.FreeAddress(t)
	for k, v := range map[string]string{
		"web_amqp.listen": plain, "web_amqp.tls.listen": secure, "websocket.tls.cert": cert, "websocket.tls.key": key,
		"amqp.proxy_protocol.trusted": "127.0.0.1", "amqp.proxy_protocol.listeners": "web_amqp",
		"amqp.anonymous_user": "guest", "amqp.anonymous_pass": "guest", "amqp.mechanisms": "PLAIN,ANONYMOUS",
		"stomp.tls.listen": stomps, "stomp.cert_login": "true", "stomp.default_user": "nobody",
		"amqp.tls.cert": cert, "amqp.tls.key": key, "amqp.tls.ca": ca.file, "amqp.tls.client_certs": "require",
	} {
		b.set(k, v)
	}
	b.start()
	testwait.Until(t, "all listeners are open", func() bool { _, err := b.ctl("status"); return err == nil })
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	proxy := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			nc, err := net.Dial(network, address)
			if err == nil {
				_, err = nc.Write([]byte("PROXY TCP4 127.0.0.7 127.0.0.1 7 443\r\n"))
			}
			return nc, err
		}}}
	for _, url := range []string{"ws://" + plain, "wss://" + secure} {
		dial := func(origin ...string) net.Conn {
			c, _, err := websocket.Dial(ctx, url+"/ws", &websocket.DialOptions{HTTPClient: proxy, Subprotocols: []string{"amqp"}, HTTPHeader: http.Header{"Origin": origin}})
			must(err)
			return websocket.NetConn(ctx, c, websocket.MessageBinary)
		}
		anonymous := &amqp10.ConnOptions{SASLType: amqp10.SASLTypeAnonymous()}
		if _, err := amqp10.NewConn(ctx, dial("https://foreign.example"), anonymous); err == nil || !strings.Contains(err.Error(), "mechanism") {
			t.Errorf("anonymous login of a foreign page: %v, want that it is not offered", err)
		}
		older, err := amqp.Open(dial(), amqp.Config{Vhost: "/", SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: "guest"}}})
		must(err)
		ch := openChannel(t, older)
		declare(t, ch, "q")
		newer, err := amqp10.NewConn(ctx, dial(), anonymous)
		must(err)
		session, err := newer.NewSession(ctx, nil)
		must(err)
		receiver, err := session.NewReceiver(ctx, "/queues/q", nil)
		must(err)
		for n := 1; n <= 1e6; n *= 10 {
			body := bytes.Repeat([]byte("abc"), n)
			must(ch.Publish("", "q", false, false, amqp.Publishing{Body: body}))
			m, err := receiver.Receive(ctx, nil)
			if must(err); !bytes.Equal(m.GetData(), body) {
				t.Fatalf("%s: the message of %d bytes has changed", url, len(body))
			}
			must(receiver.AcceptMessage(ctx, m))
		}
		if out, err := b.ctl("list_connections"); !strings.Contains(out, "127.0.0.7") {
			t.Errorf("no client has the address that the proxy has announced: %v\n%s", err, out)
		}
		must(session.Close(ctx))
		must(older.Close())
	}

	pair, err := tls.LoadX509KeyPair(cert, key)
	must(err)
	nc, err := tls.Dial("tcp", stomps, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}})
	must(err)
	defer nc.Close()
	c := teststomp.New(nc)
	must(c.Send(teststomp.Frame("CONNECT", "")))
	_, err = c.Expect("CONNECTED")
	must(err)
}
