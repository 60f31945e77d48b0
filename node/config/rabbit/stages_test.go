package rabbit

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/node/config"
)

// TestIgnoredKeysWait has a line for each kind of key that release 0.4.0 ignored.
func TestIgnoredKeysWait(t *testing.T) {
	t.Parallel()
	load := func(lines string) *config.Config {
		g := conf(withTLS + "auth_mechanisms.1 = EXTERNAL;" + lines)
		g["RABBITMQ_ENABLED_PLUGINS"], g[cookieVariable], g["RABBITMQ_MNESIA_BASE"] = "ALL", "c", "/nowhere"
		cfg, _, err := Load(g.host(t), nil)
		must(t, err)
		return cfg
	}
	want := map[string]string{
		"max_connections = 9":                   "amqp.max_connections=9",
		"max_channels_per_connection = 3":       "amqp.channel_max=3",
		"ranch_connection_max = 4":              "limits.connections.amqp=4",
		"stream.max_connections = 0":            "limits.connections.stream=0",
		"web_mqtt.max_connections = 2":          "limits.connections.web_mqtt=2",
		"management.tcp.max_connections = 5":    "http.max_connections=5",
		"auth_mechanisms.1 = EXTERNAL":          "stomp.always_passwords=true",
		"vhost_max = 6":                         "limits.vhosts=6",
		"cluster_queue_limit = 7":               "limits.queues=7",
		"cluster_exchange_limit = 8":            "limits.exchanges=8",
		"channel_max_per_node = 9":              "limits.channels=9",
		"consumer_max_per_channel = 1":          "limits.consumers_per_channel=1",
		"session_max_per_connection = 2":        "limits.sessions_per_connection=2",
		"link_max_per_session = 3":              "limits.links_per_session=3",
		"queue_types.stream.enabled = false":    "limits.queue_types=classic,quorum",
		"web_stomp.allow_origins.1 = https://a": "web_stomp.allow_origins=https://a",
		"prometheus.path = /scrape":             "metrics.path=/scrape",
		"management.login_session_timeout = 60": "http.session_timeout=1h",
		"management.hsts.policy = max-age=1":    `http.headers=[{"name":"Strict-Transport-Security","value":"max-age=1"}]`,
		"ssl_options.versions.1 = tlsv1.2":      "amqp.tls.max_version=1.2",
		"log.dir = /l;log.file = f":             "log.file.path=/l/f",
		"log.file.rotation.date = $W0":          "log.file.rotate_at=$W0",
		"log.console = false":                   "log.console=false",
		"log.syslog = true":                     "log.syslog.address=127.0.0.1:514",

		"total_memory_available_override_value = 1GiB": "memory.total=1GiB",
		"distribution.listener.port_range.min = 26000": "cluster.listen=:26000",
		"default_limits.vhosts.1.max_queues = 2":       `vhost_defaults=[{"limits":{"max-queues":2}}`,

		"default_policies.operator.a.expires = 1m30s;default_policies.operator.a.max_length_bytes = 1GB": `{"expires":90000,"max-length-bytes":1073741824}`,
		"message_interceptors.incoming.set_header_timestamp.overwrite = false":                           "stamp.time=missing",
	}
	var lines, got string
	for line := range want {
		lines += line + ";"
	}
	plain, cfg := load("").Stages.Before, load(lines)
	if changes := config.Diff(plain, cfg.Stages.Before); changes != nil {
		t.Errorf("before the upgrade is finished: %v", changes)
	}
	for _, c := range config.Diff(plain, cfg) {
		got += c.Key + "=" + c.New + "\n"
	}
	for line, effect := range want {
		if !strings.Contains(got, effect) {
			t.Errorf("%s: want %s in\n%s", line, effect, got)
		}
	}
	if cfg.Memory.Limit != 1<<30/100*60 {
		t.Errorf("the memory limit is %d", cfg.Memory.Limit)
	}
}

func TestFileThatStartedStillStarts(t *testing.T) {
	t.Parallel()
	cfg, notes, err := Load(conf(withHTTPS+"management.ssl.cacertfile = gone;vhost_max = many;cluster_queue_limit = 5;runtime_parameters.limits.shovel = 1").host(t), nil)
	must(t, err)
	var severe string
	for _, n := range notes {
		if n.Severe {
			severe += n.String()
		}
	}
	for _, key := range []string{"cacertfile", "vhost_max", "runtime_parameters"} {
		if !strings.Contains(severe, key) {
			t.Errorf("%s is not refused: %v", key, notes)
		}
	}
	if cfg.Bounds.Queues != 5 || cfg.HTTP.CA != "" {
		t.Errorf("got %+v and the authorities %q", cfg.Bounds, cfg.HTTP.CA)
	}
}

func TestStaticShovels(t *testing.T) {
	t.Parallel()
	cfg, _, err := Load(advanced(`[{rabbitmq_shovel, [{defaults, [{ack_mode, no_ack}]}, {shovels, [
		{a, [{source, [{uris, ["amqp://"]}, {queue, <<>>}, {prefetch_count, 5},
				{declarations, ['queue.declare', {'queue.bind', [{exchange, <<"x">>}, {queue, <<>>}]}]}]},
			{destination, [{uris, ["amqp://"]}, {publish_fields, [{routing_key, <<"7">>}]},
				{declarations, [{'queue.declare', [{queue, <<"7">>}, durable, {arguments, [{<<"x-expires">>, long, 9}]}]}]}]},
			{ack_mode, on_confirm}, {reconnect_delay, 2.5}]},
		{b, [{sources, [{broker, "amqp://"}]}, {destinations, [{brokers, ["amqp://"]}]}, {queue, <<"q">>}]}]}]}].`).host(t), nil)
	must(t, err)
	for i, want := range []string{
		`a {"ack-mode":"on-confirm","dest-declarations":[{"arguments":{"x-expires":9},"durable":true,"method":"queue.declare","queue":"7"}],` +
			`"dest-exchange-key":"7","dest-uri":["amqp://"],"reconnect-delay":3,"src-declarations":[{"exchange":"x","method":"queue.bind","queue":""}],` +
			`"src-exchange":"x","src-exchange-key":"","src-prefetch-count":5,"src-uri":["amqp://"]}`,
		`b {"ack-mode":"no-ack","dest-uri":["amqp://"],"src-queue":"q","src-uri":["amqp://"]}`,
	} {
		text, err := json.Marshal(cfg.Links.Shovels[i].Definition)
		if got := fmt.Sprintf("%s %s", cfg.Links.Shovels[i].Name, text); got != want {
			t.Errorf("got %s, %v\nwant %s", got, err, want)
		}
	}
}
