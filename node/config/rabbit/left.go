package rabbit

import (
	"regexp"
	"strings"
)

const (
	noMeaning = "has no meaning here"
	unguarded = "guards something and cannot be honoured: remove it to start without that protection"
)

// inEffect are settings that only say what brokerd does anyway.
var inEffect = map[string]string{
	"log.console": "true", "log.file": "false", "prometheus.path": "/metrics",
	"ssl_cert_login_san_index": "0", "ssl_options.crl_check": "false",
	"prometheus.authentication.enabled": "false",
}

// guards matches keys that protect something. It goes by words, to catch misspelt and future keys.
var guards = regexp.MustCompile(`(?i)ssl|tls|auth|anonymous|cert|crypt|credential|loopback|restrictions|trust_store|default_(user|pass|perm)`)

// harmless are the keys that are known to be safe to leave out, with the reason.
var harmless = []struct {
	keys   *regexp.Regexp
	reason string
}{
	{sections(`(web_)?(amqp|mqtt|stomp)\.(num_\w*acceptors|tcp_listen_options|tcp\.backlog|login_timeout|max_connections|(cowboy_)?(ws_)?opts|use_file_handle_cache)`),
		"sockets, timeouts and limits follow the settings of AMQP"},
	{sections(`amqp1_0`), "AMQP 1.0 follows the settings of AMQP 0-9-1, as in RabbitMQ 4"},
	{sections(`mqtt\.(retained_message_store\w*|durable_queue_type|mailbox_soft_limit)`), "sessions and retained messages are stored in another way"},
	{sections(`stream`), "streams need no tuning of their own"},
	{sections(`log`, `log_levels`, `lager`, `syslog`), "there is one log, on the console"},
	{sections(`auth_(backend_)?(ldap|http|oauth2|cache)`), "this backend is not used"},
	{sections(`collect_statistics\w*`, `management_agent`, `management\.(rates_mode|sample_retention_policies)`), "stats are always collected"},
	{sections(`cluster_formation\.k8s`), "pods find each other by name, without the Kubernetes API"},
	{sections(`cluster_partition_handling`), "only a majority of nodes goes on"},
	{sections(`.*ssl\w*\.password`), "the key must not be encrypted"},
	{sections(`.*ssl\w*\.(honor_\w+|\w+_renegotiat\w+|reuse_sessions|log_\w+|\w+_timeout|bypass_pem_cache|backlog|compress|max_keepalive)`,
		`ssl_handshake_timeout`, `num_\w*acceptors`, `hipe_compile`, `kernel\.(net_\w+|inet_default_\w+|inet_dist_listen_m\w+)`, `net_ticktime`,
		`mnesia\w*`, `raft`, `ra`, `background_gc_\w+`, `queue_index_\w+`, `msg_store_\w+`, `credit_flow_\w+`, `delegate_count`,
		`vm_memory_(calculation_strategy|high_watermark_paging_ratio)`, `tcp_listen_options`, `reverse_dns_lookups`,
		`(permit_)?deprecated_features`, `quorum_queue\.compute_checksums`), "it tunes Erlang or RabbitMQ's internals"},
}

// sections matches the given keys and those below them.
func sections(keys ...string) *regexp.Regexp {
	return regexp.MustCompile(`^(` + strings.Join(keys, "|") + `)(\.|$)`)
}

func whyHarmless(key string) string {
	for _, h := range harmless {
		if h.keys.MatchString(key) {
			return h.reason
		}
	}
	return ""
}

// leftEntries accounts for every entry that was not taken.
func (t *translator) leftEntries() {
	for _, e := range sorted(t.entries) {
		if value, ok := inEffect[e.key]; e.taken || ok && value == e.value {
			continue
		}
		switch reason := whyHarmless(e.key); {
		case reason != "":
			t.note(e, noMeaning+": "+reason)
		case guards.MatchString(e.key):
			t.fail(e, unguarded)
		case e.erlang:
			t.fail(e, "this Erlang term is not understood: remove it, or write it as a key of rabbitmq.conf")
		default:
			t.note(e, noMeaning)
		}
	}
}
