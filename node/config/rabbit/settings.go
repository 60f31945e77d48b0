package rabbit

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
)

// Levels maps RabbitMQ's log levels to brokerd's.
var Levels = map[string]string{
	"debug": "debug", "info": "info", "notice": "info", "warning": "warn", "warn": "warn",
	"error": "error", "critical": "error", "alert": "error", "emergency": "error", "none": "error",
}

var locators = map[string]string{"client-local": "client-local", "balanced": "balanced", "min-masters": "balanced", "random": "balanced", "least-leaders": "balanced"}

// translate takes all entries that do not depend on which node this is.
func (t *translator) translate() {
	t.set("amqp.like_rabbitmq", "true", nil)
	t.set("queue.quorum_priorities", "two", nil)
	t.set("queue.quorum_requeue", "back", nil)
	t.set("queue.strict_policies", "true", nil)
	t.set("store.min_free", "50000000", nil)

	t.copy("amqp.heartbeat", withUnit("s"), "heartbeat")
	t.copy("amqp.handshake_timeout", withUnit("ms"), "handshake_timeout")
	t.copy("amqp.consumer_timeout", ConsumerTimeout, "consumer_timeout")
	t.copy("amqp.channel_max", limit(65535, "0"), "max_channels_per_connection", "channel_max")
	t.copy("amqp.frame_max", limit(16<<20, "0"), "frame_max")
	t.copy("amqp.max_connections", limit(1_000_000, "infinity"), "max_connections", "connection_max")
	t.copy("amqp.max_message_size", limit(512<<20, "infinity"), "max_message_size")
	t.copy("amqp.tcp.nodelay", same, "tcp_listen_options.nodelay")
	t.copy("amqp.tcp.keepalive", either("30s", "0"), "tcp_listen_options.keepalive")
	t.copy("amqp.tcp.rcvbuf", size(4<<10), "tcp_listen_options.recbuf")
	t.copy("amqp.tcp.sndbuf", size(4<<10), "tcp_listen_options.sndbuf")

	t.copy("memory.total", size(64<<20), "total_memory_available_override_value")
	// An absolute limit wins over a relative one.
	t.copy("memory.limit", percentage, "vm_memory_high_watermark.relative")
	t.copy("memory.limit", memorySize, "vm_memory_high_watermark.absolute")
	t.copy("store.min_free", t.timesMemory, "disk_free_limit.relative")
	t.copy("store.min_free", size(1<<20), "disk_free_limit.absolute")

	t.copy("queue.default_type", same, "default_queue_type")
	t.copy("quorum.group_size", same, "quorum_queue.initial_cluster_size")
	t.copy("cluster.target_size", same, sizeHintKey)
	t.copy("cluster.name", same, "cluster_name")
	t.copy("links.predeclared", same, "shovel.topology.predeclared")
	t.copy("cluster.queue_leader_locator", oneOf(locators), "queue_leader_locator", "queue_master_locator")

	t.tags("node.tags", "node_tags")
	t.tags("cluster.tags", "cluster_tags")
	t.tools()

	t.logs()
	t.limits()
	t.vhostDefaults()
	t.links()
	t.users()
	t.logins()
	t.oauth()
	t.definitions()
	t.stream()
	t.mqtt()
	t.stomp()
	t.webSockets()
	t.management()
	t.proxies() // after the protocols, as it skips disabled ones
	t.amqp()    // after the other protocols, which share its TLS options
	t.prometheus()
}

// copy sets a key of brokerd to the converted value of the first of RabbitMQ's keys that is set.
func (t *translator) copy(to string, convert conversion, from ...string) {
	e := t.take(from...)
	if e == nil {
		return
	}
	value, err := convert(e.value)
	if err != nil {
		t.fail(e, "%v", err)
	}
	t.set(to, value, e)
	for _, key := range from {
		if other := t.entries[key]; other != nil && other.value != e.value {
			t.note(other, "has no meaning here beside "+e.key)
		}
	}
}

// is reports whether e has the value yes, and fails unless it has yes or no. nil counts as no.
func (t *translator) is(e *entry, yes, no string) bool {
	value := e.or(no)
	if value != yes && value != no {
		t.fail(e, "%q is neither %s nor %s", value, yes, no)
	}
	return value == yes
}

// none reports whether a list is switched off by "key = none".
func (t *translator) none(key string) bool {
	e := t.take(key)
	if e.or("none") != "none" {
		t.fail(e, "can only be none: items are written as %s.NAME = value", key)
	}
	return e != nil
}

func (t *translator) users() {
	for _, key := range []string{"default_user", "default_pass", "default_vhost",
		"default_permissions.configure", "default_permissions.write", "default_permissions.read"} {
		t.copy(key, credential, key)
	}
	t.nameSet("loopback_users", "guest")
	t.nameSet("default_user_tags") // listed tags replace administrator
	t.passwordHash()
}

// passwordHash does not fail for a module that is unknown here, because stored hashes still work.
func (t *translator) passwordHash() {
	e := t.take("password_hashing_module")
	hash := strings.TrimPrefix(e.or("sha256"), "rabbit_password_hashing_")
	if hash != "sha256" && hash != "sha512" {
		t.note(e, "is not offered for new passwords, which get SHA-256")
		hash = "sha256"
	}
	t.set("auth.password_hash", hash, e)
}

// nameSet translates "key.NAME = true" and "key.NAME = false". The set starts with names.
func (t *translator) nameSet(key string, names ...string) {
	if t.none(key) {
		names = nil
		t.set(key, names, t.take(key))
	}
	for _, e := range t.takeBelow(key) {
		name := e.key[len(key)+1:]
		names = slices.DeleteFunc(names, func(n string) bool { return n == name })
		if t.is(e, "true", "false") {
			names = append(names, name)
		}
		t.set(key, names, e)
	}
}

func (t *translator) logins() {
	t.backends()
	t.copy("amqp.anonymous_pass", credential, "anonymous_login_pass")
	if user := t.take("anonymous_login_user"); user.or("guest") != "none" {
		t.set("amqp.anonymous_user", user.or("guest"), user)
		if t.take("anonymous_login_pass") == nil {
			t.set("amqp.anonymous_pass", "guest", nil)
		}
	}
	t.set("amqp.mechanisms", "AMQPLAIN,PLAIN,ANONYMOUS", nil)
	var mechanisms []string
	for _, e := range t.takeBelow("auth_mechanisms") {
		if slices.Contains([]string{"PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS"}, e.value) {
			mechanisms = append(mechanisms, e.value)
		} else {
			t.note(e, "has no meaning here: the mechanisms are PLAIN, AMQPLAIN, EXTERNAL and ANONYMOUS")
		}
		t.set("amqp.mechanisms", mechanisms, e)
	}
}

func (t *translator) definitions() {
	switch e := t.take("definitions.import_backend"); {
	case strings.Contains(e.or("local"), "local"):
		t.needless("definitions.import_backend is not https", "definitions.https", "definitions.tls")
	case t.take("definitions.https.url") == nil || !strings.Contains(e.value, "http"):
		t.fail(e, "use local_filesystem, or https with definitions.https.url")
	default:
		t.copy("definitions.url", file, "definitions.https.url")
		t.clientTLS("definitions.tls", "definitions.tls")
	}
	// Earlier releases started with any value.
	if e := t.take("definitions.skip_if_unchanged"); e.or("true") == "false" {
		t.set("definitions.skip_if_unchanged", "false", e)
	} else if e.or("true") != "true" {
		t.note(e, "is neither true nor false, and counts as true")
	}
	t.copy("definitions.load", file, "definitions.local.path", "load_definitions", "management.load_definitions")
	// RabbitMQ makes no default user beside definitions, so the well-known password must not work.
	if cmp.Or(t.Presets["definitions.load"].Value, t.Presets["definitions.url"].Value) != nil && t.take("default_pass") == nil {
		t.set("definitions.only_users", "true", nil)
	}
}

func (t *translator) tags(key, section string) {
	var tags []string
	for _, e := range t.takeBelow(section) {
		tag := strings.TrimPrefix(e.key, section+".") + "=" + e.value
		if len(tag) > 255 {
			t.note(e, "is ignored: a tag has at most 255 bytes")
			continue
		}
		tags = append(tags, tag)
		t.set(key, tags, e)
	}
}

// imageAdminTool is where the image has rabbitmqadmin.
const imageAdminTool = "/usr/local/libexec/rabbitmqadmin"

// tools sets what RabbitMQ's tools expect of a node.
func (t *translator) tools() {
	t.set("admin.like_rabbitmq", "true", nil)
	if path := filepath.Join(t.host.Root, imageAdminTool); !t.filesOnly && exists(path) {
		t.set("http.rabbitmqadmin", path, nil)
	}
}
