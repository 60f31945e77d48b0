package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"runtime"
	"time"
)

var be = binary.BigEndian

// wire is a connection with buffers. One goroutine reads, and one fills out.
type wire struct {
	net.Conn
	buffer, in []byte // in is the unread part of buffer
	out        []byte
	beforeRead func()
}

// dial waits for a broker that is still starting.
func dial(address string) *wire {
	size := 128 << 10
	if job.connections > 1000 {
		size = 4 << 10 // saves a gigabyte
	}
	for {
		if c, err := net.Dial("tcp", address); err == nil {
			return &wire{Conn: c, buffer: make([]byte, size), beforeRead: func() {}}
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// fill reads once, with room for n unread bytes.
func (c *wire) fill(n int) {
	c.beforeRead()
	if n > len(c.buffer) {
		c.buffer = make([]byte, n+4096)
	}
	kept := copy(c.buffer, c.in)
	got, err := c.Read(c.buffer[kept:])
	if errors.Is(err, net.ErrClosed) {
		runtime.Goexit() // we have closed it
	}
	check(err)
	c.in = c.buffer[:kept+got]
}

// next returns n bytes, which last until the next call.
func (c *wire) next(n int) []byte {
	for len(c.in) < n {
		c.fill(n)
	}
	b := c.in[:n]
	c.in = c.in[n:]
	return b
}

// line returns what precedes the next CRLF.
func (c *wire) line() []byte {
	for {
		if i := bytes.IndexByte(c.in, '\n'); i > 0 {
			return c.next(i + 1)[:i-1]
		}
		c.fill(len(c.in) + 1)
	}
}

func (c *wire) write(b []byte) {
	if _, err := c.Write(b); !errors.Is(err, net.ErrClosed) {
		check(err)
	}
}

func (c *wire) flush() {
	if len(c.out) > 0 {
		c.write(c.out)
		c.out = c.out[:0]
	}
}

func (c *wire) finish() {}

// appendPart appends the bytes from to to of a body that consists of head and rest.
func appendPart(out, head, rest []byte, from, to int) []byte {
	if from == 0 {
		return append(append(out, head...), rest[:to-len(head)]...)
	}
	return append(out, rest[from-len(head):to-len(head)]...)
}
