package transport

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func option(nc net.Conn, level, option int) (v int) {
	rc, err := nc.(*net.TCPConn).SyscallConn()
	check(err)
	cerr := rc.Control(func(fd uintptr) { v, err = syscall.GetsockoptInt(int(fd), level, option) })
	check(cerr)
	check(err)
	return v
}

// TestSocketOptions reads back from an accepted socket what was asked for.
func TestSocketOptions(t *testing.T) {
	nc := accepted(t, TCPOptions{ReceiveBuffer: 100 << 10, SendBuffer: 150 << 10})
	// Linux doubles the sizes for its own bookkeeping and caps them first.
	size := func(asked int, capFile string) int {
		b, err := os.ReadFile(capFile)
		check(err)
		n, err := strconv.Atoi(strings.TrimSpace(string(b)))
		check(err)
		return 2 * min(asked, n)
	}
	for _, tc := range []struct {
		name          string
		level, option int
		want          int
	}{
		{"TCP_NODELAY", syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1},
		{"SO_RCVBUF", syscall.SOL_SOCKET, syscall.SO_RCVBUF, size(100<<10, "/proc/sys/net/core/rmem_max")},
		{"SO_SNDBUF", syscall.SOL_SOCKET, syscall.SO_SNDBUF, size(150<<10, "/proc/sys/net/core/wmem_max")},
		{"SO_KEEPALIVE", syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1},
		{"TCP_KEEPIDLE", syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, 30},
		{"TCP_KEEPINTVL", syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, 30},
	} {
		if got := option(nc, tc.level, tc.option); got != tc.want {
			t.Errorf("%s = %d, want %d", tc.name, got, tc.want)
		}
	}
}

// TestSystemAdaptsBuffers has the kernel enlarge the receive buffer for a client that is not on
// this machine, as far as it can tell, and take little that it cannot send.
func TestSystemAdaptsBuffers(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	check(err)
	defer client.Close()
	nc, err := l.Accept()
	check(err)
	defer nc.Close()
	check((&TCPOptions{}).tune(nc, "192.0.2.1:5672"))
	if got := option(nc, syscall.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT); got != maxUnsent {
		t.Errorf("TCP_NOTSENT_LOWAT = %d, want %d", got, maxUnsent)
	}
	before := option(nc, syscall.SOL_SOCKET, syscall.SO_RCVBUF)
	data := make([]byte, 4<<20)
	testwait.Until(t, "a larger receive buffer", func() bool {
		go func() { _, _ = client.Write(data) }()
		_, err := io.CopyN(io.Discard, nc, int64(len(data)))
		check(err)
		return option(nc, syscall.SOL_SOCKET, syscall.SO_RCVBUF) > before
	})
}

// TestLocalSendBuffer leaves the send buffer of a client on this machine to the system, which makes
// it large enough for whole bodies.
func TestLocalSendBuffer(t *testing.T) {
	nc := accepted(t, TCPOptions{})
	if got := option(nc, syscall.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT); got != maxUnsent {
		t.Errorf("TCP_NOTSENT_LOWAT = %d, want %d as for all buffers without a fixed size", got, maxUnsent)
	}
}

func TestSocketOptionsOff(t *testing.T) {
	nc := accepted(t, TCPOptions{Delay: true, KeepAlive: -1})
	rc, err := nc.(*net.TCPConn).SyscallConn()
	check(err)
	check(rc.Control(func(fd uintptr) {
		for name, option := range map[string][2]int{
			"TCP_NODELAY":  {syscall.IPPROTO_TCP, syscall.TCP_NODELAY},
			"SO_KEEPALIVE": {syscall.SOL_SOCKET, syscall.SO_KEEPALIVE},
		} {
			if v, err := syscall.GetsockoptInt(int(fd), option[0], option[1]); v != 0 || err != nil {
				t.Errorf("%s = %d, %v", name, v, err)
			}
		}
	}))
}

// TestIdleInputHoldsNoBuffer does what the poller does to an input that waits, with nothing and
// with part of a frame unread.
func TestIdleInputHoldsNoBuffer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	peer, err := net.Dial("tcp", l.Addr().String())
	check(err)
	defer peer.Close()
	nc, err := l.Accept()
	check(err)
	defer nc.Close()
	in := newInput(nc)
	attempt := func() (read bool) {
		check(in.raw.Control(func(fd uintptr) { read = in.tryRead(fd) }))
		return read
	}
	if in.need = 8; attempt() || in.buf != nil {
		t.Fatal("buffer held while there was never anything to read")
	}
	for n, part := range []string{"part", " of a ", "frame"} {
		_, err := peer.Write([]byte(part))
		check(err)
		check(in.Fill(8))
		if in.buf == nil {
			t.Fatal("no buffer for what was read")
		}
		if attempt() || in.buf != nil {
			t.Fatalf("buffer held after part %d", n)
		}
	}
	if got := string(in.Unread()); got != "part of a frame" {
		t.Fatalf("unread: %q", got)
	}
	in.Consume(10)
	long := strings.Repeat("x", SmallInput)
	go func() { _, _ = peer.Write([]byte(long)) }()
	for len(in.Unread()) < 5+len(long) {
		check(in.Fill(5 + len(long)))
	}
	if got := string(in.Unread()); got != "frame"+long {
		t.Fatalf("%d bytes unread, want %d", len(got), 5+len(long))
	}
	if attempt() || len(in.buf) != LargeInput {
		t.Error("a long partial frame was not left in its buffer")
	}
	in.release()
}

// accepted returns the server's end of a connection to a listener with the given options.
func accepted(t *testing.T, o TCPOptions) net.Conn {
	l, sockets := &Listeners{TCP: o, Log: slog.New(slog.DiscardHandler)}, make(chan net.Conn, 1)
	defer l.Close()
	check(l.Listen(t.Context(), Service{Serve: func(nc net.Conn) { sockets <- nc }}, []string{"127.0.0.1:0"}))
	client, err := net.Dial("tcp", l.Addrs("", false)[0].String())
	check(err)
	nc := <-sockets
	t.Cleanup(func() { check(errors.Join(client.Close(), nc.Close())) })
	return nc
}
