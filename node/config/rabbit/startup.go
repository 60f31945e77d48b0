package rabbit

import (
	"fmt"
)

// listenerLabels are RabbitMQ's names for the plain and the TLS listeners of a section.
var listenerLabels = []struct{ section, plain, secure string }{
	{"mqtt", "MQTT TCP", "MQTT TLS"},
	{"stomp", "STOMP TCP", "STOMP TLS"},
	{"stream", "Stream TCP", "Stream TLS"},
	{"amqp", "TCP", "TLS (SSL)"},
}

// StartupLines returns the lines of RabbitMQ's log for which test containers and scripts wait. addrs
// returns the open listeners of a section.
func StartupLines(h Host, addrs func(section string, secure bool) []string) (lines []string) {
	add := func(label string, addresses []string) {
		for _, address := range addresses {
			lines = append(lines, fmt.Sprintf("started %s listener on %s", label, address))
		}
	}
	for _, l := range listenerLabels {
		add(l.plain, addrs(l.section, false))
		add(l.secure, addrs(l.section, true))
	}
	listed, _ := ListedPlugins(h) // the node has started with that list
	n := len(Implied(listed.Names))
	return append(lines, fmt.Sprintf("Starting broker... completed with %d plugins.", n),
		fmt.Sprintf("Server startup complete; %d plugins started.", n))
}
