package network

import (
	"net"

	"github.com/brokerd/brokerd/internal/socket"
)

// directConn reads and writes through package socket, which wakes fewer threads.
type directConn struct {
	*conn
	socket *socket.Socket
}

// direct returns c as a directConn if possible. It allows one reader and one writer at a time.
func direct(c *conn) net.Conn {
	if s := socket.New(c); s != nil {
		return directConn{c, s}
	}
	return c
}

func (c directConn) Read(b []byte) (int, error) {
	n, err := c.socket.Read(b)
	c.read.Add(uint64(n))
	return n, err
}

func (c directConn) Write(b []byte) (int, error) {
	c.NoteWrite(len(b))
	n, err := c.socket.TryWrite(b)
	if err != nil || n == len(b) {
		return n, err
	}
	rest, err := c.Conn.Write(b[n:])
	return n + rest, err
}
