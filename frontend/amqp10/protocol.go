package amqp10

import (
	"cmp"
	"time"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
)

// Service is the name of the protocol's listeners, for [frontend.Server.Addrs], if it has its own.
const Service = "AMQP 1.0"

// Options configures what the handshake offers. A zero field takes its default.
type Options struct {
	// Product and Version go into the connection's properties. RabbitMQ's clients enable features
	// by them. Defaults: RabbitMQ, 4.2.0.
	Product, Version string
	// Release names this program and its version in the platform property. Default: brokerd.
	Release string
	// ChannelMax is the highest channel number of a session. Default: 2047.
	ChannelMax uint16
	// FrameMax is the largest frame in bytes. Default: 131072.
	FrameMax uint32
	// Heartbeat is the announced idle time-out, unless the client's is shorter; negative for none. A
	// client may be silent for twice as long. Default: 60 s.
	Heartbeat time.Duration
	// VHost is for clients whose hostname is not "vhost:NAME". Default: /.
	VHost string
}

var names = frontend.Names{Service: Service, Label: "amqp10", Title: frontend.AMQP10Title, Term: "{1,0}"}

// New returns the protocol. If other is not nil, the two share its listeners, and other gets every
// client that does not begin with a header of AMQP 1.0. The broker must be a cluster.Broker.
func New(o Options, other frontend.Protocol) frontend.Protocol {
	o.Product, o.Version, o.Release = cmp.Or(o.Product, "RabbitMQ"), cmp.Or(o.Version, "4.2.0"), cmp.Or(o.Release, "brokerd")
	o.ChannelMax, o.FrameMax = cmp.Or(o.ChannelMax, 2047), max(cmp.Or(o.FrameMax, 128<<10), wire10.MinFrameMax)
	o.Heartbeat = max(cmp.Or(o.Heartbeat, time.Minute), 0)
	if other != nil {
		return &sharedPort{other, protocol{o}}
	}
	return &protocol{o}
}

type protocol struct{ opts Options }

func (*protocol) Names() *frontend.Names { return &names }

func (p *protocol) NewClient(c *frontend.Conn) frontend.Client {
	c.FrameMax, c.Paced = p.opts.FrameMax, true
	return &conn{Conn: c, opts: &p.opts, sessions: make(map[uint16]*session)}
}

type sharedPort struct {
	frontend.Protocol
	own protocol
}

func (p *sharedPort) NewClient(c *frontend.Conn) frontend.Client {
	return &undecided{p.Protocol.NewClient(c), c, p}
}

// undecided is the other protocol's client until the header has arrived.
type undecided struct {
	frontend.Client
	conn *frontend.Conn
	port *sharedPort
}

func (u *undecided) Handshake() error {
	switch header, err := peekHeader(u.conn); {
	case err != nil:
		return err
	case header == wire10.HeaderSASL, header == wire10.HeaderAMQP:
		return u.conn.Become(&names, u.port.own.NewClient(u.conn))
	}
	return u.conn.Become(u.port.Names(), u.Client)
}

func peekHeader(c *frontend.Conn) (string, error) {
	const n = len(wire10.HeaderAMQP)
	for len(c.In.Unread()) < n {
		if err := c.In.Fill(n); err != nil {
			return "", err
		}
	}
	return string(c.In.Unread()[:n]), nil
}
