package perf

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"
)

// endpoint is a broker as a URI names it.
type endpoint struct {
	address        string // host:port
	user, password string
	vhost          string
	secure         string        // the name that the certificate must have; empty: no TLS
	delay          time.Duration // of the line to it, each way
	stream         bool          // it speaks the stream protocol
	amqp10, mqtt   bool
	anonymous      bool // MQTT without credentials
}

// usualPorts holds the schemes of URIs.
var usualPorts = map[string]string{"amqp": "5672", "amqps": "5671", "rabbitmq-stream": "5552", "rabbitmq-stream+tls": "5551",
	"mqtt": "1883", "mqtts": "8883"}

// parseURI parses scheme://[user:password@]host[:port][/vhost]. As in client libraries, the path
// "/" means the virtual host "/". TLS uses the system's roots. Query parameters are refused.
func parseURI(s string) (endpoint, error) {
	u, err := url.Parse(s)
	if err != nil {
		return endpoint{}, fmt.Errorf("malformed URI %q: %w", redact(s), err.(*url.Error).Err)
	}
	switch {
	case usualPorts[u.Scheme] == "":
		return endpoint{}, fmt.Errorf("URI %q starts with neither amqp:// nor amqps://, nor rabbitmq-stream[+tls]:// or mqtt[s]://", u.Redacted())
	case u.Hostname() == "":
		return endpoint{}, fmt.Errorf("URI %q has no host", u.Redacted())
	case u.RawQuery != "":
		return endpoint{}, fmt.Errorf("URI %q: query parameters are not supported", u.Redacted())
	}
	e := endpoint{user: "guest", password: "guest", stream: strings.HasPrefix(u.Scheme, "rabbitmq"), mqtt: strings.HasPrefix(u.Scheme, "mqtt")}
	e.anonymous = e.mqtt && u.User == nil
	if strings.HasSuffix(u.Scheme, "s") {
		e.secure = u.Hostname()
	}
	e.address = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), usualPorts[u.Scheme]))
	if u.User != nil {
		e.user = u.User.Username()
		e.password, _ = u.User.Password()
	}
	e.vhost = cmp.Or(strings.TrimPrefix(u.Path, "/"), "/")
	return e, nil
}

// redact hides what stands before the host in a URI that cannot be parsed.
func redact(s string) string {
	if i := strings.LastIndexByte(s, '@'); i >= 0 {
		return "..." + s[i:]
	}
	return s
}
