package config

import "time"

// Protocol points to the listeners of one client protocol. Their keys are SECTION.listen and
// SECTION.tls.listen.
type Protocol struct {
	Section           string
	Listen, TLSListen *[]string
}

// Protocols returns all client protocols, also those without a listener.
func (c *Config) Protocols() []Protocol {
	return []Protocol{
		{"amqp", &c.AMQP.Listen, &c.AMQP.TLS.Listen},
		{"stream", &c.Stream.Listen, &c.Stream.TLSListen},
	}
}

// TLSListener returns the key of a listener that needs the files of amqp.tls, or "" if none does.
func (c *Config) TLSListener() string {
	for _, p := range c.Protocols() {
		if len(*p.TLSListen) > 0 {
			return p.Section + ".tls.listen"
		}
	}
	return ""
}

// Stream configures the stream protocol. Logins, limits, sockets and certificates follow AMQP.
type Stream struct {
	Listen, TLSListen         []string // host:port, may be none
	FrameMax                  uint32   // bytes
	Heartbeat                 time.Duration
	Advertised, AdvertisedTLS Endpoint
}

// Endpoint is where clients are told to connect. An empty field is derived from each connection.
type Endpoint struct {
	Host string
	Port uint16
}
