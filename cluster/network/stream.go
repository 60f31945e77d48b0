package network

import (
	"context"
	"net"
)

// OnStream has fn serve the connections that other nodes make with Dial. node is who calls, proven as by every handshake. Each
// connection has a goroutine of its own and is closed when fn returns. OnStream is called once, before Serve.
func (n *Network) OnStream(fn func(node string, c net.Conn)) { n.onStream = fn }

// Dial connects to a node for a stream of bytes of the caller's own making, which the node's OnStream serves. Errors: ErrUnknownNode,
// ErrSelf, ErrClosed, ErrNotReady, and those of connecting. It takes at most Options.DialTimeout. The connection is closed by the
// caller, or by Close.
func (n *Network) Dial(ctx context.Context, node string) (net.Conn, error) {
	c, err := n.dialNode(ctx, node, kindStream)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// CloseStreams ends the connections that Dial has made to a node.
func (n *Network) CloseStreams(node string) {
	n.killIf(func(c *conn) bool { return c.peer.Node == node && c.kind == kindStream })
}
