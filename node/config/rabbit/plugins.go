package rabbit

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/node/config"
)

// BuiltIn are the plugins of RabbitMQ whose features every brokerd has.
var BuiltIn = []string{
	"rabbitmq_auth_backend_oauth2",
	"rabbitmq_amqp1_0", "rabbitmq_jms_topic_exchange",
	"rabbitmq_auth_backend_cache", "rabbitmq_auth_backend_http", "rabbitmq_auth_backend_ldap",
	"rabbitmq_auth_mechanism_ssl", "rabbitmq_consistent_hash_exchange", "rabbitmq_delayed_message_exchange", "rabbitmq_event_exchange",
	"rabbitmq_exchange_federation", "rabbitmq_federation", "rabbitmq_federation_common", "rabbitmq_federation_management",
	"rabbitmq_federation_prometheus", "rabbitmq_queue_federation", "rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_shovel_prometheus",
	"rabbitmq_management", "rabbitmq_management_agent", "rabbitmq_prometheus", "rabbitmq_random_exchange",
	"rabbitmq_recent_history_exchange", "rabbitmq_stream", "rabbitmq_stream_management", "rabbitmq_web_dispatch",
	"rabbitmq_mqtt", "rabbitmq_stomp", "rabbitmq_web_amqp", "rabbitmq_web_mqtt", "rabbitmq_web_stomp",
	"rabbitmq_peer_discovery_common", "rabbitmq_peer_discovery_k8s",
}

// trustStore is the only plugin that guards something merely by being enabled.
const trustStore = "rabbitmq_trust_store"

var pluginName = regexp.MustCompile(`^[a-z]\w*$`)

// Tolerated reports whether a node starts with this name in enabled_plugins.
func Tolerated(plugin string) bool { return plugin != trustStore && pluginName.MatchString(plugin) }

const management, prometheus = "rabbitmq_management", "rabbitmq_prometheus"

// Enabled reports whether a built-in plugin works with this list of plugins. Only those with a port
// can be off. A plugin such as rabbitmq_web_stomp enables the one that it extends.
func Enabled(listed []string, plugin string) bool {
	endings := func(suffixes ...string) bool {
		return slices.ContainsFunc(listed, func(name string) bool {
			return slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(name, s) })
		})
	}
	switch section := strings.TrimPrefix(plugin, "rabbitmq_"); {
	case plugin == management:
		return endings("_management", "_top", "_tracing")
	case plugin == prometheus:
		return endings("_prometheus")
	case slices.Contains(ports.Sections(), section):
		web := "rabbitmq_web_" + section
		return endings(plugin, plugin+"_management", plugin+"_examples", web, web+"_examples")
	}
	return true
}

// plugins names the enabled plugins that are missing, and confines the listeners of disabled ones.
func (t *translator) plugins(names []string, from *entry) {
	if from == nil {
		return
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if name == trustStore {
			t.fail(from.with(name, ""), unguarded)
		} else if !slices.Contains(BuiltIn, name) {
			t.note(from.with(name, ""), noMeaning+": brokerd does not have this plugin")
		}
	}
	if !Enabled(names, management) {
		t.confine("http.listen", from.with(management, ""))
		t.confine("http.tls.listen", from.with(management, ""))
	}
	if !Enabled(names, prometheus) {
		t.confine("metrics.tls.listen", from.with(prometheus, ""))
		t.confine("metrics.listen", from.with(prometheus, ""))
	}
}

// enabledPlugins returns the list of plugins and its source, which is nil if there is no list.
func (t *translator) enabledPlugins() (names []string, from *entry) {
	path := t.pluginsFile()
	if v := t.variable("RABBITMQ_ENABLED_PLUGINS"); v.or("") == "ALL" {
		return BuiltIn, v
	} else if v != nil {
		return strings.Fields(strings.ReplaceAll(v.value, ",", " ")), v
	}
	if !t.present(path) {
		return nil, nil
	}
	x, err := parseTerm(t.text(path))
	if err != nil || x.kind != list || slices.ContainsFunc(x.items, func(item term) bool { return item.kind != scalar }) {
		t.fail(at(path, 0), "not a list of plugins such as [rabbitmq_management,rabbitmq_prometheus].")
	}
	for _, item := range x.items {
		names = append(names, item.text)
	}
	return names, at(path, 0)
}

// pluginList completes the result of enabledPlugins.
func (t *translator) pluginList(names []string, from *entry) *config.Plugins {
	if from == nil {
		names = []string{management, prometheus}
	}
	list := &config.Plugins{Names: slices.Sorted(slices.Values(names))}
	if t.variable("RABBITMQ_ENABLED_PLUGINS") == nil {
		list.File = t.pluginsFile()
	}
	return list
}

// ListedPlugins returns the list of enabled plugins on h.
func ListedPlugins(h Host) (*config.Plugins, error) { return newTranslator(h).listedPlugins() }

func (t *translator) listedPlugins() (*config.Plugins, error) {
	t.readEnvFile()
	list := t.pluginList(t.enabledPlugins())
	_, err := t.finish()
	return list, err
}

// EditPlugins rewrites the file of enabled plugins, and returns its path if it changed. If a variable
// overrides the file, or it cannot be created, an edit that changes no port does nothing.
func EditPlugins(h Host, edit func(enabled []string) []string) (changed string, _ error) {
	t := newTranslator(h)
	list, err := t.listedPlugins()
	if err != nil {
		return "", err
	}
	before := list.Names
	after := slices.Compact(slices.Sorted(slices.Values(edit(slices.Clone(before)))))
	matters := slices.ContainsFunc(BuiltIn, func(p string) bool { return Enabled(before, p) != Enabled(after, p) })
	overridden, missing := list.File == "", !exists(t.pluginsFile())
	mode := os.O_TRUNC
	switch {
	case slices.Equal(before, after), !matters && overridden:
		return "", nil
	case overridden:
		return "", errors.New("RABBITMQ_ENABLED_PLUGINS overrides the list of plugins: change that variable")
	case missing:
		mode = os.O_CREATE
	}
	// A mounted file cannot be replaced, and a sticky directory may refuse O_CREATE.
	f, err := os.OpenFile(t.pluginsFile(), os.O_WRONLY|mode, 0o644)
	if err != nil && missing && !matters {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	_, err = f.WriteString("[" + strings.Join(after, ",") + "].\n")
	return f.Name(), errors.Join(err, f.Close())
}

func (t *translator) pluginsFile() string {
	return t.variable("RABBITMQ_ENABLED_PLUGINS_FILE").or(t.etc("enabled_plugins"))
}
