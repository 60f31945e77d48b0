package frontend

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// made are certificates for all tests: of the node "n1" and the clients "guest", "certified" and
// "nobody".
var made = sync.OnceValue(func() *certs.Created {
	c, err := certs.Create(certs.Request{Dir: filepath.Join(testDir, "certs"), Nodes: []string{"n1"}, Clients: []string{"guest", "certified", "nobody"},
		Hosts: []string{"localhost", "127.0.0.1"}, Valid: time.Hour})
	check(err)
	return c
})

// startTLS is startServer with a TLS listener.
func startTLS(t *testing.T, o Options, auth tls.ClientAuthType) *testServer {
	t.Helper()
	s := startServer(t, o)
	c := made()
	src, err := certs.Load(certs.Options{Field: "amqp.tls", Cert: c.Nodes[0].Cert, Key: c.Nodes[0].Key, CA: c.CA, ClientAuth: auth})
	check(err)
	if err := s.Listen(t.Context(), AMQP, src.Config(), "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	return s
}

// clientTLS is the configuration of a client, with the certificate of user unless that is empty.
func clientTLS(user string) *tls.Config {
	c := made()
	ca, err := os.ReadFile(c.CA)
	check(err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "n1"}
	config.RootCAs.AppendCertsFromPEM(ca)
	for _, p := range c.Clients {
		if p.Name == user {
			pair, err := tls.LoadX509KeyPair(p.Cert, p.Key)
			check(err)
			config.Certificates = []tls.Certificate{pair}
		}
	}
	return config
}

func (s *testServer) dialTLS(config *tls.Config) *testfront.Client {
	s.T.Helper()
	nc, err := tls.Dial("tcp", s.Addrs("AMQP", true)[0].String(), config)
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = nc.Close() })
	return &testfront.Client{T: s.T, Conn: nc, Patience: 30 * time.Second}
}

// only returns the one connection there is. A client may know that it is open a moment before the
// server lists it.
func (s *testServer) only() Connection {
	s.T.Helper()
	var list []Connection
	testwait.Until(s.T, "one connection", func() bool {
		list = s.Connections()
		return len(list) == 1
	})
	return list[0]
}

// TestTLS moves messages of all sizes in both directions, in chunks that do not match records.
func TestTLS(t *testing.T) {
	for name, version := range map[string]uint16{"TLS 1.2": tls.VersionTLS12, "TLS 1.3": tls.VersionTLS13} {
		t.Run(name, func(t *testing.T) {
			s := startTLS(t, Options{}, tls.NoClientCert)
			config := clientTLS("")
			config.MaxVersion = version
			c := s.dialTLS(config)
			c.Shake(testfront.UsualTune, testfront.AllCapabilities)
			if d := s.only(); d.TLSVersion != name || d.TLSCipher == "" || d.Certificate != "" || d.Mechanism != "PLAIN" {
				t.Errorf("connection: %+v", d)
			}
			c.Channel(1)
			c.Send(1, &wire.QueueDeclare{Exclusive: true})
			q := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
			c.Send(1, &wire.BasicConsume{Queue: q, NoAck: true})
			testfront.Expect[*wire.BasicConsumeOk](c, 1)
			var frames []byte
			var bodies []string
			for i, size := range []int{0, 1, 100, 5_000, 16_000, 70_000, 300_000, 1_000_000, 10, 0} {
				body := strings.Repeat(string(rune('a'+i)), size)
				bodies = append(bodies, body)
				frames = append(frames, testfront.Publish(1, "", q, body)...)
			}
			go func() {
				for size := 1; len(frames) > 0; size = size*3 + 1 {
					n := min(size, len(frames))
					_, _ = c.Conn.Write(frames[:n])
					frames = frames[n:]
				}
			}()
			for i, want := range bodies {
				testfront.Expect[*wire.BasicDeliver](c, 1)
				if _, got := c.Content(1); got != want {
					t.Fatalf("body %d has %d bytes, want %d", i, len(got), len(want))
				}
			}
			c.Sync(1)
			// A client that leaves without a word is noticed by the end of TLS.
			check(c.Conn.Close())
			testwait.Until(t, "gone", func() bool { return len(s.Connections()) == 0 })
		})
	}
}

// TestExternal logs in by certificate, with an independent client.
func TestExternal(t *testing.T) {
	newUser(t, "certified")
	s := startTLS(t, Options{}, tls.VerifyClientCertIfGiven)
	dial := func(user string) error {
		conn, err := amqp.DialConfig("amqps://"+s.Addrs("AMQP", true)[0].String(), amqp.Config{
			SASL: []amqp.Authentication{&amqp.ExternalAuth{}}, TLSClientConfig: clientTLS(user)})
		if err != nil {
			return err
		}
		defer conn.Close()
		ch, err := conn.Channel()
		if err != nil {
			return err
		}
		q, err := ch.QueueDeclare("", false, true, true, false, nil)
		if err != nil {
			return err
		}
		if err := ch.PublishWithContext(t.Context(), "", q.Name, true, false, amqp.Publishing{Body: []byte("hello"), UserId: user}); err != nil {
			return err
		}
		testwait.Until(t, "delivered", func() bool {
			m, ok, err := ch.Get(q.Name, true)
			return err == nil && ok && string(m.Body) == "hello"
		})
		if d := s.only(); d.User != user || d.Mechanism != "EXTERNAL" || d.Certificate != "CN="+user {
			t.Errorf("connection: %+v", d)
		}
		return nil
	}
	if err := dial("certified"); err != nil {
		t.Error(err)
	}
	testwait.Until(t, "gone", func() bool { return len(s.Connections()) == 0 })
	if err := dial("guest"); err != nil { // from this machine
		t.Error(err)
	}
	if err := dial("nobody"); err == nil || !strings.Contains(err.Error(), "403") && !strings.Contains(err.Error(), "ACCESS_REFUSED") {
		t.Errorf("certificate of an unknown user: %v", err)
	}
	if err := dial(""); err == nil || !strings.Contains(err.Error(), "SASL") {
		t.Errorf("no certificate: %v", err)
	}
}

// TestExternalWithoutCertificate names the mechanism although it was not offered.
func TestExternalWithoutCertificate(t *testing.T) {
	s := startTLS(t, Options{}, tls.VerifyClientCertIfGiven)
	plain, secure := s.Dial(), s.dialTLS(clientTLS(""))
	for _, c := range []*testfront.Client{plain, secure} {
		c.Raw([]byte(wire.ProtocolHeader))
		if m := testfront.Expect[*wire.ConnectionStart](c, 0); m.Mechanisms != "AMQPLAIN PLAIN" {
			t.Errorf("mechanisms %q", m.Mechanisms)
		}
		start := testfront.StartOk()
		start.Mechanism, start.Response = "EXTERNAL", []byte("guest")
		c.Send(0, start)
		c.ExpectEnd()
	}
	c := s.dialTLS(clientTLS("guest"))
	c.Raw([]byte(wire.ProtocolHeader))
	if m := testfront.Expect[*wire.ConnectionStart](c, 0); m.Mechanisms != "AMQPLAIN PLAIN EXTERNAL" {
		t.Errorf("mechanisms %q", m.Mechanisms)
	}
}

func TestUserFrom(t *testing.T) {
	uri := &url.URL{Scheme: "spiffe", Host: "example", Path: "/app"}
	name := pkix.Name{CommonName: "common", Organization: []string{"org"}}
	subject, err := asn1.Marshal(name.ToRDNSequence())
	check(err)
	full := &x509.Certificate{Subject: name, RawSubject: subject, DNSNames: []string{"dns", "other"},
		EmailAddresses: []string{"e@mail"}, URIs: []*url.URL{uri}}
	for from, want := range map[transport.UserFrom]string{transport.UserFromCN: "common", transport.UserFromDN: "CN=common,O=org", transport.UserFromDNS: "dns", transport.UserFromEmail: "e@mail", transport.UserFromURI: uri.String()} {
		if got, err := from.User(full); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", from, got, err, want)
		}
		if got, err := from.User(&x509.Certificate{}); err == nil {
			t.Errorf("%s: got %q of an empty certificate", from, got)
		}
	}
	if _, err := New(Options{UserFrom: "ip"}, nil, nil); err == nil {
		t.Error("UserFrom ip is accepted")
	}
}

// TestClientCertificateRequired refuses clients without a certificate, and such that speak no TLS
// or an old one.
func TestClientCertificateRequired(t *testing.T) {
	s := startTLS(t, Options{}, tls.RequireAndVerifyClientCert)
	old := clientTLS("guest")
	old.MinVersion, old.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	for name, config := range map[string]*tls.Config{"none": clientTLS(""), "old": old} {
		nc, err := tls.Dial("tcp", s.Addrs("AMQP", true)[0].String(), config)
		if err == nil { // with TLS 1.3 a client learns it when it reads
			_, err = nc.Read(make([]byte, 1))
			_ = nc.Close()
		}
		if err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	nc, err := net.Dial("tcp", s.Addrs("AMQP", true)[0].String())
	check(err)
	c := &testfront.Client{T: t, Conn: nc, Patience: 30 * time.Second}
	c.Raw([]byte(wire.ProtocolHeader))
	for err == nil { // TLS may say goodbye in its own way
		_, err = nc.Read(make([]byte, 64))
	}
	testwait.Until(t, "logged", func() bool {
		return strings.Contains(s.logs.String(), "client does not speak TLS on this port, but AMQP")
	})
	_ = nc.Close()
	s.dialTLS(clientTLS("guest")).Shake(testfront.UsualTune, testfront.AllCapabilities)
}

// TestSilentTLSClient has clients connect that never begin TLS: they keep no other client waiting,
// count as handshakes, and are dropped.
func TestSilentTLSClient(t *testing.T) {
	t.Parallel()
	connect := func(address net.Addr) (silent []net.Conn) {
		for range 2 {
			nc, err := net.Dial("tcp", address.String())
			check(err)
			t.Cleanup(func() { _ = nc.Close() })
			silent = append(silent, nc)
		}
		return silent
	}
	patient := startTLS(t, Options{HandshakeTimeout: time.Hour, MaxHandshakes: 3}, tls.NoClientCert)
	connect(patient.Addrs("AMQP", true)[0])
	patient.dialTLS(clientTLS("")).Shake(testfront.UsualTune, testfront.AllCapabilities)

	s := startTLS(t, Options{HandshakeTimeout: 50 * time.Millisecond, MaxHandshakes: 3}, tls.NoClientCert)
	for _, nc := range connect(s.Addrs("AMQP", true)[0]) {
		check(nc.SetReadDeadline(time.Now().Add(testwait.Patience)))
		if n, err := nc.Read(make([]byte, 1)); n != 0 || isTimeout(err) {
			t.Errorf("silent client: read %d, %v; want the end", n, err)
		}
	}
	testwait.Until(t, "free of handshakes", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.handshakes == 0
	})
}

// TestReloadKeepsConnections exchanges the certificate while a client is connected.
func TestReloadKeepsConnections(t *testing.T) {
	one, other := newServedPair(t), newServedPair(t)
	s := startServer(t, Options{})
	config := &tls.Config{}
	current := one
	var mu sync.Mutex
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		mu.Lock()
		defer mu.Unlock()
		return current.Config().GetConfigForClient(new(tls.ClientHelloInfo))
	}
	check(s.Listen(t.Context(), AMQP, config, "127.0.0.1:0"))
	insecure := &tls.Config{InsecureSkipVerify: true}
	before := s.dialTLS(insecure)
	before.Shake(testfront.UsualTune, testfront.AllCapabilities)
	mu.Lock()
	current = other
	mu.Unlock()
	after := s.dialTLS(insecure)
	after.Shake(testfront.UsualTune, testfront.AllCapabilities)
	a, b := before.Conn.(*tls.Conn).ConnectionState().PeerCertificates[0], after.Conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
	if bytes.Equal(a.Raw, b.Raw) {
		t.Error("new clients see the old certificate")
	}
	before.Channel(1)
	before.Sync(1)
}

func newServedPair(t *testing.T) *certs.Source {
	t.Helper()
	c, err := certs.Create(certs.Request{Dir: t.TempDir(), Nodes: []string{"n1"}, Valid: time.Hour})
	check(err)
	return newServedPairOf(c.Nodes[0])
}

func newServedPairOf(p certs.Pair) *certs.Source {
	src, err := certs.Load(certs.Options{Field: "amqp.tls", Cert: p.Cert, Key: p.Key})
	check(err)
	return src
}
