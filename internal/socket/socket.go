package socket

import (
	"io"
	"net"
	"syscall"
	"time"
)

// Socket is the socket below a connection. One goroutine at a time may read, and one may write.
type Socket struct {
	raw   syscall.RawConn
	turns *Turns // of the reader, nil if it has none
	r, w  transfer
}

// transfer is a read or write under way.
type transfer struct {
	b   []byte
	n   int
	err error
	try func(fd uintptr) bool // one closure for all
}

// Raw returns access to the socket below c, nil if there is none or using it would bypass a layer:
// then c is no syscall.Conn.
func Raw(c net.Conn) syscall.RawConn {
	s, ok := c.(syscall.Conn)
	if !ok || !Usable {
		return nil
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

// New returns the socket below c, nil as Raw does.
func New(c net.Conn) *Socket {
	raw := Raw(c)
	if raw == nil {
		return nil
	}
	s := &Socket{raw: raw}
	s.r.try = func(fd uintptr) bool {
		var again bool
		if s.r.n, again, s.r.err = Read(fd, s.r.b); again && s.turns != nil {
			s.turns.Rest()
		}
		return !again
	}
	s.w.try = func(fd uintptr) bool {
		s.w.n, s.w.err = Write(fd, s.w.b)
		return true // do not wait
	}
	return s
}

// Reader returns a reader of c that tells turns when it waits; s is the socket below c, if it has
// one.
func Reader(c net.Conn, s *Socket, turns *Turns) io.Reader {
	if s != nil {
		s.turns = turns
		return s
	}
	return timedReader{c, turns}
}

// timedReader reads from a connection that does not say whether it waits.
type timedReader struct {
	conn  net.Conn
	turns *Turns
}

func (r timedReader) Read(b []byte) (int, error) {
	begin := time.Now()
	n, err := r.conn.Read(b)
	r.turns.took(time.Since(begin))
	return n, err
}

// Read implements io.Reader. It waits.
func (s *Socket) Read(b []byte) (int, error) {
	n, err := s.r.do(s.raw.Read, b)
	if n == 0 && err == nil && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

// TryWrite writes what the socket takes at once, which may be nothing, and returns how much that
// is.
func (s *Socket) TryWrite(b []byte) (int, error) { return s.w.do(s.raw.Write, b) }

func (t *transfer) do(call func(func(uintptr) bool) error, b []byte) (int, error) {
	t.b, t.n, t.err = b, 0, nil
	err := call(t.try)
	if t.b = nil; err == nil {
		err = t.err
	}
	return t.n, err
}
