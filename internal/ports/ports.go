// Package ports lists the kinds of listeners that a node has for clients. The settings, the node,
// the HTTP API and brokerctl all take names and port numbers from this one table.
package ports

import (
	"net"
	"slices"
	"strconv"
	"strings"
)

// Kind is a protocol on one transport. It has plain and TLS listeners.
type Kind struct {
	// Section is the prefix of its settings SECTION.listen and SECTION.tls.listen.
	Section string
	// Purpose describes it to operators.
	Purpose string
	// Name and TLSName identify its listeners in lists and health checks.
	Name, TLSName string
	// Port and TLSPort are the customary port numbers.
	Port, TLSPort int
	// Subprotocols are those of a WebSocket listener, the preferred one first.
	Subprotocols []string
}

// All lists the kinds. The names are RabbitMQ's, except that it calls "amqps" "amqp/ssl".
var All = []Kind{
	{"amqp", "AMQP 0-9-1 and AMQP 1.0", "amqp", "amqps", 5672, 5671, nil},
	{"stream", "stream protocol", "stream", "stream/ssl", 5552, 5551, nil},
	{"mqtt", "MQTT", "mqtt", "mqtt/ssl", 1883, 8883, nil},
	{"stomp", "STOMP", "stomp", "stomp/ssl", 61613, 61614, nil},
	{"web_amqp", "AMQP over WebSockets", "http/web-amqp", "https/web-amqp", 15678, 15677, []string{"amqp", "AMQPWSB10"}},
	{"web_mqtt", "MQTT over WebSockets", "http/web-mqtt", "https/web-mqtt", 15675, 15676, []string{"mqtt", "mqttv3.1"}},
	{"web_stomp", "STOMP over WebSockets", "http/web-stomp", "https/web-stomp", 15674, 15673, []string{"v12.stomp", "v11.stomp", "v10.stomp"}},
}

// Sections returns the section of each kind.
func Sections() (list []string) {
	for _, k := range All {
		list = append(list, k.Section)
	}
	return list
}

// Of returns the kind with this section, which must exist.
func Of(section string) Kind {
	return All[slices.IndexFunc(All, func(k Kind) bool { return k.Section == section })]
}

// Named returns the kind of a listener, or false if the listener is not for clients.
func Named(name string) (Kind, bool) {
	for _, k := range All {
		if name == k.Name || name == k.TLSName {
			return k, true
		}
	}
	return Kind{}, false
}

// Canonical returns the listener name for a spelling that health checks accept, such as "mqtts" or
// "web-stomp/tls". It returns other names unchanged.
func Canonical(spelling string) string {
	s := strings.ReplaceAll(spelling, "-", "_")
	for _, k := range All {
		switch rest, ok := strings.CutPrefix(s, k.Section); {
		case !ok:
		case strings.Trim(rest, "0123456789._") == "", s == "streams": // with any version
			return k.Name
		case slices.Contains([]string{"s", "/ssl", "/tls", "+ssl", "+tls"}, rest):
			return k.TLSName
		}
	}
	return spelling
}

// Web reports whether clients connect by WebSocket.
func (k Kind) Web() bool { return k.Subprotocols != nil }

// Protocol returns the section of the protocol that the listeners carry.
func (k Kind) Protocol() string { return strings.TrimPrefix(k.Section, "web_") }

// Flag returns the command line flag for SECTION.listen, without leading dashes.
func (k Kind) Flag() string { return strings.ReplaceAll(k.Section, "_", "-") + "-listen" }

// Split takes an address apart. The path of a socket has port 0.
func Split(address string) (host string, port int) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return address, 0
	}
	port, _ = strconv.Atoi(text)
	return host, port
}
