package transport

import (
	"cmp"
	"net"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/socket"
)

// nearBuffer is the receive buffer size for loopback clients, in bytes. Larger buffers only evict
// each other from the CPU cache. Send buffers are left to the system: with small ones the writer
// lags, and bodies leave the cache before they are written.
const nearBuffer = 256 << 10

// buffers returns the sizes for clients that connect to address, 0 if the system is to adapt them.
func (o *TCPOptions) buffers(address string) (receive, send int) {
	receive, send = o.ReceiveBuffer, o.SendBuffer
	if socket.IsLoopbackAddress(address) {
		receive = cmp.Or(receive, nearBuffer)
	}
	return receive, send
}

// tune applies o to a connection that was accepted at address. One that is no TCP socket is left
// alone.
func (o *TCPOptions) tune(nc net.Conn, address string) error {
	tc, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	if err := tc.SetNoDelay(!o.Delay); err != nil {
		return err
	}
	receive, send := o.buffers(address)
	if receive > 0 {
		if err := tc.SetReadBuffer(receive); err != nil {
			return err
		}
	}
	if send > 0 {
		if err := tc.SetWriteBuffer(send); err != nil {
			return err
		}
	} else {
		_ = boundUnsent(tc) // best effort
	}
	idle := cmp.Or(o.KeepAlive, 30*time.Second)
	return tc.SetKeepAliveConfig(net.KeepAliveConfig{Enable: idle > 0, Idle: idle, Interval: idle})
}

// TCPOptions tunes sockets. The zero value of a field stands for its default.
type TCPOptions struct {
	// Delay leaves Nagle's algorithm on; the default is TCP_NODELAY.
	Delay bool
	// ReceiveBuffer and SendBuffer are SO_RCVBUF and SO_SNDBUF in bytes. Setting one disables the
	// system's autotuning, which is the default. On loopback addresses the receive buffer defaults
	// to 256 KiB.
	ReceiveBuffer, SendBuffer int
	// KeepAlive is the idle time before the first keepalive probe and between probes; negative
	// turns them off. Default: 30 s.
	KeepAlive time.Duration
}

// control sets the buffer sizes of a listener. Accepted sockets inherit them, and only then does
// TCP announce a window to match.
func (o *TCPOptions) control(_, address string, rc syscall.RawConn) error {
	receive, send := o.buffers(address)
	var err error
	if cerr := rc.Control(func(fd uintptr) { err = setBuffers(fd, receive, send) }); cerr != nil {
		return cerr
	}
	return err
}
