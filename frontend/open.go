package frontend

import (
	"errors"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/clock"
)

// handshake runs the PROXY, TLS and protocol handshakes within Options.HandshakeTimeout.
func (c *Conn) handshake() error {
	c.excused = time.Since(c.born) // the wait for a place
	c.SetReadDeadline(c.handshakeDeadline())
	if c.Interrupted() { // the deadline may have replaced the one that End set
		return errAborted
	}
	if proxy := c.Peer; !c.unproxied && transport.IsProxy(proxy, c.opts.ProxyTrusted) {
		if err := c.ReadProxyHeader(c.proxyOptional); err != nil {
			return err
		}
		c.Log = c.srv.log.With("connection", c.id, "peer", c.Peer.String(), "proxy", proxy.String())
	}
	if err := c.HandshakeTLS(c.opts.HandshakeTimeout, c.interrupt, c.tookTurn); err != nil {
		return err
	}
	if c.TLS != nil {
		c.RestartHandshake()
	}
	if err := c.client.Handshake(); err != nil {
		return err
	}
	c.lastRead.Store(clock.Steady(time.Now())) // the reads of a handshake do not set it
	if err := c.opened(); err != nil {
		return err
	}
	// From now on, deleting the vhost or user closes this connection. Catch a deletion that came
	// earlier.
	if err := c.Cluster.Revoked(); err != nil {
		return err
	}
	c.ReviewSince(0)
	c.Cluster.Announce(c.announcement)
	return nil
}

// WithoutProxy returns p for listeners to which Options.ProxyTrusted does not apply.
func WithoutProxy(p Protocol) Protocol { return unproxied{p} }

type unproxied struct{ Protocol }

func (p unproxied) NewClient(c *Conn) Client {
	c.unproxied = true
	return p.Protocol.NewClient(c)
}

// WithOptionalProxy returns p for listeners on which trusted proxies may leave their header out. The
// clients of p must speak first.
func WithOptionalProxy(p Protocol) Protocol { return optionallyProxied{p} }

type optionallyProxied struct{ Protocol }

func (p optionallyProxied) NewClient(c *Conn) Client {
	c.proxyOptional = true
	return p.Protocol.NewClient(c)
}

// Become hands the connection to the client of another protocol on the same port, and runs its
// handshake. Client.Handshake calls it before it has consumed anything.
func (c *Conn) Become(names *Names, client Client) error {
	c.names, c.stats, c.client = names, c.srv.statsOf(names), client
	return client.Handshake()
}

// ClusterName returns the name that handshakes announce.
func (c *Conn) ClusterName() string { return c.srv.broker.ClusterName() }

// SetNames shows and counts the connection under the version that its handshake has chosen.
func (c *Conn) SetNames(names *Names) { c.names, c.stats = names, c.srv.statsOf(names) }

// Metadata returns the cluster's metadata.
func (c *Conn) Metadata() *meta.State { return c.srv.broker.State() }

// ClusterID returns the ID by which federation tells clusters of the same name apart.
func (c *Conn) ClusterID() string { return c.srv.broker.ClusterID() }

// RelayedProperty is the client property of a connection that acts for a user on another machine.
// Such a connection does not count as one from loopback.
const RelayedProperty = "brokerd_relayed"

// SetProperties records what the client says about itself, for operators. It precedes Login.
func (c *Conn) SetProperties(t wire.Table) {
	if _, ok := t.Get(RelayedProperty); ok {
		c.Loopback = false
	}
	if name, ok := t.Get("connection_name"); ok {
		c.Name = name.Str
	}
	if encoded := t.Encode(); len(encoded) <= maxClientProperties {
		c.properties = encoded
	}
}

// Open checks the connection limits and the logged-in user's access to vhost, and sets Cluster.
func (c *Conn) Open(vhost string) error {
	if err := c.limited.admit(); err != nil {
		return err
	}
	if c.counted = c.srv.admit(); !c.counted {
		c.limited.leave()
		return wire.Errorf(wire.NotAllowed, "connection refused: node connection limit (%d) is reached", c.opts.MaxConnections).
			Because(wire.ErrLimit)
	}
	if c.asks {
		back, _ := c.stepAside()
		defer back()
	}
	c.rights.watch = c.srv.broker.Watches().Add(c.user, func() { c.Guard(c.reviewRights) })
	access, err := c.srv.broker.Open(c.user, vhost, c.id)
	if errors.Is(err, auth.ErrLoginDelayed) {
		return err // nothing was refused
	}
	if err != nil {
		c.auditRefusal(c.UserName(), err)
		return err
	}
	access.AuditAs(c)
	c.Cluster, c.Access, c.VHost = access, access, vhost
	if c.Socket != nil { // a link bounds its own memory
		c.Out.CountIn(&c.opts.Budget.Output, vhost, &c.srv.output)
	}
	c.Log.Debug("connection open", "user", c.UserName(), "vhost", vhost, "name", c.Name)
	return nil
}

// opened notes that the handshake is complete.
func (c *Conn) opened() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return c.cause
	}
	c.isOpen = true
	c.watchExpiry()
	c.SetReadDeadline(time.Time{})
	return nil
}

// title returns Connection.Title.
func (c *Conn) title() string {
	if t := c.titled.Load(); t != nil {
		return *t
	}
	t := c.Peer.String() + titleArrow + c.Local.String()
	c.titled.Store(&t)
	return t
}

// titleArrow stands between the addresses of a title.
const titleArrow = " -> "
