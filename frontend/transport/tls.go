package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/handshake"
	"github.com/brokerd/brokerd/internal/socket"
)

// UserFrom says which name in a client certificate is the user of SASL EXTERNAL.
type UserFrom string

// If a certificate has several names of a kind, the first one counts.
const (
	UserFromCN    UserFrom = "cn"    // common name of the subject
	UserFromDN    UserFrom = "dn"    // the whole subject, as RabbitMQ writes it
	UserFromDNS   UserFrom = "dns"   // subject alternative name of type DNS
	UserFromEmail UserFrom = "email" // subject alternative name of type email
	UserFromURI   UserFrom = "uri"   // subject alternative name of type URI
)

// Valid reports whether f is one of the constants above.
func (f UserFrom) Valid() bool {
	return slices.Contains([]UserFrom{UserFromCN, UserFromDN, UserFromDNS, UserFromEmail, UserFromURI}, f)
}

// User returns the name of the user that a certificate stands for.
func (f UserFrom) User(cert *x509.Certificate) (string, error) {
	var name, kind string
	switch f {
	case UserFromDN:
		kind, name = "subject", distinguishedName(cert.RawSubject)
	case UserFromDNS:
		kind = "DNS name"
		if len(cert.DNSNames) > 0 {
			name = cert.DNSNames[0]
		}
	case UserFromEmail:
		kind = "email address"
		if len(cert.EmailAddresses) > 0 {
			name = cert.EmailAddresses[0]
		}
	case UserFromURI:
		kind = "URI"
		if len(cert.URIs) > 0 {
			name = cert.URIs[0].String()
		}
	default:
		kind, name = "common name", cert.Subject.CommonName
	}
	if name == "" {
		return "", fmt.Errorf("client certificate '%s' has no %s to take the user from", cert.Subject, kind)
	}
	return name, nil
}

// TLSSession describes a completed TLS handshake.
type TLSSession struct {
	Version, Cipher string
	// ServerName is the host name that the client has asked for (SNI), or empty.
	ServerName string
	// Certificate is the client's verified certificate, or nil.
	Certificate *x509.Certificate
}

// HandshakeTLS performs the TLS handshake, if the connection has TLS, and sets c.TLS. timeout
// bounds the writes; the caller sets the read deadline. The handshake may wait for its turn until
// cancel is closed. It then tells waited how long that took, whose error ends it.
func (c *Conn) HandshakeTLS(timeout time.Duration, cancel <-chan struct{}, waited func(time.Duration) error) error {
	if c.tls == nil {
		return nil
	}
	if err := c.Socket.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	r := c.tlsBuffer
	r.await = func(l *handshake.Line) error {
		began := time.Now()
		if !r.turn.Take(l, cancel) {
			return net.ErrClosed
		}
		if err := waited(time.Since(began)); err != nil {
			return err
		}
		return c.Socket.SetWriteDeadline(time.Now().Add(timeout))
	}
	defer func() {
		r.await = nil
		r.turn.End()
	}()
	if err := c.tls.Handshake(); err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok {
			return fmt.Errorf("TLS handshake: client does not speak TLS on this port, but %s", GuessProtocol(plain.RecordHeader[:]))
		}
		return fmt.Errorf("TLS handshake: %w", err)
	}
	c.tlsBuffer.polling()
	s := c.tls.ConnectionState()
	c.TLS = &TLSSession{Version: tls.VersionName(s.Version), Cipher: tls.CipherSuiteName(s.CipherSuite), ServerName: s.ServerName}
	if len(s.VerifiedChains) > 0 {
		c.TLS.Certificate = s.PeerCertificates[0]
	}
	return c.Socket.SetWriteDeadline(time.Time{})
}

// Subject returns the subject of the client's certificate, empty if there is none.
func (s *TLSSession) Subject() string {
	if s == nil || s.Certificate == nil {
		return ""
	}
	return s.Certificate.Subject.String()
}

// tlsBuffer sits between TLS and the socket. Like a plain connection, it reads into large pooled
// buffers that it releases when idle, and gathers writes into one system call. Only the reader
// reads. The outbox's writer writes, and so does TLS for its alerts.
type tlsBuffer struct {
	net.Conn
	raw   syscall.RawConn // nil when the socket cannot be read directly
	ready func(fd uintptr) bool
	turns *socket.Turns // of the reader

	meter   Meter   // nil after the login
	rations Rations // nil before it
	memory  int     // bytes that the handshake has read

	turn  handshake.Turn
	await func(*handshake.Line) error // takes turn; nil outside of the handshake

	// polled makes Read serve only from buf, which wait fills. It is false during the handshake.
	polled bool
	ahead  []byte // read before the handshake, to be taken first
	buf    []byte // nil, or from a pool
	r, w   int    // buf[r:w] was not taken yet
	err    error  // of the last try to read

	mu     sync.Mutex
	out    []byte // records that are gathered for one write; nil, or from chunks
	corked bool
}

func newTLSBuffer(nc net.Conn) *tlsBuffer {
	r := &tlsBuffer{Conn: nc, raw: socket.Raw(nc)}
	r.ready = r.tryRead
	return r
}

// AwaitTurn implements handshake.Waiter.
func (r *tlsBuffer) AwaitTurn(_ context.Context, l *handshake.Line) error { return r.await(l) }

// polling ends the handshake: from now on Read does not wait.
func (r *tlsBuffer) polling() { r.polled = true }

// errNoRecord is returned to TLS when there is nothing to read at the moment. It is a temporary
// error, which TLS survives in the middle of a record.
var errNoRecord net.Error = noRecord{}

type noRecord struct{}

func (noRecord) Error() string   { return "no TLS record at the moment" }
func (noRecord) Timeout() bool   { return true }
func (noRecord) Temporary() bool { return true }

// Read is called by TLS.
func (r *tlsBuffer) Read(b []byte) (int, error) {
	if len(r.ahead) > 0 {
		n := copy(b, r.ahead)
		r.ahead = r.ahead[n:]
		return n, nil
	}
	if !r.polled {
		r.turn.End()
		return r.readHandshake(b)
	}
	if r.r == r.w {
		return 0, errNoRecord
	}
	n := copy(b, r.buf[r.r:r.w])
	r.r += n
	if r.r == r.w && r.raw != nil {
		r.release()
	}
	return n, nil
}

// wait waits until the socket has something and reads it. It must be called when Read has returned
// errNoRecord.
func (r *tlsBuffer) wait() error {
	r.err = nil
	if r.raw == nil {
		r.acquire()
		n, err := socket.Reader(r.Conn, nil, r.turns).Read(r.buf)
		r.w = n
		if n > 0 {
			return nil // the next read repeats the error
		}
		return err
	}
	if err := r.raw.Read(r.ready); err != nil {
		return err
	}
	return r.err
}

// tryRead is called by the poller like that of input.
func (r *tlsBuffer) tryRead(fd uintptr) bool {
	r.acquire()
	n, again, err := socket.Read(fd, r.buf)
	if again {
		r.turns.Rest()
		r.release()
		return false
	}
	r.w = n
	r.err = err
	if n == 0 && err == nil {
		r.err = io.EOF
	}
	return true
}

func (r *tlsBuffer) acquire() {
	size := cmp.Or(rationOf(r.rations), SmallInput)
	if r.meter != nil {
		size = TinyInput
	}
	if len(r.buf) != size {
		putInput(r.buf)
		r.buf = getInput(size)
	}
	r.r, r.w = 0, 0
}

// release gives the buffer back.
func (r *tlsBuffer) release() {
	putInput(r.buf)
	r.buf, r.r, r.w = nil, 0, 0
}

// Write is called by TLS with whole records.
func (r *tlsBuffer) Write(b []byte) (int, error) {
	r.turn.End()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.corked {
		return r.Conn.Write(b)
	}
	if r.out == nil {
		r.out = chunks.Get().(*[ChunkSize]byte)[:0]
	}
	if len(r.out)+len(b) > cap(r.out) {
		if err := r.writeOut(); err != nil {
			return 0, err
		}
	}
	r.out = append(r.out, b...) // a record is smaller than a chunk
	return len(b), nil
}

// cork gathers records until uncork.
func (r *tlsBuffer) cork() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.corked = true
}

func (r *tlsBuffer) uncork() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.corked = false
	err := r.writeOut()
	if cap(r.out) == ChunkSize {
		chunks.Put((*[ChunkSize]byte)(r.out[:ChunkSize]))
	}
	r.out = nil
	return err
}

// writeOut writes what is gathered. mu is held.
func (r *tlsBuffer) writeOut() error {
	if len(r.out) == 0 {
		return nil
	}
	_, err := r.Conn.Write(r.out)
	r.out = r.out[:0]
	return err
}

// GuessProtocol names the protocol of a client that came to the wrong port, from at least two of
// its first bytes.
func GuessProtocol(header []byte) string {
	switch {
	case bytes.HasPrefix(header, []byte("GET ")), bytes.HasPrefix(header, []byte("POST ")), bytes.HasPrefix(header, []byte("HEAD ")):
		return "HTTP"
	case header[0] == 0x16 && header[1] == 3:
		return "TLS"
	case bytes.HasPrefix(header, []byte("PRI * HT")):
		return "gRPC, which is for admin.listen"
	case bytes.HasPrefix(header, []byte("BRKD")):
		return "another node, whose cluster.join or cluster.initial should name the address of cluster.listen"
	case bytes.HasPrefix(header, []byte("AMQP\x03\x01")), bytes.HasPrefix(header, []byte("AMQP\x00\x01")):
		return "AMQP 1.0"
	case bytes.HasPrefix(header, []byte("AMQP")):
		return "AMQP"
	case bytes.HasPrefix(header, []byte("PROXY")), bytes.HasPrefix(header, []byte("\r\n\r\n\x00")):
		return "PROXY protocol from an address that is not trusted"
	}
	return "unknown"
}
