package ldap

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// acceptBinds answers each short request with a successful bind, after a delay.
func acceptBinds(c net.Conn, delay time.Duration) {
	defer c.Close()
	for request := make([]byte, 256); ; {
		if _, err := c.Read(request); err != nil {
			return
		}
		time.Sleep(delay) // the server's latency, on fake time
		id := request[4]
		_, _ = c.Write([]byte{0x30, 12, 2, 1, id, 0x61, 7, 0x0a, 1, 0, 4, 0, 4, 0}) // the next read fails too
	}
}

// withIdle returns a Directory whose idle connections lead to serve, and new ones to address.
func withIdle(t *testing.T, address string, idle int, serve func(net.Conn)) *Directory {
	d, err := New(Options{Servers: []string{"ldap://" + address}, PoolSize: 8, IdleTimeout: time.Hour, UserDN: "cn={username}"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	for range idle {
		client, server := net.Pipe()
		go serve(server)
		c := &conn{socket: &timedSocket{Conn: client}, server: d.pool.servers[0], used: time.Now()}
		if err := d.pool.start(c); err != nil {
			t.Fatal(err)
		}
		d.pool.idle <- c
	}
	return d
}

func logIn(t *testing.T, d *Directory, timeout time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if _, err := d.Login(ctx, auth.Credentials{Name: "ann", Password: "secret"}); err != nil {
		t.Fatal(err)
	}
}

func TestLoginOutlastsSilentConnections(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			acceptBinds(c, 0)
		}
	}()
	d := withIdle(t, l.Addr().String(), 6, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	logIn(t, d, 9*time.Second)
	if n := len(d.pool.idle); n != 1 {
		t.Errorf("the pool has %d connections, want only the new one", n)
	}
}

func TestConnectionToASlowServerIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := withIdle(t, "127.0.0.1:0", 1, func(c net.Conn) { acceptBinds(c, 4*time.Second) })
		logIn(t, d, time.Minute)
		logIn(t, d, 5*time.Second)
	})
}
