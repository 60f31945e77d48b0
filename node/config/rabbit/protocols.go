package rabbit

import (
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/internal/ports"
)

// hasPlugin reports whether the plugin of a section is enabled, by name or as one that another
// needs. If not, it takes the section's settings.
func (t *translator) hasPlugin(section string) bool {
	if t.isClosed(section) {
		t.takeBelow(section)
		return false
	}
	plugin := "rabbitmq_" + section
	enabled := Enabled(t.enabled, plugin)
	if t.filesOnly { // the list of plugins is unknown, so go by their settings
		enabled = slices.ContainsFunc(sorted(t.entries), func(e *entry) bool { return strings.HasPrefix(e.key, section+".") })
	}
	if !enabled {
		for _, e := range t.takeBelow(section) {
			t.note(e, "has no meaning without the plugin "+plugin)
		}
	}
	return enabled
}

// protocol translates the listeners of a plugin whose section has the same name here, and reports
// whether the plugin is enabled.
func (t *translator) protocol(section string) bool {
	if !t.hasPlugin(section) {
		return false
	}
	t.set(section+".listen", ":"+strconv.Itoa(ports.Of(section).Port), nil)
	t.listeners(section+".listen", section+".listeners.tcp")
	t.connectionLimit(section)
	t.secure = t.listeners(section+".tls.listen", section+".listeners.ssl") || t.secure
	return true
}

func (t *translator) stream() {
	if !t.protocol("stream") {
		return
	}
	t.copy("stream.heartbeat", withUnit("s"), "stream.heartbeat")
	t.copy("stream.frame_max", limit(64<<20, "0"), "stream.frame_max")
	t.copy("stream.advertised_host", same, "stream.advertised_host")
	t.copy("stream.advertised_port", same, "stream.advertised_port")
	t.copy("stream.tls.advertised_host", same, "stream.advertised_tls_host")
	t.copy("stream.tls.advertised_port", same, "stream.advertised_tls_port")
}

func (t *translator) mqtt() {
	if !t.protocol("mqtt") {
		if e := t.take("mqtt.sparkplug"); e.or("") == "true" { // in case the plugin is enabled later
			t.set("mqtt.sparkplug", e.value, e)
		}
		return
	}
	t.mqttBehaviour()
}

// passwords exempts a protocol without SASL from auth_mechanisms.
func (t *translator) passwords(section string) {
	if listed, ok := t.Presets["amqp.mechanisms"].Value.([]string); ok && !t.before && !slices.Contains(listed, "PLAIN") {
		t.set(section+".always_passwords", "true", nil)
	}
}
