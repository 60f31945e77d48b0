package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/internal/ports"
)

// Protocol points to the settings of one kind of listeners.
type Protocol struct {
	ports.Kind
	Listen, TLSListen *[]string
	MaxConnections    *int
	Path              *string   // nil without WebSockets
	Origins           *[]string // likewise
}

// Protocols returns all kinds of client listeners, also those without an address.
func (c *Config) Protocols() []Protocol {
	return []Protocol{
		{ports.Of("amqp"), &c.AMQP.Listen, &c.AMQP.TLS.Listen, &c.AMQP.OwnConnections, nil, nil},
		{ports.Of("stream"), &c.Stream.Listen, &c.Stream.TLSListen, &c.Stream.MaxConnections, nil, nil},
		{ports.Of("mqtt"), &c.MQTT.Listen, &c.MQTT.TLSListen, &c.MQTT.MaxConnections, nil, nil},
		{ports.Of("stomp"), &c.STOMP.Listen, &c.STOMP.TLSListen, &c.STOMP.MaxConnections, nil, nil},
		{ports.Of("web_amqp"), &c.WebAMQP.Listen, &c.WebAMQP.TLSListen, &c.WebAMQP.MaxConnections, &c.WebAMQP.Path, &c.WebAMQP.Origins},
		{ports.Of("web_mqtt"), &c.WebMQTT.Listen, &c.WebMQTT.TLSListen, &c.WebMQTT.MaxConnections, &c.WebMQTT.Path, &c.WebMQTT.Origins},
		{ports.Of("web_stomp"), &c.WebSTOMP.Listen, &c.WebSTOMP.TLSListen, &c.WebSTOMP.MaxConnections, &c.WebSTOMP.Path, &c.WebSTOMP.Origins},
	}
}

// Protocol returns the listeners of a section, which must exist.
func (c *Config) Protocol(section string) Protocol {
	all := c.Protocols()
	return all[slices.IndexFunc(all, func(p Protocol) bool { return p.Section == section })]
}

func listenKey(section string) Key {
	k := ports.Of(section)
	return Key{Name: section + ".listen", Flag: k.Flag(),
		kind: addresses(func(c *Config) *[]string { return c.Protocol(section).Listen }),
		Help: fmt.Sprintf("Addresses to accept %s clients on, usually port %d. The settings of `amqp` for logins, limits, sockets and proxies apply to them too.", k.Purpose, k.Port)}
}

func tlsListenKey(section string) Key {
	return Key{Name: section + ".tls.listen",
		kind: addresses(func(c *Config) *[]string { return c.Protocol(section).TLSListen }),
		Help: fmt.Sprintf("As `%s.listen`, with the certificate and the other settings of `amqp.tls`; usually port %d.", section, ports.Of(section).TLSPort)}
}

func pathKey(section string) Key {
	return Key{Name: section + ".path", Default: "/ws",
		kind: pathPrefix(func(c *Config) *string { return c.Protocol(section).Path }),
		Help: "Path in the URL of the WebSocket."}
}

func originsKey(section string) Key {
	return Key{Name: section + ".allow_origins",
		kind: origins(func(c *Config) *[]string { return c.Protocol(section).Origins }),
		Help: "If set, only these web pages may connect. They are trusted as those of `websocket.origins` are."}
}

// TLSListener returns the key of a listener that needs the files of amqp.tls, or "" if none does.
func (c *Config) TLSListener() string {
	for _, p := range c.Protocols() {
		if len(*p.TLSListen) > 0 && (!p.Web() || c.WebTLS.Cert == "") {
			return p.Section + ".tls.listen"
		}
	}
	return ""
}

// MQTT configures MQTT.
type MQTT struct {
	Listen, TLSListen []string // host:port, may be none
	MaxConnections    int      // -1: no limit

	VHost, Exchange                      string // an empty VHost is Config.DefaultVHost
	AllowAnonymous, CertificateLogin     bool
	IgnoreColons, DisconnectUnauthorized bool
	AlwaysPasswords                      bool
	MatchKeys, Sparkplug                 bool
	ClientIDFrom                         string        // "none", or as TLS.UserFrom
	MaxSessionExpiry, MaxKeepAlive       time.Duration // 0: no limit
	MaxPacketSize, MaxConnectSize        int           // bytes
	Prefetch, ReceiveMaximum             int
	TopicAliases, MaxSubscriptions       int
	MaxRetainedBytes                     int64
	MaxStoreMemory                       int64 // 0: a quarter of Memory.Limit
}

// Web configures the WebSocket listeners of one protocol.
type Web struct {
	Listen, TLSListen []string // host:port, may be none
	MaxConnections    int      // -1: no limit
	Path              string   // does not end in a slash
	Origins           []string // the only pages that may connect; none for any
}

// Stream configures the stream protocol. Logins, limits, sockets and certificates follow AMQP.
type Stream struct {
	Listen, TLSListen         []string // host:port, may be none
	MaxConnections            int      // -1: no limit
	FrameMax                  uint32   // bytes
	Heartbeat                 time.Duration
	Advertised, AdvertisedTLS Endpoint
	CheckUserID               bool
}

// Endpoint is where clients are told to connect. An empty field is derived from each connection.
type Endpoint struct {
	Host string
	Port uint16
}
