package mqtt

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
)

// Service is the name of the protocol's listeners, for [frontend.Server.Addrs].
const Service = "MQTT"

// Options configures the protocol. A zero field takes its default.
type Options struct {
	// AlwaysPasswords accepts them even if frontend.Options.Mechanisms lacks PLAIN.
	AlwaysPasswords bool
	// VHost is that of clients that choose none. Default: "/".
	VHost string
	// Exchange is the topic exchange that carries all messages. Default: amq.topic.
	Exchange string
	// DenyAnonymous refuses clients without credentials, even if the server has an anonymous user.
	DenyAnonymous bool
	// CertificateLogin lets a client without credentials log in by its certificate.
	CertificateLogin bool
	// ClientIDFrom, if set, is the name in a client's certificate that its client id must equal.
	ClientIDFrom transport.UserFrom
	// KeepUnauthorized drops a forbidden message instead of ending its connection.
	KeepUnauthorized bool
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
	// ReceiveMaximum bounds the unanswered messages from a client of version 5. Default: 65,535,
	// because several common clients ignore a lower one.
	ReceiveMaximum int
	// TopicAliases is the highest topic alias in each direction. Default: no aliases.
	TopicAliases int
	// MaxSubscriptions bounds the subscriptions of a session. Default: 10,000.
	MaxSubscriptions int
}

// Protocol implements frontend.Protocol. One serves all MQTT listeners of a node. The server's
// broker must be a cluster.Broker.
type Protocol struct {
	opts     Options
	exchange []byte // Options.Exchange

	certificateVHosts, portVHosts mappingCache
}

// New returns the protocol.
func New(o Options) *Protocol {
	o.VHost, o.Exchange = cmp.Or(o.VHost, "/"), cmp.Or(o.Exchange, "amq.topic")
	o.MaxSessionExpiry = min(cmp.Or(o.MaxSessionExpiry, math.MaxInt64), neverExpires*time.Second)
	o.MaxPacketSize, o.MaxConnectSize = cmp.Or(o.MaxPacketSize, 16<<20), cmp.Or(o.MaxConnectSize, 128<<10)
	o.Prefetch, o.ReceiveMaximum = cmp.Or(o.Prefetch, 1024), cmp.Or(o.ReceiveMaximum, math.MaxUint16)
	o.MaxSubscriptions = cmp.Or(o.MaxSubscriptions, 10_000)
	return &Protocol{opts: o, exchange: []byte(o.Exchange)}
}

// neverExpires is the expiry interval of a session that lasts for ever.
const neverExpires = math.MaxUint32

// names is indexed by version, and then by whether the client uses a WebSocket.
var names = [...][2]frontend.Names{
	wiremqtt.V31:  bothNames("mqtt310", "3-1-0"),
	wiremqtt.V311: bothNames("mqtt311", "3-1-1"),
	wiremqtt.V5:   bothNames("mqtt50", "5-0"),
}

func bothNames(label, version string) (n [2]frontend.Names) {
	for i, name := range []string{"MQTT", "Web MQTT"} {
		n[i] = frontend.Names{Service: Service, Label: label, Title: name + " " + version,
			Term: "{'" + name + "',{" + strings.ReplaceAll(version, "-", ",") + "}}"}
	}
	return n
}

func namesOf(v wiremqtt.Version, web bool) *frontend.Names {
	if web {
		return &names[v][1]
	}
	return &names[v][0]
}

// Names implements frontend.Protocol.
func (*Protocol) Names() *frontend.Names { return namesOf(wiremqtt.V311, false) }

// NewClient implements frontend.Protocol.
func (p *Protocol) NewClient(c *frontend.Conn) frontend.Client {
	return &conn{Conn: c, protocol: p, rules: c.Hub().Rules()}
}
