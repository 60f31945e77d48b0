package network

import (
	"context"
	"net"
)

// OnStream sets the handler for connections that other nodes open with Dial. node is the dialer's
// authenticated id. fn runs on its own goroutine, and the connection is closed when it returns.
// OnStream must be called once, before Serve.
func (n *Network) OnStream(fn func(node string, c net.Conn)) { n.onStream = fn }

// Dial opens a raw byte stream to a node's OnStream handler, within Options.DialTimeout. The caller
// closes it, as does Network.Close. Errors: ErrUnknownNode, ErrSelf, ErrClosed, ErrNotReady, and
// dial errors.
func (n *Network) Dial(ctx context.Context, node string) (net.Conn, error) {
	return n.dialStream(ctx, node, kindStream)
}

// OnFeed is OnStream for the connections of DialFeed.
func (n *Network) OnFeed(fn func(node string, c net.Conn)) { n.onFeed = fn }

// DialFeed is Dial for a node's OnFeed handler. A release without one answers ErrNotReady.
func (n *Network) DialFeed(ctx context.Context, node string) (net.Conn, error) {
	return n.dialStream(ctx, node, kindFeed)
}

func (n *Network) dialStream(ctx context.Context, node string, k kind) (net.Conn, error) {
	c, err := n.dialNode(ctx, node, k)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// CloseStreams ends the connections that Dial has made to a node.
func (n *Network) CloseStreams(node string) {
	n.killIf(func(c *conn) bool { return c.peer.Node == node && c.kind == kindStream })
}
