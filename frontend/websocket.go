package frontend

import "github.com/brokerd/brokerd/frontend/transport"

// OverWebSocket returns p for listeners whose clients begin with a WebSocket handshake. service
// names those listeners. The protocol sees the same byte stream as on a plain socket.
func OverWebSocket(p Protocol, service string, o transport.WebOptions) Protocol {
	w := &webProtocol{inner: p, names: *p.Names(), opts: o}
	w.names.Service = service
	return w
}

type webProtocol struct {
	inner Protocol
	names Names
	opts  transport.WebOptions
}

func (p *webProtocol) Names() *Names { return &p.names }

func (p *webProtocol) NewClient(c *Conn) Client { return &upgrading{conn: c, protocol: p} }

// upgrading is the Client until the WebSocket is open.
type upgrading struct {
	Client   // nil: its other methods are called only after a handshake
	conn     *Conn
	protocol *webProtocol
}

func (u *upgrading) Handshake() error {
	c, p := u.conn, u.protocol
	if err := c.Upgrade(&p.opts); err != nil {
		return err
	}
	if c.ForeignPage { // explains a refused login
		c.Log = c.Log.With("foreign_origin", c.Web.Origin)
	}
	return c.Become(p.inner.Names(), p.inner.NewClient(c))
}

func (*upgrading) Release()      {}
func (*upgrading) Goodbye(error) {}
