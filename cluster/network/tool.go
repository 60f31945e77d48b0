package network

import (
	"context"
	"errors"
	"net"
)

// OnTool is OnStream for the connections of DialAsTool. A node that accepts others without a secret
// or a certificate refuses them.
func (n *Network) OnTool(fn func(c net.Conn)) { n.onTool = fn }

// DialAsTool connects a program that has the cluster's credentials, but is no node, to the OnTool
// handler at address. It uses Secret, TLS, Machine and DialTimeout of o. The errors are those of
// Probe, and ErrNotReady from a node without that handler.
func DialAsTool(ctx context.Context, address string, o Options) (_ net.Conn, _ Identity, err error) {
	o.Node = "tool"
	n := &Network{options: o.withDefaults()}
	if n.secrets, err = deriveSecrets(o); err == nil && o.TLS != nil {
		n.certificates, err = newCertificates(*o.TLS, n.options.Logger)
	}
	if err != nil {
		return nil, Identity{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, n.options.DialTimeout)
	defer cancel()
	raw, err := n.dialRaw(ctx, address, "", "")
	if err != nil {
		return nil, Identity{}, err
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() }) // its error would be that of the handshake
	c, id, err := n.introduceTool(ctx, raw)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		return nil, id, errors.Join(handshakeError(err), closeQuietly(raw))
	}
	return c, id, nil
}

func (n *Network) introduceTool(ctx context.Context, raw net.Conn) (c net.Conn, id Identity, err error) {
	if c, err = n.secureDialed(ctx, raw, false); err != nil {
		return nil, id, err
	}
	p, err := n.newHandshake(c)
	if err == nil {
		id, err = p.dial(c, kindTool, "")
	}
	return c, id, err
}
