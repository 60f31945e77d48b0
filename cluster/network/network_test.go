package network

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestListenRefuses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca := newAuthority(t)
	for _, c := range []struct {
		name    string
		options Options
		err     error
		texts   []string
	}{
		{"no authentication", Options{Node: "a", Listen: "0.0.0.0:0"}, ErrInsecure, []string{"0.0.0.0:0", "cluster.secret", "cluster.tls"}},
		{"TLS that nobody needs", Options{Node: "a", Listen: "0.0.0.0:0", TLS: ca.valid(t), TLSOptional: true}, ErrInsecure, nil},
		{"secret that nobody needs", Options{Node: "a", Listen: "0.0.0.0:0", Secret: testSecret, FormerSecret: []byte{}}, ErrInsecure, nil},
		{"no node", Options{}, ErrOption, []string{"node id is empty"}},
		{"long node", Options{Node: strings.Repeat("x", 65)}, ErrOption, []string{"65 bytes", "64"}},
		{"odd name", Options{Node: "a", Name: "x\ny"}, ErrOption, []string{"node name", `"x\ny"`}},
		{"advertised port", Options{Node: "a", Listen: "127.0.0.1:0", Advertise: "host:0"}, ErrOption, []string{"cluster.advertise", "host:0"}},
		{"advertised everywhere", Options{Node: "a", Listen: "127.0.0.1:0", Advertise: "0.0.0.0:1"}, ErrOption, []string{"cluster.advertise", "0.0.0.0:1"}},
		{"no key file", Options{Node: "a", TLS: &TLSOptions{CAFile: ca.valid(t).CAFile}}, ErrOption, []string{"cluster.tls.cert"}},
		{"server only", Options{Node: "a", TLS: ca.issue(t, dir, 3, time.Now().Add(time.Hour), both()[:1])}, nil, []string{"cluster.tls.cert", "good for client and server"}},
	} {
		n, err := Listen(c.options)
		if err == nil {
			shut(t, n)
			t.Errorf("%s: no error", c.name)
			continue
		}
		if c.err != nil && !errors.Is(err, c.err) {
			t.Errorf("%s: want %v, got %v", c.name, c.err, err)
		}
		for _, text := range c.texts {
			if !strings.Contains(err.Error(), text) {
				t.Errorf("%s: no %q in %q", c.name, text, err)
			}
		}
	}
}

func TestAdvertised(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ listen, advertise, host string }{
		{"127.0.0.1:0", "", "127.0.0.1"},
		{"localhost:0", "", "localhost"},
		{"127.0.0.1:0", "broker-1", "broker-1"},
		{"127.0.0.1:0", "broker-1:99", "broker-1:99"},
		{"0.0.0.0:0", "", ""},
	} {
		n := open(t, Options{Node: "a", Listen: c.listen, Advertise: c.advertise, Secret: testSecret})
		host, port, err := net.SplitHostPort(n.Advertised())
		if err != nil {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		if c.host == "" {
			if host == "" || net.ParseIP(host).IsUnspecified() {
				t.Errorf("%+v: advertises %s", c, n.Advertised())
			}
			continue
		}
		want := c.host
		if !strings.Contains(want, ":") {
			want = fmt.Sprintf("%s:%d", want, n.Addr().(*net.TCPAddr).Port)
		}
		if n.Advertised() != want {
			t.Errorf("%+v: advertises %s, want %s (port %s)", c, n.Advertised(), want, port)
		}
	}
}

// trusting adds another authority to those of o.
func trusting(t *testing.T, o *TLSOptions, other *authority) *TLSOptions {
	t.Helper()
	own, err := os.ReadFile(o.CAFile)
	if err != nil {
		t.Fatal(err)
	}
	both := append(own, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.cert.Raw})...)
	if err := os.WriteFile(o.CAFile, both, 0o600); err != nil {
		t.Fatal(err)
	}
	return o
}

func TestProbe(t *testing.T) {
	t.Parallel()
	ca, other := newAuthority(t), newAuthority(t)
	newSecret := []byte("the secret that comes after it")
	cluster := func(id string) func() string { return func() string { return id } }
	for _, c := range []struct {
		name   string
		caller Options
		called Options
		err    error
		texts  []string
		logged string // by the one that was called
	}{
		{name: "open", caller: Options{Node: "a"}, called: Options{Node: "b"}},
		{name: "secret", caller: Options{Node: "a", Secret: testSecret}, called: Options{Node: "b", Secret: testSecret}},
		{name: "TLS", caller: Options{Node: "a", TLS: ca.valid(t)}, called: Options{Node: "b", TLS: ca.valid(t)}},
		{name: "TLS and secret", caller: Options{Node: "a", Secret: testSecret, TLS: ca.valid(t)}, called: Options{Node: "b", Secret: testSecret, TLS: ca.valid(t)}},
		{name: "joining", caller: Options{Node: "a", Secret: testSecret}, called: Options{Node: "b", Secret: testSecret, ClusterID: cluster("c1")}},
		{name: "new secret to the former", caller: Options{Node: "a", Secret: newSecret, FormerSecret: testSecret}, called: Options{Node: "b", Secret: testSecret}},
		{name: "former secret to the new", caller: Options{Node: "a", Secret: testSecret}, called: Options{Node: "b", Secret: newSecret, FormerSecret: testSecret}},
		{name: "first secret", caller: Options{Node: "a", Secret: testSecret, FormerSecret: []byte{}}, called: Options{Node: "b"}},
		{name: "optional TLS to none", caller: Options{Node: "a", Secret: testSecret, TLS: ca.valid(t), TLSOptional: true}, called: Options{Node: "b", Secret: testSecret}},
		{name: "none to optional TLS", caller: Options{Node: "a", Secret: testSecret}, called: Options{Node: "b", Secret: testSecret, TLS: ca.valid(t), TLSOptional: true}},
		{name: "everything new", caller: Options{Node: "a", Secret: newSecret, FormerSecret: testSecret, TLS: ca.valid(t), TLSOptional: true}, called: Options{Node: "b", Secret: testSecret}},
		{name: "new authority", caller: Options{Node: "a", TLS: trusting(t, ca.valid(t), other)}, called: Options{Node: "b", TLS: trusting(t, other.valid(t), ca)}},
		{name: "neither secret", caller: Options{Node: "a", Secret: newSecret, FormerSecret: []byte("another one")}, called: Options{Node: "b", Secret: testSecret},
			err: ErrWrongSecret, logged: "wrong cluster secret"},
		{name: "wrong secret", caller: Options{Node: "a", Secret: []byte("another one")}, called: Options{Node: "b", Secret: testSecret},
			err: ErrWrongSecret, texts: []string{"cluster.secret"}, logged: "wrong cluster secret"},
		{name: "wrong secret in TLS", caller: Options{Node: "a", Secret: []byte("another one"), TLS: ca.valid(t)}, called: Options{Node: "b", Secret: testSecret, TLS: ca.valid(t)},
			err: ErrWrongSecret, logged: "wrong cluster secret"},
		{name: "foreign cluster", caller: Options{Node: "a", ClusterID: cluster("c2")}, called: Options{Node: "b", ClusterID: cluster("c1")},
			err: ErrForeignCluster, texts: []string{"c1", "c2"}, logged: "foreign cluster"},
		{name: "version", caller: Options{Node: "a", versions: versions{maxProtocol + 1, maxProtocol + 2}}, called: Options{Node: "b"},
			err: ErrVersion, texts: []string{fmt.Sprintf("%d to %d", maxProtocol+1, maxProtocol+2)}, logged: "incompatible version"},
		{name: "copy", caller: Options{Node: "a"}, called: Options{Node: "a"}, err: ErrCopy, logged: "copy of this node"},
		{name: "TLS to plain", caller: Options{Node: "a", TLS: ca.valid(t)}, called: Options{Node: "b"},
			err: ErrTLS, texts: []string{"the other node has no cluster.tls"}, logged: "the other node uses TLS"},
		{name: "plain to TLS", caller: Options{Node: "a"}, called: Options{Node: "b", TLS: ca.valid(t)},
			err: ErrTLS, texts: []string{"requires TLS"}, logged: "the other node has no cluster.tls"},
		{name: "other authority", caller: Options{Node: "a", TLS: other.valid(t)}, called: Options{Node: "b", TLS: ca.valid(t)},
			err: ErrTLS, logged: "cluster TLS"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var log logged
			c.called.Name, c.called.Release, c.called.Logger = "beta", "2.1", log.logger()
			called, caller := serve(t, c.called), open(t, c.caller)
			id, err := caller.Probe(timeout(t), called.Addr().String())
			if c.err == nil {
				want := Identity{Node: "b", Name: "beta", Cluster: called.options.ClusterID(), Address: called.Addr().String(), Release: "2.1", Protocol: maxProtocol}
				if err != nil || id != want {
					t.Fatalf("got %+v, %v; want %+v", id, err, want)
				}
				if known, ok := caller.Identity("b"); !ok || known != want {
					t.Errorf("the book has %+v, %v", known, ok)
				}
				testwait.Until(t, "the other has the caller's address", func() bool {
					at, ok := called.Address("a")
					return ok && at == caller.Advertised()
				})
				return
			}
			if !errors.Is(err, c.err) {
				t.Fatalf("want %v, got %v", c.err, err)
			}
			for _, text := range append(c.texts, called.Addr().String()) {
				if !strings.Contains(err.Error(), text) {
					t.Errorf("no %q in %q", text, err)
				}
			}
			if _, ok := caller.Address("b"); ok {
				t.Error("the other is in the book")
			}
			testwait.Until(t, "the other logs "+c.logged, func() bool {
				return strings.Contains(strings.Join(log.all(), ""), c.logged)
			})
		})
	}
}

// relay passes on what two connections say to each other until one of them ends.
func relay(a, b net.Conn) {
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		_, _ = io.Copy(a, b)
		a.Close()
	}()
	_, _ = io.Copy(b, a)
	b.Close()
	<-answered
}

// An attacker with a certificate of the authority, but without the secret, cannot stand between two
// nodes: the proofs name the TLS session, and the attacker's two sessions differ.
func TestRelayBetweenTLSSessionsFails(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	secured := func(node string) Options { return Options{Node: node, Secret: testSecret, TLS: ca.valid(t)} }
	a, b := open(t, secured("a")), serve(t, secured("b"))
	evil, err := newCertificates(*ca.valid(t), a.log)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := tls.Listen("tcp", "127.0.0.1:0", evil.config())
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		in, err := ln.Accept()
		if err != nil {
			return
		}
		defer in.Close()
		out, err := tls.Dial("tcp", b.Addr().String(), evil.config())
		if err != nil {
			return
		}
		relay(in, out)
	}()
	if _, err := a.Probe(timeout(t), ln.Addr().String()); !errors.Is(err, ErrWrongSecret) {
		t.Errorf("want ErrWrongSecret, got %v", err)
	}
	<-done
}

// A certificate that runs out while the node is up is refused from then on, by both sides.
func TestExpiredCertificate(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	dir := t.TempDir()
	stale := ca.issue(t, dir, 5, time.Now().Add(-time.Minute), both())
	if _, err := Listen(Options{Node: "a", Listen: "127.0.0.1:0", TLS: stale}); err == nil || !strings.Contains(err.Error(), "expired") {
		t.Errorf("Listen with an expired certificate: %v", err)
	}
	wantRefused(t, ca, stale)
}

// A certificate that the authority has signed for a user, good for clients only, makes its holder
// no node.
func TestCertificateOfUser(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	wantRefused(t, ca, ca.issue(t, t.TempDir(), 6, time.Now().Add(time.Hour), both()[1:]))
}

// wantRefused fails the test unless a node of the authority refuses one that shows a certificate
// which cannot be loaded, in both directions.
func wantRefused(t *testing.T, ca *authority, shown *TLSOptions) {
	t.Helper()
	good, bad := serve(t, Options{Node: "a", TLS: ca.valid(t)}), serve(t, Options{Node: "b", TLS: ca.valid(t)})
	if _, err := shown.load(); err == nil {
		t.Fatal("the certificate was loaded")
	}
	bad.certificates.mu.Lock()
	bad.certificates.loaded.pair = mustPair(t, shown)
	bad.certificates.mu.Unlock()
	for _, c := range []struct{ from, to *Network }{{good, bad}, {bad, good}} {
		if _, err := c.from.Probe(timeout(t), c.to.Addr().String()); !errors.Is(err, ErrTLS) {
			t.Errorf("from %s to %s: want ErrTLS, got %v", c.from.options.Node, c.to.options.Node, err)
		}
	}
}

// Renewed files are used without a restart, and files that do not fit together, as in the middle of
// a renewal, do no harm.
func TestCertificatesAreReadAgain(t *testing.T) {
	t.Parallel()
	first, second := newAuthority(t), newAuthority(t)
	dir := t.TempDir()
	a := serve(t, Options{Node: "a", TLS: first.issue(t, dir, 2, time.Now().Add(time.Hour), both())})
	old, renewed := open(t, Options{Node: "b", TLS: first.valid(t)}), open(t, Options{Node: "c", TLS: second.valid(t)})
	probe := func(n *Network) error {
		_, err := n.Probe(timeout(t), a.Addr().String())
		return err
	}
	if err := probe(old); err != nil {
		t.Fatal(err)
	}
	if err := probe(renewed); !errors.Is(err, ErrTLS) {
		t.Fatalf("before: want ErrTLS, got %v", err)
	}
	writePEM(t, filepath.Join(dir, "cert.pem"), "NONSENSE", []byte("x"))
	if err := probe(old); err != nil {
		t.Errorf("in the middle: %v", err)
	}
	second.issue(t, dir, 1234567, time.Now().Add(time.Hour), both())
	if err := probe(renewed); err != nil {
		t.Errorf("after: %v", err)
	}
	if err := probe(old); !errors.Is(err, ErrTLS) {
		t.Errorf("after, old authority: want ErrTLS, got %v", err)
	}
}

// A node that trusts all of its machine calls no other machine.
func TestInsecureStaysOnTheMachine(t *testing.T) {
	t.Parallel()
	host, err := localHost()
	if err != nil || net.ParseIP(host) == nil || net.ParseIP(host).IsLoopback() {
		t.Skipf("no address but loopback: %s, %v", host, err)
	}
	ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Skipf("no listener on %s: %v", host, err)
	}
	defer ln.Close()
	a := open(t, Options{Node: "a"})
	if _, err := a.Probe(timeout(t), ln.Addr().String()); !errors.Is(err, ErrInsecure) {
		t.Errorf("want ErrInsecure, got %v", err)
	}
}

func TestProbeOfSomethingElse(t *testing.T) {
	t.Parallel()
	a := open(t, Options{Node: "a", Secret: testSecret, DialTimeout: 300 * time.Millisecond})
	for name, behave := range map[string]func(net.Conn){
		"says nothing":  func(c net.Conn) { _, _ = io.Copy(io.Discard, c) },
		"closes":        func(net.Conn) {},
		"says nonsense": func(c net.Conn) { _, _ = c.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n")) },
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			if c, err := ln.Accept(); err == nil {
				behave(c)
				c.Close()
			}
		}()
		if _, err := a.Probe(timeout(t), ln.Addr().String()); !errors.Is(err, ErrHandshake) {
			t.Errorf("%s: want ErrHandshake, got %v", name, err)
		}
		ln.Close()
		<-done
	}
	for _, address := range []string{"", "host", "host:0", ":7672", "host:70000"} {
		if _, err := a.Probe(timeout(t), address); !errors.Is(err, ErrOption) {
			t.Errorf("address %q: want ErrOption, got %v", address, err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := a.Probe(ctx, "127.0.0.1:1"); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
	shut(t, a)
	if _, err := a.Probe(timeout(t), "127.0.0.1:1"); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: want ErrClosed, got %v", err)
	}
}

// A caller that is silent, slow or talks nonsense takes no place for good and keeps out no caller
// from elsewhere; at no time are there more handshakes than allowed.
func TestHostileCallers(t *testing.T) {
	t.Parallel()
	a := serve(t, Options{Node: "a", Secret: testSecret})
	_, hello := newParty(t, "evil", "", "").hello(kindRaft, "")
	var wg sync.WaitGroup
	var conns []net.Conn
	for i := range 3 * maxHandshakes {
		c, err := net.Dial("tcp", a.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
		switch i % 4 {
		case 0: // silent
		case 1: // stops in the middle
			_, _ = c.Write(hello[:20])
		case 2: // garbage
			_, _ = c.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
		case 3: // slow
			wg.Go(func() {
				for _, b := range hello {
					if _, err := c.Write([]byte{b}); err != nil {
						return
					}
				}
			})
		}
	}
	a.mu.Lock()
	handshakes := a.handshakes
	a.mu.Unlock()
	if handshakes > maxHandshakesFrom {
		t.Errorf("%d handshakes with one address at once", handshakes)
	}
	if other := "192.0.2.7"; a.beginHandshake(other) {
		a.endHandshake(other)
	} else {
		t.Error("one address keeps another one out")
	}
	for _, c := range conns {
		c.Close()
	}
	wg.Wait()
	testwait.Until(t, "the handshakes have ended", func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.handshakes == 0 && len(a.handshakesFrom) == 0 && len(a.conns) == 0
	})
	b := open(t, Options{Node: "b", Secret: testSecret})
	if _, err := b.Probe(timeout(t), a.Addr().String()); err != nil {
		t.Errorf("a good caller afterwards: %v", err)
	}
}

// Close does not wait for callers that never say who they are.
func TestCloseDuringHandshakes(t *testing.T) {
	t.Parallel()
	a := serve(t, Options{Node: "a", Secret: testSecret})
	c, err := net.Dial("tcp", a.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	testwait.Until(t, "the handshake has begun", func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.handshakes == 1
	})
	shut(t, a)
	if err := a.Close(timeout(t)); !errors.Is(err, ErrClosed) {
		t.Errorf("second Close: %v", err)
	}
	if _, err := a.Conn("x"); !errors.Is(err, ErrClosed) {
		t.Errorf("Conn after Close: %v", err)
	}
}

func TestRepeatedFailuresAreLoggedOncePerMinute(t *testing.T) {
	t.Parallel()
	now := time.Unix(0, 0)
	l := &limiter{now: func() time.Time { return now }, last: map[string]time.Time{}, failing: map[string]time.Time{}}
	if !l.allow("a") || l.allow("a") || !l.allow("b") {
		t.Error("the first is logged, the second is not, another address is")
	}
	now = now.Add(logInterval)
	if !l.allow("a") || l.allow("a") {
		t.Error("after a minute, one is logged again")
	}
	for i := range 10 * logKeys {
		l.allow(fmt.Sprint(i))
	}
	if len(l.last) > logKeys {
		t.Errorf("%d addresses are remembered", len(l.last))
	}
	now = now.Add(logInterval)
	if !l.allow("new") {
		t.Error("nothing is logged any more after a flood")
	}
	if l.failed("node") {
		t.Error("the first failure is logged: the node may just be starting")
	}
	now = now.Add(failingFor)
	if !l.failed("node") || l.failed("node") {
		t.Error("a failure that lasts is logged once")
	}
	l.worked("node")
	now = now.Add(logInterval)
	if l.failed("node") {
		t.Error("the first failure after a success is logged")
	}

	var log logged
	a := serve(t, Options{Node: "a", Secret: testSecret, Logger: log.logger()})
	b := open(t, Options{Node: "b", Secret: []byte("wrong")})
	for range 5 {
		if _, err := b.Probe(timeout(t), a.Addr().String()); !errors.Is(err, ErrWrongSecret) {
			t.Fatal(err)
		}
	}
	shut(t, a)
	if got := len(log.all()); got != 1 {
		t.Errorf("%d lines for five refusals: %q", got, log.all())
	}
}

// TestCopyIsLogged tells a node that finds itself, as in a list of all first members and by way of
// a proxy, from one that finds its copy.
func TestCopyIsLogged(t *testing.T) {
	t.Parallel()
	var log logged
	a := serve(t, Options{Node: "a", Logger: log.logger()})
	copied := serve(t, Options{Node: "a"})
	if _, err := a.Probe(timeout(t), a.Addr().String()); !errors.Is(err, ErrSelf) || len(log.all()) > 0 {
		t.Errorf("a node finds itself: %v, log %q", err, log.all())
	}
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		in, err := proxy.Accept()
		if err != nil {
			return
		}
		defer in.Close()
		if out, err := net.Dial("tcp", a.Addr().String()); err == nil {
			relay(in, out)
		}
	}()
	if _, err := a.Probe(timeout(t), proxy.Addr().String()); !errors.Is(err, ErrSelf) || len(log.all()) > 0 {
		t.Errorf("a node finds itself behind a proxy: %v, log %q", err, log.all())
	}
	<-done
	if _, err := a.Probe(timeout(t), copied.Addr().String()); !errors.Is(err, ErrCopy) || len(log.all()) != 1 {
		t.Errorf("a node finds its copy: %v, log %q", err, log.all())
	}
}
