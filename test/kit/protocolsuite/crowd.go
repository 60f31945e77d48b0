package protocolsuite

import (
	"net"
	"testing"
)

// Crowd is many connections that play the same bytes.
type Crowd struct {
	t       testing.TB
	conns   []net.Conn
	results chan error
}

// Crowd connects n clients, which then send b. They leave at the end of the test at the latest.
func (s Script) Crowd(t testing.TB, address string, n int, b []byte) *Crowd {
	t.Helper()
	c := &Crowd{t: t, results: make(chan error, n)}
	t.Cleanup(c.Leave)
	for range n {
		nc, err := net.DialTimeout("tcp", address, Patience)
		if err != nil {
			t.Fatal(err)
		}
		c.conns = append(c.conns, nc)
		go func() { c.results <- s.Play(nc, b) }()
	}
	return c
}

// Confirmed waits until all clients have their confirms, and lets them leave.
func (c *Crowd) Confirmed() {
	c.t.Helper()
	for i := range c.conns {
		if err := <-c.results; err != nil {
			c.t.Fatalf("after %d of %d confirms: %v", i, len(c.conns), err)
		}
	}
	c.Leave()
}

// Leave drops the connections.
func (c *Crowd) Leave() {
	for _, nc := range c.conns {
		_ = nc.(*net.TCPConn).SetLinger(0) // fails for one that is closed
		_ = nc.Close()
	}
}
