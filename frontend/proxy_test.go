package frontend

import (
	"crypto/tls"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func trusting(networks ...string) Options {
	var o Options
	for _, n := range networks {
		o.ProxyTrusted = append(o.ProxyTrusted, netip.MustParsePrefix(n))
	}
	return o
}

// announce returns a header for a client at from.
func announce(version byte, from string) []byte {
	h := proxyproto.HeaderProxyFromAddrs(version, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(from)),
		net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddrPort(from).Addr(), 5672)))
	b, err := h.Format()
	check(err)
	return b
}

// TestProxyProtocol connects as a trusted proxy does. The user guest may only log in from this
// machine.
func TestProxyProtocol(t *testing.T) {
	newUser(t, "remote")
	local, err := (&proxyproto.Header{Version: 2, Command: proxyproto.LOCAL, TransportProtocol: proxyproto.UNSPEC}).Format()
	check(err)
	for _, test := range []struct {
		name   string
		header []byte
		user   string
		peer   string // empty: refused
	}{
		{"v1", announce(1, "203.0.113.5:1234"), "remote", "203.0.113.5:1234"},
		{"v2", announce(2, "203.0.113.5:1234"), "remote", "203.0.113.5:1234"},
		{"v2 IPv6", announce(2, "[2001:db8::5]:1234"), "remote", "[2001:db8::5]:1234"},
		{"guest from afar", announce(1, "203.0.113.5:1234"), "guest", ""},
		{"guest from the proxy's machine", announce(2, "127.0.0.1:1234"), "guest", "127.0.0.1:1234"},
		{"guest from IPv6 loopback", announce(1, "[::1]:1234"), "guest", "[::1]:1234"},
		{"the proxy itself", local, "remote", "127.0.0.1:"},
		{"guest from nowhere", local, "guest", ""},
		{"unknown", []byte("PROXY UNKNOWN\r\n"), "guest", ""},
	} {
		for _, secure := range []bool{false, true} {
			name := test.name
			if secure {
				name += " over TLS"
			}
			t.Run(name, func(t *testing.T) {
				s := startTLS(t, trusting("10.0.0.0/8", "127.0.0.0/8"), tls.NoClientCert)
				c := s.dialProxied(secure, test.header)
				if !secure { // header and protocol header come together
					c.Raw(append(test.header, wire.ProtocolHeader...))
				} else {
					c.Raw([]byte(wire.ProtocolHeader))
				}
				testfront.Expect[*wire.ConnectionStart](c, 0)
				start := testfront.StartOk()
				start.Response = []byte("\x00" + test.user + "\x00" + test.user)
				c.Send(0, start)
				if test.peer == "" {
					c.ExpectClose(0, "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details see the broker logfile.", 0)
					return
				}
				testfront.Expect[*wire.ConnectionTune](c, 0)
				c.Send(0, &testfront.UsualTune)
				c.Send(0, &wire.ConnectionOpen{VirtualHost: "/"})
				testfront.Expect[*wire.ConnectionOpenOk](c, 0)
				if d := s.only(); !strings.HasPrefix(d.Peer, test.peer) {
					t.Errorf("connection %+v, want peer %s", d, test.peer)
				}
			})
		}
	}
}

// remoteConn comes from another machine.
type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 9), Port: 1} }

// TestProxyElsewhere has a trusted proxy on another machine announce a client on its own loopback,
// which is not ours.
func TestProxyElsewhere(t *testing.T) {
	s := startServer(t, trusting("10.0.0.0/8"))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	nc, err := net.Dial("tcp", l.Addr().String())
	check(err)
	defer nc.Close()
	served, err := l.Accept()
	check(err)
	s.ServeConn(AMQP, nil, remoteConn{served})
	c := &testfront.Client{T: t, Conn: nc, Patience: 30 * time.Second}
	c.Raw(append(announce(1, "127.0.0.1:1234"), wire.ProtocolHeader...))
	testfront.Expect[*wire.ConnectionStart](c, 0)
	c.Send(0, testfront.StartOk())
	c.ExpectClose(0, "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details see the broker logfile.", 0)
}

// dialProxied connects as a proxy; with TLS the header is sent ahead of it.
func (s *testServer) dialProxied(secure bool, header []byte) *testfront.Client {
	s.T.Helper()
	addrs := s.Addrs("AMQP", false)
	if secure {
		addrs = s.Addrs("AMQP", true)
	}
	nc, err := net.Dial("tcp", addrs[0].String())
	if err != nil {
		s.T.Fatal(err)
	}
	if secure {
		_, err := nc.Write(header)
		check(err)
		nc = tls.Client(nc, clientTLS(""))
	}
	s.T.Cleanup(func() { _ = nc.Close() })
	return &testfront.Client{T: s.T, Conn: nc, Patience: 30 * time.Second}
}

// TestProxyProtocolRefused has clients announce themselves without being trusted, and proxies send
// what is no header.
func TestProxyProtocolRefused(t *testing.T) {
	for _, test := range []struct {
		name    string
		trusted []string
		sent    string
		log     string
	}{
		{"spoofed v1", nil, string(announce(1, "127.0.0.1:1")), "PROXY protocol from an address that is not trusted"},
		{"spoofed v2", []string{"10.0.0.0/8"}, string(announce(2, "127.0.0.1:1")), "PROXY protocol from an address that is not trusted"},
		{"no header", []string{"127.0.0.1/32"}, wire.ProtocolHeader, "sent no header of the PROXY protocol"},
		{"damaged header", []string{"127.0.0.1/32"}, "PROXY TCP4 1.2.3.4\r\n", "header of the PROXY protocol"},
		{"too long", []string{"127.0.0.1/32"}, "PROXY " + strings.Repeat("x", 200), "header of the PROXY protocol"},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := startServer(t, trusting(test.trusted...))
			c := s.Dial()
			c.Raw([]byte(test.sent))
			if len(test.trusted) == 0 || test.trusted[0] != "127.0.0.1/32" {
				for len(c.Buf) < len(wire.ProtocolHeader) {
					check(c.Fill())
				}
				if string(c.Buf) != wire.ProtocolHeader {
					t.Errorf("answered with %q", c.Buf)
				}
				c.Buf = nil
			}
			c.ExpectEnd()
			testwait.Until(t, "logged", func() bool {
				return strings.Contains(s.logs.String(), test.log)
			})
		})
	}
}

// TestSilentProxy connects from a trusted address and says nothing.
func TestSilentProxy(t *testing.T) {
	t.Parallel()
	o := trusting("127.0.0.1/32")
	o.HandshakeTimeout = 100 * time.Millisecond
	s := startServer(t, o)
	s.Dial().ExpectEnd()
}
