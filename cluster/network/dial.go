package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/brokerd/brokerd/internal/socket"
)

// dialMode selects the credentials for a dial during a rolling change of cluster.secret or
// cluster.tls. At other times only the zero value is used.
type dialMode struct {
	plain  bool // without TLS
	secret int  // index in Network.secrets
}

// dialModes returns the modes to try at an address, first the one that worked last.
func (n *Network) dialModes(address string) (list []dialMode) {
	for i := range n.secrets {
		list = append(list, dialMode{false, i})
	}
	if n.certificates != nil && n.options.TLSOptional {
		for i := range n.secrets {
			list = append(list, dialMode{true, i})
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	i := slices.Index(list, n.workingModes[address])
	list[0], list[i] = list[i], list[0]
	return list
}

// noteDialMode records the mode that worked for an address.
func (n *Network) noteDialMode(address string, m dialMode) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if m == (dialMode{}) {
		delete(n.workingModes, address)
	} else {
		n.workingModes[address] = m
	}
}

// connect connects to address. Unless want is "", the node there must have that id. The identity is
// also returned with some errors; see handshake.dial. via is as for dialRaw.
func (n *Network) connect(ctx context.Context, address string, k kind, want, via string) (*conn, Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, n.options.DialTimeout)
	defer cancel()
	defer context.AfterFunc(n.life, cancel)()

	if err := checkAddress(address); err != nil {
		return nil, Identity{}, fmt.Errorf("%w: %w", ErrOption, err)
	}
	var failure error // the first one
	for _, m := range n.dialModes(address) {
		c, id, err := n.connectAs(ctx, address, k, want, via, m)
		if err == nil {
			n.noteDialMode(address, m)
		}
		if !errors.Is(err, ErrTLS) && !errors.Is(err, ErrWrongSecret) {
			return c, id, err
		}
		failure = cmp.Or(failure, err)
	}
	return nil, Identity{}, failure
}

func (n *Network) connectAs(ctx context.Context, address string, k kind, want, via string, m dialMode) (*conn, Identity, error) {
	raw, err := n.dialOrCallBack(ctx, address, want, via)
	if err != nil {
		return nil, Identity{}, n.ended(err)
	}
	c, id, err := n.handshake(ctx, raw, address, k, want, m)
	if err != nil {
		return nil, id, errors.Join(fmt.Errorf("cluster link to %s: %w", address, n.ended(err)), closeQuietly(raw))
	}
	return c, id, nil
}

// ended replaces the error of a connection that was cut off by Close.
func (n *Network) ended(err error) error {
	if n.life.Err() != nil {
		return ErrClosed
	}
	return err
}

// closeQuietly closes what may be closed already.
func closeQuietly(c io.Closer) error {
	if err := c.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// handshake does TLS and the handshake on a fresh connection.
func (n *Network) handshake(ctx context.Context, raw net.Conn, address string, k kind, want string, m dialMode) (*conn, Identity, error) {
	if n.insecure && !socket.IsLoopback(raw.RemoteAddr()) {
		return nil, Identity{}, fmt.Errorf("%w: set cluster.secret or cluster.tls to talk to nodes on other machines", ErrInsecure)
	}
	if err := tune(raw); err != nil {
		return nil, Identity{}, err
	}
	deadline, _ := ctx.Deadline()
	if err := raw.SetDeadline(deadline); err != nil {
		return nil, Identity{}, err
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() }) // its error would be that of the handshake
	defer stop()
	c, err := n.secureDialed(ctx, raw, m.plain)
	if err != nil {
		return nil, Identity{}, handshakeError(err)
	}
	p, err := n.newHandshake(c)
	if err != nil {
		return nil, Identity{}, err
	}
	p.secret = n.secrets[m.secret]
	wanted, _ := n.book.identity(want) // a probe wants none
	p.wantName = wanted.Name
	id, err := p.dial(c, k, want)
	if err == nil || errors.Is(err, ErrWrongNode) || errors.Is(err, ErrNotReady) || errors.Is(err, ErrBusy) {
		n.detector.noteAnswer(p.theirs)
		n.recordHandshake(id, address)
		host := hostPart(address)
		n.book.recordName(host, n.names.Known(host))
	}
	if errors.Is(err, ErrCopy) && n.limiter.allow("copy") {
		n.log.Warn("another process runs with a copy of this node's data directory: stop one of them", "address", address)
	}
	if err != nil {
		return nil, id, handshakeError(err)
	}
	if !stop() {
		return nil, id, ctx.Err()
	}
	if err := raw.SetDeadline(time.Time{}); err != nil {
		return nil, id, err
	}
	e, err := n.established(c, raw, p, id, k)
	return e, id, err
}

// dialNode connects to a node by its current route, and logs persistent failures.
func (n *Network) dialNode(ctx context.Context, node string, k kind) (*conn, error) {
	if n.barred(k) {
		return nil, ErrWithdrawn
	}
	for {
		r := n.detector.route(node)
		c, err := n.dialRoute(ctx, node, k, r)
		switch {
		case err == nil:
			n.limiter.worked("to " + node)
		case r.ctx.Err() != nil && ctx.Err() == nil:
			continue // by the route that has replaced r
		case n.life.Err() == nil && !errors.Is(err, ErrUnknownNode) && n.limiter.failed("to "+node):
			known, _ := n.book.identity(node)
			n.log.Warn("another node cannot be reached", "node", known.label(), "addresses", n.book.addresses(node), "stream", k.String(), "error", err)
		}
		return c, err
	}
}

// dialRoute makes a connection that ends when r is replaced.
func (n *Network) dialRoute(ctx context.Context, node string, k kind, r *route) (*conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	c, err := n.dialVia(ctx, node, k, r.via)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	c.route, c.kind = r, k
	n.mu.Unlock()
	if err := r.ctx.Err(); err != nil { // reroute may have missed c
		return nil, errors.Join(err, closeQuietly(c))
	}
	if n.avoids(node, k, r.via) { // and so may setChoked
		return nil, errors.Join(ErrChoked, closeQuietly(c))
	}
	return c, nil
}

// dialVia makes a connection to a node at one of its known addresses, or through the relay via.
func (n *Network) dialVia(ctx context.Context, node string, k kind, via string) (*conn, error) {
	if node == n.options.Node {
		return nil, fmt.Errorf("%w: %s is this node", ErrSelf, node)
	}
	if n.avoids(node, k, via) {
		return nil, ErrChoked
	}
	n.traffic.noteOwn() // a TLS handshake needs large packets, and a lost connection may have too
	addresses := n.book.addresses(node)
	if len(addresses) == 0 {
		return nil, fmt.Errorf("%w: %s", ErrUnknownNode, node)
	}
	if via != "" {
		addresses = addresses[:1] // the relay knows where the node is
	}
	ctx, cancel := context.WithTimeout(ctx, n.options.DialTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	var errs []error
	for i, address := range addresses {
		// Split the remaining time evenly, because the first address may drop all packets.
		part := time.Until(deadline) / time.Duration(len(addresses)-i)
		attempt, cancel := context.WithTimeout(ctx, part)
		c, _, err := n.connect(attempt, address, k, node, via)
		cancel()
		if err == nil {
			return c, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// Probe returns the authenticated identity of the node at address (host:port), and adds it to the
// address book. It takes at most Options.DialTimeout. Errors: ErrWrongSecret, ErrTLS, ErrVersion,
// ErrForeignCluster, ErrSelf, ErrCopy, ErrContested, ErrInsecure, ErrHandshake, ErrClosed, and dial
// errors.
func (n *Network) Probe(ctx context.Context, address string) (Identity, error) {
	c, id, err := n.connect(ctx, address, kindProbe, "", "")
	if err != nil {
		return Identity{}, err
	}
	return id, c.Close()
}
