package network

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/machine"
)

const (
	defaultListen      = "127.0.0.1:7672"
	defaultDialTimeout = 3 * time.Second
	shortSecret        = 16 // bytes; a shorter one may be guessed from a handshake
)

// Options configure a Network.
type Options struct {
	Node    string // id of this node; required, see Identity
	Name    string // display name
	Release string // of this software

	// ClusterID returns the node's cluster id, or "" if it has none yet. It is called for each
	// handshake, possibly concurrently, and must not block. It may be nil.
	ClusterID func() string

	Listen string // host:port, port 0 for any free one; "" is 127.0.0.1:7672
	// Advertise is the host or host:port at which other nodes reach the listener. The default is
	// the listen address, or an address of this machine if that is a wildcard.
	Advertise string

	Secret []byte      // empty for none; not retained
	TLS    *TLSOptions // nil for none

	// These allow a rolling change of Secret or TLS. FormerSecret, unless nil, is also accepted and
	// tried; if empty, it matches nodes without a secret. TLSOptional also accepts and tries
	// connections without TLS.
	FormerSecret []byte
	TLSOptional  bool

	// Budget counts and bounds the bodies that packed connections remember. It may be nil.
	Budget *budget.Budget

	// Machine opens the sockets.
	Machine machine.Machine

	// BookFile is the path of the address book, or "" to keep it in memory only. It must not be
	// shared with another Network.
	BookFile string

	// FailureTimeout is how long a watched node's heartbeats must be missing for it to be silent.
	// The default is DefaultFailureTimeout.
	FailureTimeout time.Duration

	DialTimeout time.Duration // includes the handshake; default 3 s, at most 5 s
	Logger      *slog.Logger  // nil is slog.Default()

	// Only tests set these.
	versions versions      // protocols to speak; zero is what this release speaks
	beat     time.Duration // gRPC ping interval; the default is beatEvery
	resolver *net.Resolver // nil is that of the system
}

func (o Options) withDefaults() Options {
	if o.ClusterID == nil {
		o.ClusterID = func() string { return "" }
	}
	o.Listen = cmp.Or(o.Listen, defaultListen)
	if o.DialTimeout <= 0 {
		o.DialTimeout = defaultDialTimeout
	}
	o.DialTimeout = min(o.DialTimeout, handshakeTimeout) // the other side waits no longer
	if o.FailureTimeout <= 0 {
		o.FailureTimeout = DefaultFailureTimeout
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.beat = cmp.Or(o.beat, beatEvery)
	o.versions = cmp.Or(o.versions, versions{minProtocol, maxProtocol})
	return o
}

// insecure reports whether unauthenticated nodes are accepted.
func (o Options) insecure() bool {
	return (len(o.Secret) == 0 || o.FormerSecret != nil && len(o.FormerSecret) == 0) && (o.TLS == nil || o.TLSOptional)
}

// advertised returns the address to announce for a listener.
func (o Options) advertised(listener net.Addr) (string, error) {
	at, ok := listener.(*net.TCPAddr)
	if !ok {
		return "", fmt.Errorf("%w: cluster.listen %s: not TCP", ErrOption, o.Listen)
	}
	port := strconv.Itoa(at.Port)
	if o.Advertise != "" {
		address := o.Advertise
		if _, _, err := net.SplitHostPort(address); err != nil {
			address = net.JoinHostPort(address, port)
		}
		if err := checkAddress(address); err != nil {
			return "", fmt.Errorf("%w: cluster.advertise: %w", ErrOption, err)
		}
		return address, nil
	}
	if host, _, err := net.SplitHostPort(o.Listen); err == nil && host != "" && net.ParseIP(host) == nil {
		return net.JoinHostPort(host, port), nil // a name outlives the address behind it
	}
	if !at.IP.IsUnspecified() {
		return at.String(), nil
	}
	host, err := localHost()
	if err != nil {
		return "", fmt.Errorf("%w: cluster.listen %s is no address that others can call, and none was found: set cluster.advertise: %w", ErrOption, o.Listen, err)
	}
	return net.JoinHostPort(host, port), nil
}

// localHost returns this machine's outbound IP address, or else its host name. It sends nothing:
// connecting a UDP socket to a documentation address (RFC 5737, RFC 3849) only looks up the route.
func localHost() (string, error) {
	for _, far := range []string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		c, err := net.Dial("udp", far)
		if err != nil {
			continue
		}
		local, ok := c.LocalAddr().(*net.UDPAddr)
		if err := c.Close(); err == nil && ok && !local.IP.IsUnspecified() {
			return local.IP.String(), nil
		}
	}
	return os.Hostname()
}

// checkAddress verifies that address is a host:port that can be dialed.
func checkAddress(address string) error {
	if len(address) > maxAddress {
		return fmt.Errorf("address of %d bytes, more than %d", len(address), maxAddress)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("address %q is not host:port: %w", address, err)
	}
	if host == "" {
		return fmt.Errorf("address %q has no host", address)
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		return fmt.Errorf("address %q stands for all addresses of a machine, name one", address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("address %q has no port from 1 to 65535", address)
	}
	return nil
}
