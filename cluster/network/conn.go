package network

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/dial"
)

const (
	handshakeTimeout = 5 * time.Second
	closeTimeout     = time.Second // for the other side to read why it was refused
	userTimeout      = 5 * time.Second
)

// conn is a connection that has completed its handshake. Its receiver must close it.
type conn struct {
	net.Conn // raw, or TLS over raw
	raw      net.Conn
	network  *Network
	peer     Identity
	run      [runSize]byte // of the peer's process
	standing standing      // of that process at the time of the handshake
	began    time.Time     // the end of the handshake
	cluster  string        // this node's cluster id at the time of the handshake
	secure   bool          // encrypted

	// Set by dialNode under Network.mu; zero for other connections.
	route *route
	kind  kind

	works     bool // see kind.works; it never changes
	grpc      bool // of kindGRPC; likewise
	campaigns bool // of kindRaft, and dialed by the peer; likewise

	read    atomic.Uint64 // total bytes read; grpcLink.watch uses it to detect a dead peer
	burst   burst
	once    sync.Once
	onClose func() // called once, by Close; may be nil
}

// Read implements net.Conn and counts the bytes.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(uint64(n))
	return n, err
}

// SyscallConn implements syscall.Conn, with errors.ErrUnsupported for a connection with TLS.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if s, ok := c.raw.(syscall.Conn); ok && !c.secure {
		return s.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// Close closes the socket immediately. Buffered data is still sent, but no TLS alert, which could
// block on a hung connection.
func (c *conn) Close() error {
	err := c.kill()
	c.once.Do(func() {
		if c.onClose != nil {
			c.onClose()
		}
	})
	return err
}

// kill closes the socket. The owner sees an error and must still call Close.
func (c *conn) kill() error {
	c.network.drop(c)
	return c.raw.Close()
}

// tune sets the socket up for a link between nodes.
func tune(c net.Conn) error {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	return errors.Join(t.SetNoDelay(true), dial.LimitSilence(t, userTimeout))
}

// prefixed is a connection whose first byte was already read.
type prefixed struct {
	net.Conn
	first []byte
}

func (p *prefixed) Read(b []byte) (int, error) {
	if len(p.first) > 0 && len(b) > 0 {
		n := copy(b, p.first)
		p.first = p.first[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}

// tlsRecord begins a TLS handshake.
const tlsRecord = 0x16

// secureAccepted performs TLS on an accepted connection. If only one side uses TLS, it sends a
// plaintext refusal.
func (n *Network) secureAccepted(ctx context.Context, raw net.Conn) (net.Conn, error) {
	var first [1]byte
	if _, err := io.ReadFull(raw, first[:]); err != nil {
		return nil, err
	}
	c := &prefixed{raw, first[:]}
	switch {
	case n.certificates == nil && first[0] == tlsRecord:
		_, err := raw.Write(refusal(codeTLSMissing, n.options.versions))
		return nil, errors.Join(fmt.Errorf("%w: the other node uses TLS: set cluster.tls here, too", ErrTLS), err)
	case n.certificates == nil:
		return c, nil
	case first[0] == magic[0] && n.options.TLSOptional:
		return c, nil
	case first[0] == magic[0]:
		_, err := raw.Write(refusal(codeTLSRequired, n.options.versions))
		return nil, errors.Join(fmt.Errorf("%w: the other node has no cluster.tls: set it there, too", ErrTLS), err)
	}
	t := tls.Server(c, n.certificates.config())
	if err := t.HandshakeContext(ctx); err != nil {
		return nil, tlsError(err)
	}
	return t, nil
}

// secureDialed performs TLS on a dialed connection, unless plain is set or TLS is off.
func (n *Network) secureDialed(ctx context.Context, raw net.Conn, plain bool) (net.Conn, error) {
	if n.certificates == nil || plain {
		return raw, nil
	}
	t := tls.Client(raw, n.certificates.config())
	if err := t.HandshakeContext(ctx); err != nil {
		return nil, tlsError(err)
	}
	return t, nil
}

// tlsError wraps TLS failures in ErrTLS, and returns I/O errors unchanged.
func tlsError(err error) error {
	var op *net.OpError
	var header tls.RecordHeaderError
	switch {
	case errors.As(err, &header) && string(header.RecordHeader[:len(magic)]) == magic:
		return fmt.Errorf("%w: the other node has no cluster.tls: set it there, too", ErrTLS)
	case errors.As(err, &op) && op.Op == "remote error":
		return fmt.Errorf("%w: the other node does not accept this one's certificate: %w", ErrTLS, err)
	case isConnError(err):
		return err
	}
	return fmt.Errorf("%w: %w", ErrTLS, err)
}

// isConnError reports whether err is an I/O error rather than a protocol error.
func isConnError(err error) bool {
	var nerr net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.As(err, &nerr)
}

// handshakeError wraps an I/O error in ErrHandshake.
func handshakeError(err error) error {
	var op *net.OpError
	var nerr net.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &op) && op.Op == "remote error":
		return tlsError(err) // TLS 1.3 reports a rejected client certificate only now
	case errors.As(err, &nerr) && nerr.Timeout():
		return fmt.Errorf("%w: no answer in time: %w", ErrHandshake, err)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: closed by the other side: %w", ErrHandshake, err)
	case isConnError(err) && !errors.Is(err, ErrHandshake):
		return fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	return err
}

// closeRefused closes a refused connection so that the other side can read why: closing with input
// unread would reset it.
func closeRefused(raw net.Conn) {
	defer raw.Close()
	t, ok := raw.(*net.TCPConn)
	if !ok || t.CloseWrite() != nil {
		return
	}
	if err := raw.SetReadDeadline(time.Now().Add(closeTimeout)); err != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, raw, 16<<10) // any outcome ends the wait
}

// newHandshake returns this side of a handshake over c.
func (n *Network) newHandshake(c net.Conn) (*handshake, error) {
	p := &handshake{
		id: Identity{
			Node: n.options.Node, Name: n.options.Name, Cluster: n.options.ClusterID(),
			Address: n.advertised, Release: n.options.Release, Protocol: n.options.versions.max,
		},
		versions: n.options.versions,
		secret:   n.secrets[0],
		others:   n.secrets[1:],
		run:      n.run,
		standing: n.processes.ownStanding(),
		screen:   &duplicateCheck{n, c.RemoteAddr()},
	}
	if err := p.id.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOption, err)
	}
	t, ok := c.(*tls.Conn)
	if !ok {
		return p, nil
	}
	state := t.ConnectionState()
	var err error
	if p.binding, err = state.ExportKeyingMaterial("EXPORTER-brokerd-cluster", nil, 32); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTLS, err)
	}
	return p, nil
}

// established registers a connection. It fails after Close.
func (n *Network) established(c, raw net.Conn, p *handshake, peer Identity, k kind) (*conn, error) {
	_, secure := c.(*tls.Conn)
	e := &conn{Conn: c, raw: raw, network: n, peer: peer, run: p.theirs.run, cluster: p.id.Cluster, secure: secure, works: k.works()}
	e.standing, e.began = p.theirs.standing, time.Now()
	e.grpc = k == kindGRPC
	e.campaigns = k == kindRaft && p.theirs.want != "" // only a dialer sets want
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, ErrClosed
	}
	if n.barred(k) { // under mu, so that Withdraw misses none
		return nil, ErrWithdrawn
	}
	if n.processes.ownStanding() == standingSecond { // likewise for StayOut
		return nil, ErrContested
	}
	n.conns[e] = struct{}{}
	return e, nil
}

// killIf ends the connections that match, as if the other side had. It calls match under mu.
func (n *Network) killIf(match func(*conn) bool) {
	n.mu.Lock()
	var list []*conn
	for c := range n.conns {
		if match(c) {
			list = append(list, c)
		}
	}
	n.mu.Unlock()
	for _, c := range list {
		_ = c.kill() // its owner gets the error
	}
}

func (n *Network) drop(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}
