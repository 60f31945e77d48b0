package mqtt

import (
	"cmp"
	"math"
	"time"

	"github.com/brokerd/brokerd/frontend"
)

// Service is the name of the protocol's listeners, for [frontend.Server.Addrs].
const Service = "MQTT"

// Options configures the protocol. A zero field takes its default.
type Options struct {
	// VHost is that of clients that choose none. Default: "/".
	VHost string
	// Exchange is the topic exchange that carries all messages. Default: amq.topic.
	Exchange string
	// DenyAnonymous refuses clients without credentials, even if the server has an anonymous user.
	DenyAnonymous bool
	// CertificateLogin lets a client without credentials log in by its certificate.
	CertificateLogin bool
	// IgnoreColons makes "vhost:user" an ordinary user name.
	IgnoreColons bool
	// MaxSessionExpiry bounds how long a session outlasts its connection, in whole seconds.
	// Default: no limit.
	MaxSessionExpiry time.Duration
	// MaxKeepAlive is imposed on clients of version 5 that ask for more, or for none. Default: no
	// limit.
	MaxKeepAlive time.Duration
	// MaxPacketSize bounds a client's packets and MaxConnectSize its first, in bytes. Defaults:
	// 16 MiB, 128 KiB.
	MaxPacketSize, MaxConnectSize int
	// Prefetch bounds the unacknowledged deliveries to a client. Default: 1024.
	Prefetch int
	// ReceiveMaximum bounds the unanswered messages from a client of version 5. Default: 1024.
	ReceiveMaximum int
	// TopicAliases is the highest topic alias in each direction. Default: no aliases.
	TopicAliases int
	// MaxSubscriptions bounds the subscriptions of a session. Default: 10,000.
	MaxSubscriptions int
}

// Protocol implements frontend.Protocol. One serves all MQTT listeners of a node. The server's
// broker must be a cluster.Broker.
type Protocol struct {
	opts Options
}

// New returns the protocol.
func New(o Options) *Protocol {
	o.VHost, o.Exchange = cmp.Or(o.VHost, "/"), cmp.Or(o.Exchange, "amq.topic")
	o.MaxSessionExpiry = min(cmp.Or(o.MaxSessionExpiry, math.MaxInt64), neverExpires*time.Second)
	o.MaxPacketSize, o.MaxConnectSize = cmp.Or(o.MaxPacketSize, 16<<20), cmp.Or(o.MaxConnectSize, 128<<10)
	o.Prefetch, o.ReceiveMaximum = cmp.Or(o.Prefetch, 1024), cmp.Or(o.ReceiveMaximum, 1024)
	o.MaxSubscriptions = cmp.Or(o.MaxSubscriptions, 10_000)
	return &Protocol{opts: o}
}

// neverExpires is the expiry interval of a session that lasts for ever.
const neverExpires = math.MaxUint32

var names = frontend.Names{Service: Service, Label: "mqtt311", Title: "MQTT 3-1-1", Term: "{'MQTT',{3,1,1}}"}

// Names implements frontend.Protocol.
func (*Protocol) Names() *frontend.Names { return &names }

// NewClient implements frontend.Protocol.
func (p *Protocol) NewClient(c *frontend.Conn) frontend.Client { return &conn{Conn: c, protocol: p} }
