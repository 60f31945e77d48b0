package rabbit

import (
	"cmp"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/cluster/policy"
)

func count(s string) (string, error) {
	if s == "infinity" {
		return "-1", nil
	}
	return limit(math.MaxInt32, "")(s)
}

func (t *translator) connectionLimit(section string) {
	t.copy("limits.connections."+section, count, section+".max_connections")
}

func (t *translator) limits() {
	t.copy("limits.connections.amqp", count, "ranch_connection_max")
	t.copy("limits.vhosts", count, "vhost_max")
	t.copy("limits.queues", count, "cluster_queue_limit")
	t.copy("limits.exchanges", count, "cluster_exchange_limit")
	t.copy("limits.channels", count, "channel_max_per_node")
	t.copy("limits.consumers_per_channel", count, "consumer_max_per_channel")
	t.copy("limits.sessions_per_connection", limit(65535, ""), "session_max_per_connection")
	t.copy("limits.links_per_session", limit(65536, ""), "link_max_per_session")
	t.copy("limits.default_prefetch", limit(65535, ""), "default_consumer_prefetch.false", "default_consumer_prefetch.true")
	if e := t.take("default_consumer_prefetch.true"); e.or("0") != "0" {
		t.note(e, "applies to each consumer, not to its whole channel")
	}
	t.copy("stamp.time", either("always", "missing"), "message_interceptors.incoming.set_header_timestamp.overwrite")
	t.copy("stamp.node", either("always", "missing"), "message_interceptors.incoming.set_header_routing_node.overwrite")

	var types []string
	var from *entry
	for _, kind := range []string{"classic", "quorum", "stream"} {
		if e := t.take("queue_types." + kind + ".enabled"); t.is(e, "false", "true") {
			from = e
		} else {
			types = append(types, kind)
		}
	}
	if from != nil {
		t.set("limits.queue_types", types, from)
	}
}

func (t *translator) vhostDefaults() {
	var all []policy.VHostDefault
	var from *entry
	numbers := func(section, keys string, put func(name string, n int64)) {
		for key := range strings.FieldsSeq(keys) {
			if e := t.take(section + key); e != nil {
				n, err := quantity(key, e.value)
				if from = cmp.Or(from, e); err != nil {
					t.fail(e, "%q is no valid amount", e.value)
				}
				put(strings.ReplaceAll(key, "_", "-"), n)
			}
		}
	}
	for _, id := range t.children("default_limits.vhosts") {
		s := "default_limits.vhosts." + id + "."
		d := policy.VHostDefault{VHosts: t.take(s + "pattern").or(""), Limits: map[string]int64{}}
		numbers(s, "max_connections max_queues", func(name string, n int64) { d.Limits[name] = n })
		all = append(all, d)
	}
	for _, id := range t.children("default_policies.operator") {
		s := "default_policies.operator." + id + "."
		d := policy.VHostDefault{VHosts: t.take(s + "vhost_pattern").or(""), Policy: id, Pattern: t.take(s + "queue_pattern").or(""),
			ApplyTo: t.take(s + "apply_to").or(""), Definition: map[string]any{}}
		numbers(s, "delivery_limit expires max_length max_length_bytes message_ttl", func(name string, n int64) { d.Definition[name] = n })
		t.needless("queues are not mirrored, and page to disk by themselves", s+"classic_queues", s+"max_in_memory_bytes", s+"max_in_memory_length")
		if len(d.Definition) > 0 {
			all = append(all, d)
		}
	}
	if from != nil {
		t.set("vhost_defaults", generic(all), from)
	}
}

var (
	durationPart = regexp.MustCompile(`([\d.]+)(ms|[smhdwf])`)
	unitMillis   = map[string]float64{"ms": 1, "s": 1e3, "m": 60e3, "h": 3600e3, "d": 86400e3, "w": 7 * 86400e3, "f": 14 * 86400e3}
)

// quantity reads a number, a time such as 1d12h in milliseconds, or a size, whose MB is binary here.
func quantity(key, s string) (int64, error) {
	switch {
	case strings.HasSuffix(key, "_bytes"):
		s, _ = size(0)(strings.NewReplacer("KB", "KiB", "MB", "MiB", "GB", "GiB").Replace(strings.ToUpper(s))) // empty after an error
	case (key == "expires" || key == "message_ttl") && s != "" && durationPart.ReplaceAllString(s, "") == "":
		var ms float64
		for _, m := range durationPart.FindAllStringSubmatch(s, -1) {
			n, err := strconv.ParseFloat(m[1], 64)
			if err != nil {
				return 0, err
			}
			ms += n * unitMillis[m[2]]
		}
		s = strconv.FormatFloat(ms, 'f', 0, 64)
	}
	return strconv.ParseInt(s, 10, 64)
}
