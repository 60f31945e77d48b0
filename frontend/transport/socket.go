package transport

import (
	"net"

	"github.com/brokerd/brokerd/internal/socket"
)

// nearBuffer is the size in bytes of the receive buffers for clients on this machine: larger ones only push each other out of the processor's cache. Their send
// buffers are the system's choice like all others. With small ones the writer falls behind the reader, and bodies have left the cache before their turn comes.
const nearBuffer = 256 << 10

// buffers returns the sizes for clients that connect to address, 0 if the system is to adapt them.
func (o *TCPOptions) buffers(address string) (receive, send int) {
	receive, send = o.ReceiveBuffer, o.SendBuffer
	if socket.IsLoopbackAddress(address) {
		setDefault(&receive, nearBuffer)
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
	return tc.SetKeepAliveConfig(net.KeepAliveConfig{
		Enable:   o.KeepAlive > 0,
		Idle:     o.KeepAlive,
		Interval: o.KeepAlive,
	})
}
