package rabbit

import (
	"slices"
	"strings"
)

// protocol translates the listeners of a plugin whose section has the same name here, and reports
// whether the plugin is enabled.
func (t *translator) protocol(section, defaultPort string) bool {
	plugin := "rabbitmq_" + section
	enabled := slices.Contains(t.enabled, plugin) || slices.Contains(t.enabled, plugin+"_management")
	if t.filesOnly { // the list of plugins is unknown, so go by their settings
		enabled = slices.ContainsFunc(sorted(t.entries), func(e *entry) bool { return strings.HasPrefix(e.key, section+".") })
	}
	if !enabled {
		for _, e := range t.takeBelow(section) {
			t.note(e, "has no meaning without the plugin "+plugin)
		}
		return false
	}
	t.set(section+".listen", ":"+defaultPort, nil)
	t.listeners(section+".listen", section+".listeners.tcp")
	t.secure = t.listeners(section+".tls.listen", section+".listeners.ssl") || t.secure
	return true
}

func (t *translator) stream() {
	if !t.protocol("stream", "5552") {
		return
	}
	t.copy("stream.heartbeat", withUnit("s"), "stream.heartbeat")
	t.copy("stream.frame_max", limit(64<<20, "0"), "stream.frame_max")
	t.copy("stream.advertised_host", same, "stream.advertised_host")
	t.copy("stream.advertised_port", same, "stream.advertised_port")
	t.copy("stream.tls.advertised_host", same, "stream.advertised_tls_host")
	t.copy("stream.tls.advertised_port", same, "stream.advertised_tls_port")
}
