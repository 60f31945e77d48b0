package transport

import (
	"cmp"
	"net"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/socket"
)

// nearBuffer is the size in bytes of the receive buffers for clients on this machine: larger ones only push each other out of the processor's cache. Their send
// buffers are the system's choice like all others. With small ones the writer falls behind the reader, and bodies have left the cache before their turn comes.
const nearBuffer = 256 << 10

// buffers returns the sizes for clients that connect to address, 0 if the system is to adapt them.
func (o *TCPOptions) buffers(address string) (receive, send int) {
	receive, send = o.ReceiveBuffer, o.SendBuffer
	if socket.IsLoopbackAddress(address) {
		receive = cmp.Or(receive, nearBuffer)
	}
	return receive, send
}

// tune applies o to a connection that was accepted at address. One that is no TCP socket is left alone.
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
		_ = boundUnsent(tc) // a system that cannot do that serves its clients all the same
	}
	idle := cmp.Or(o.KeepAlive, 30*time.Second)
	return tc.SetKeepAliveConfig(net.KeepAliveConfig{Enable: idle > 0, Idle: idle, Interval: idle})
}

// TCPOptions tunes sockets. The zero value of a field stands for its default.
type TCPOptions struct {
	// Delay leaves Nagle's algorithm on; the default is TCP_NODELAY.
	Delay bool
	// ReceiveBuffer and SendBuffer are SO_RCVBUF and SO_SNDBUF in bytes. Default: the system adapts them to the distance of each client, which it
	// does only as long as nobody sets them. On loopback addresses the receive buffer has 256 KiB.
	ReceiveBuffer, SendBuffer int
	// KeepAlive is the idle time before the first keepalive probe and between probes; negative turns them off. Default: 30 s.
	KeepAlive time.Duration
}

// control sets the buffer sizes of a listener. Accepted sockets inherit them, and only then does TCP announce a window to match.
func (o *TCPOptions) control(_, address string, rc syscall.RawConn) error {
	receive, send := o.buffers(address)
	var err error
	if cerr := rc.Control(func(fd uintptr) { err = setBuffers(fd, receive, send) }); cerr != nil {
		return cerr
	}
	return err
}
