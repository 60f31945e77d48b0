package transport

import (
	"crypto/tls"
	"io"
	"net"
	"time"

	"github.com/brokerd/brokerd/internal/socket"
)

// Conn is a client's byte stream. The exported fields do not change after ReadProxyHeader,
// HandshakeTLS and Upgrade, and any goroutine may then read them.
type Conn struct {
	Socket      net.Conn    // below TLS; nil for a client inside the node
	In          *Input      // used by the reader only
	Out         *Outbox     // safe for concurrent use
	Peer, Local net.Addr    // as announced by the proxy, if there is one
	Loopback    bool        // the client runs on this machine
	TLS         *TLSSession // nil without TLS
	Web         *WebSocket  // nil without a WebSocket
	// ForeignPage marks a web page that is not trusted. It must log in with credentials of its own,
	// not with the server's defaults or the browser's certificate.
	ForeignPage bool

	tls       *tls.Conn  // nil without TLS
	tlsBuffer *tlsBuffer // between tls and Socket
}

// NewConn wraps an accepted socket, with TLS if secure is not nil. The outbox holds consumers back
// at limit bytes. id staggers the latency samples of different connections.
func NewConn(nc net.Conn, secure *tls.Config, limit int, stats *Stats, id uint64) Conn {
	c := Conn{Socket: nc, Peer: nc.RemoteAddr(), Local: nc.LocalAddr(), Loopback: socket.IsLoopback(nc.RemoteAddr())}
	if secure == nil {
		c.In, c.Out = newInput(nc), newOutbox(nc, limit)
	} else {
		c.tlsBuffer = newTLSBuffer(nc)
		c.tls = tls.Server(c.tlsBuffer, secure)
		c.In, c.Out = newSecureInput(c.tls, c.tlsBuffer), newOutbox(c.tls, limit)
		c.Out.tls, c.Out.raw = c.tlsBuffer, c.tlsBuffer.raw
	}
	c.In.sample = NewSampler(&stats.ReadLatency, id)
	c.Out.stats, c.Out.sample = stats, NewSampler(&stats.WriteLatency, id)
	return c
}

// NewLocal returns a Conn without a socket, whose ends have the given names. Nothing may be read
// from it or appended to its outbox, which only keeps account: see [Outbox.Charge].
func NewLocal(peer, local string, limit int) Conn {
	return Conn{Peer: localAddr(peer), Local: localAddr(local), In: new(Input), Out: &Outbox{limit: limit}}
}

type localAddr string

func (localAddr) Network() string  { return "local" }
func (a localAddr) String() string { return string(a) }

// SetReadDeadline bounds the reader's waits; the zero time removes the bound.
func (c *Conn) SetReadDeadline(t time.Time) {
	if c.Socket != nil {
		_ = c.Socket.SetReadDeadline(t) // fails only for a closed socket, which the next read reports
	}
}

// past is a deadline that has always expired.
var past = time.Unix(1, 0)

// WakeReader makes reads fail with a timeout until the next SetReadDeadline.
func (c *Conn) WakeReader() { c.SetReadDeadline(past) }

// Break closes the socket at once. Any goroutine may call it.
func (c *Conn) Break() {
	if c.Socket != nil {
		_ = c.Socket.Close()
	}
}

// flushTimeout bounds the wait for the last bytes to be written.
const flushTimeout = time.Second

// Linger ends the output, and briefly discards input until the client closes its side. Closing a
// socket with unread input resets it, and the client may then miss the last output.
func (c *Conn) Linger() {
	c.Out.Close(flushTimeout)
	if c.tls != nil {
		_ = c.tls.CloseWrite()
	}
	if tcp, ok := c.Socket.(interface{ CloseWrite() error }); ok && tcp.CloseWrite() == nil {
		c.SetReadDeadline(time.Now().Add(flushTimeout))
		_, _ = io.Copy(io.Discard, c.Socket)
	}
}

// Close flushes the outbox, closes the socket and releases the buffers. The reader calls it last.
func (c *Conn) Close() {
	c.Out.Close(flushTimeout)
	if c.tls != nil {
		_ = c.tls.Close() // sends close_notify
		c.tlsBuffer.release()
	}
	c.Break()
	c.In.release()
}
