package rabbit

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// given has the variables of a host, in capitals, and its files, relative to /etc/rabbitmq.
type given map[string]string

const volume = "../../var/lib/rabbitmq/"

func conf(lines string) given    { return given{"rabbitmq.conf": strings.ReplaceAll(lines, ";", "\n")} }
func advanced(text string) given { return given{"advanced.config": text} }

var must = testmust.Succeed

func (g given) host(t *testing.T) Host {
	h := Host{Name: "b.example", Root: testdir.New(t)}
	for name, text := range g {
		if name == strings.ToUpper(name) {
			h.Environ = append(h.Environ, name+"="+strings.ReplaceAll(text, "ROOT", h.Root))
			continue
		}
		path := filepath.Join(h.Root, "etc/rabbitmq", name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return h
}

// settings returns all of brokerd's settings, and as "notes" the names that have one.
func (g given) settings(t *testing.T) (map[string]string, error) {
	tr, err := Read(g.host(t))
	if err != nil {
		return nil, err
	}
	c, err := tr.Presets.Config()
	if err != nil {
		return nil, err
	}
	all := map[string]string{}
	for _, s := range c.Show() {
		all[s.Key] = s.Value
	}
	var notes []string
	for _, n := range tr.Notes {
		notes = append(notes, n.Name)
	}
	all["default_pass"], all["cluster.secret"], all["notes"], all["data_dir"] = c.DefaultPass, c.Cluster.Secret, strings.Join(notes, ","), ""
	return all, nil
}

const (
	withTLS        = "listeners.ssl.default = 5671;ssl_options.certfile = c;ssl_options.keyfile = k;ssl_options.cacertfile = a;"
	withHTTPS      = "management.ssl.port = 443;management.ssl.certfile = c;management.ssl.keyfile = k;"
	withMetricsTLS = "prometheus.ssl.certfile = c;prometheus.ssl.keyfile = k;"
	others         = classicNodes + ".1 = rabbit@c\n" + classicNodes + ".2 = rabbit@a\n"
)

func pod(host, lines string) given {
	g := conf(discoveryKey + " = rabbit_peer_discovery_k8s;" + lines)
	g["RABBITMQ_NODENAME"], g[cookieVariable], g["RABBITMQ_DIST_PORT"] = "rabbit@"+host, "cookie", "1"
	return g
}

var meanings = []struct {
	given given
	want  string // key=value, separated by spaces; without "notes" there must be none
}{
	{nil, "amqp.listen=:5672 http.listen=:15672 http.insecure=true metrics.listen=:15692 loopback_users= node.name=rabbit@b cluster.listen= queue.quorum_requeue=back amqp.like_rabbitmq=true queue.strict_policies=true queue.quorum_priorities=two"},
	{pod("q-1-7.s.ns", sizeHintKey+" = 2"), "cluster.initial=q-1-0.s.ns:1,q-1-1.s.ns:1 cluster.discover=s.ns:1 cluster.target_size=2"},
	{pod("q-5", "cluster_formation.k8s.ordinal_start = 4;cluster_formation.k8s.cert_path = c"),
		"cluster.initial=q-4:1,q-5:1,q-6:1 cluster.discover=q-5:1 cluster.target_size=0 notes=cluster_formation.k8s.cert_path"},
	{pod("q-0.s", "cluster_formation.k8s.seed_node = rabbit@q-1.s"), "cluster.initial=q-1.s:1,q-0.s:1,q-2.s:1"},
	{pod("any", discoveryKey+" = dns;cluster_formation.dns.hostname = all"), "cluster.initial= cluster.discover=all:1"},
	{nil, "auth.password_hash=sha256"},
	{conf("password_hashing_module = rabbit_password_hashing_sha512"), "auth.password_hash=sha512"},
	{conf("password_hashing_module = rabbit_password_hashing_md5"), "auth.password_hash=sha256 notes=password_hashing_module"},
	{conf(withMetricsTLS), "metrics.listen=:15692 metrics.tls.listen=:15691 metrics.tls.cert=c"},
	{given{"RABBITMQ_ENABLED_PLUGINS": "ALL", "rabbitmq.conf": "web_amqp.tls.port = 7\nweb_amqp.tls.certfile = /c\nweb_amqp.tls.keyfile = /k"},
		"web_amqp.tls.listen=:7 websocket.tls.cert=/c"},
	{given{defaultsVariable: "ROOT/hidden.conf"}, "loopback_users=guest"},
	{given{defaultsVariable: "ROOT/etc/rabbitmq/conf.d/1.conf", "conf.d/1.conf": "loopback_users.guest = false", "rabbitmq.conf": "loopback_users.guest = true"}, "loopback_users=guest"},
	{conf("loopback_users.ops = true;loopback_users.app = false"), "loopback_users=ops"},
	{conf("listeners.tcp.1 = 0.0.0.0:1;listeners.tcp.2 = :::1;listeners.tcp.3 = ::1:2"), "amqp.listen=:1,[::1]:2"},
	{given{"enabled_plugins": "[rabbitmq_management,rabbitmq_prometheus,rabbitmq_mqtt].", "rabbitmq.conf": "mqtt.allow_anonymous = false\nmqtt.vhost = v\n" +
		"mqtt.prefetch = 7\nmqtt.subscription_ttl = 30000\nmqtt.ssl_cert_login = true\nmqtt.ssl_cert_client_id_from = distinguished_name\nmqtt.sparkplug = true"},
		"mqtt.allow_anonymous=false mqtt.vhost=v mqtt.prefetch=7 mqtt.max_session_expiry=30s mqtt.tls.cert_login=true mqtt.tls.client_id_from=dn mqtt.sparkplug=true"},
	{conf("stomp.proxy_protocol = true"), "stomp.listen= mqtt.listen= web_stomp.listen= amqp.proxy_protocol.trusted= notes=stomp.proxy_protocol"},
	{given{"enabled_plugins": "[rabbitmq_management,rabbitmq_prometheus,rabbitmq_web_stomp,rabbitmq_mqtt]."},
		"stomp.listen=:61613 web_stomp.listen=:15674 mqtt.listen=:1883 web_mqtt.listen= stomp.default_user=guest"},
	{given{"RABBITMQ_ENABLED_PLUGINS": "ALL", "rabbitmq.conf": "stomp.listeners.tcp = none\nstomp.default_user = ann\nweb_stomp.ws_frame = binary\n" +
		"web_stomp.port = 81\nweb_mqtt.tcp.listener = none\nweb_mqtt.ws_path = /mqtt\nweb_mqtt.ssl.certfile = /c\nweb_mqtt.ssl.keyfile = /k\nmqtt.proxy_protocol = true"},
		"stomp.listen= stomp.default_user=ann web_stomp.frames=binary web_stomp.listen=:81 web_mqtt.listen= web_mqtt.path=/mqtt " +
			"web_mqtt.tls.listen=:15676 websocket.tls.cert=/c amqp.tls.cert= amqp.proxy_protocol.listeners=mqtt"},
	{given{"RABBITMQ_ENABLED_PLUGINS": "ALL", "advanced.config": `[{rabbitmq_stomp, [{tcp_listeners, [82]}, {default_user, []}]},
		{rabbitmq_web_stomp, [{tcp_config, [{port, 83}]}]}, {rabbitmq_web_mqtt, [{tcp_config, []}]}].`},
		"stomp.listen=:82 stomp.default_user= web_stomp.listen=:83 web_mqtt.listen="},
	{conf("stream.listeners.tcp.1 = 5553"), "stream.listen= notes=stream.listeners.tcp.1"},
	{given{"enabled_plugins": "[rabbitmq_stream_management,rabbitmq_prometheus].", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-rabbitmq_stream advertised_host localhost"},
		"stream.listen=:5552 stream.advertised_host=localhost"},
	{given{"RABBITMQ_ENABLED_PLUGINS": "ALL", "advanced.config": `[{rabbitmq_stream, [{tcp_listeners, [{"127.0.0.1", 5553}]}, {heartbeat, 5}]}].`},
		"stream.listen=127.0.0.1:5553 stream.heartbeat=5s"},
	{given{"RABBITMQ_ENABLED_PLUGINS": "ALL", "rabbitmq.conf": "stream.listeners.tcp = none\nstream.listeners.ssl.1 = 5551\nstream.advertised_tls_port = 443\n" +
		"ssl_options.certfile = /c\nssl_options.keyfile = /k"}, "stream.listen= stream.tls.listen=:5551 stream.tls.advertised_port=443 amqp.tls.listen="},
	{conf("heartbeat = 0;channel_max = 0;frame_max = 8192;consumer_timeout = 1500;max_message_size = 1024"),
		"amqp.heartbeat=0s amqp.channel_max=65535 amqp.frame_max=8KiB amqp.consumer_timeout=2s amqp.max_message_size=1KiB"},
	{conf("consumer_timeout = 31622400000;tcp_listen_options.keepalive = false"), "amqp.consumer_timeout=0s amqp.tcp.keepalive=0s"},
	{conf("vm_memory_high_watermark.relative = 0.57;disk_free_limit.absolute = 3MB;disk_free_limit.relative = 1.5"), "memory.limit=57% store.min_free=3000000"},
	{conf("vm_memory_high_watermark.absolute = 1Gi;disk_free_limit.absolute = 50000"), "memory.limit=1073741824 store.min_free=1MiB"},
	{conf("default_pass = 'a#b=c' # why;default_user = 007;default_user_tags.administrator = false;default_user_tags.management = true;default_permissions.read = ^a"),
		"default_pass=a#b=c default_user=007 default_user_tags=management default_permissions.read=^a"},
	{conf(withTLS + "listeners.tcp = none;ssl_options.verify = verify_peer;ssl_options.versions.1 = tlsv1.3"),
		"amqp.listen= amqp.tls.listen=:5671 amqp.tls.client_certs=require amqp.tls.min_version=1.3 amqp.tls.user_from=dn amqp.mechanisms=AMQPLAIN,PLAIN,ANONYMOUS"},
	{conf(withTLS + "ssl_options.verify = verify_peer;ssl_options.depth = 2"), "amqp.tls.max_intermediates=2"},
	{conf(withTLS + "ssl_options.ciphers.1 = AES256-GCM-SHA384;ssl_options.ciphers.2 = DHE-DSS-AES256-SHA;ssl_options.ciphers.3 = TLS_AES_256_GCM_SHA384"),
		"amqp.tls.ciphers=TLS_RSA_WITH_AES_256_GCM_SHA384,TLS_AES_256_GCM_SHA384 notes=ssl_options.ciphers"},
	{advanced(`[{ssl, [{versions, ['tlsv1.2']}]}, {rabbit, [{default_consumer_prefetch, {false, 3}}, {ssl_listeners, [{{127,0,0,1}, 1}]}, {ssl_options, [{certfile, "both"},
		{crl_check, peer}, {crl_cache, {ssl_crl_hash_dir, {internal, [{dir, "d"}]}}},
		{ciphers, [{ecdhe_rsa, aes_128_gcm, aead, sha256}, #{mac => sha, cipher => aes_128_cbc, key_exchange => rsa}, "ECDHE-RSA-CHACHA20-POLY1305"]}]}]}].`),
		"amqp.tls.listen=127.0.0.1:1 amqp.tls.key=both amqp.tls.max_version=1.2 amqp.tls.crl=d amqp.tls.crl_check=peer limits.default_prefetch=3 " +
			"amqp.tls.ciphers=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"},
	{conf(withHTTPS + "management.ssl.verify = verify_peer;management.ssl.cacertfile = a;management.ssl.versions.1 = tlsv1.3"),
		"http.tls.client_certs=require http.tls.ca=a http.tls.min_version=1.3"},
	{conf("management.listener.ssl = true;management.listener.port = 1;management.ssl.certfile = c"), "http.listen= http.tls.listen=:1 http.tls.cert=c"},
	{conf("definitions.import_backend = https;definitions.https.url = https://localhost/d;definitions.tls.cacertfile = a"), "definitions.tls.ca=a definitions.only_users=true"},
	{given{cookieVariable: "s", "advanced.config": "[{kernel, [{inet_dist_use_interface, {16#fd00,0,0,0,0,0,0,1}}, {inet_dist_listen_min, 9}]}]."}, "cluster.listen=[fd00::1]:9"},
	{given{cookieVariable: "s", "rabbitmq-env.conf": "ulimit -n 9\nNODENAME=${N:-a}@$(hostname -s)\nSERVER_ADDITIONAL_ERL_ARGS=\"-proto_dist inet_tls \\\n" +
		"  -ssl_dist_opt server_certfile c server_cacertfile a\n  -kernel inet_dist_use_interface {127,0,0,1}\""},
		"node.name=a@b cluster.listen=127.0.0.1:25672 cluster.tls.key=c cluster.tls.ca=a notes=-proto_dist"},
	{given{cookieVariable: "s", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-proto_dist inet_tls -ssl_dist_optfile ROOT/etc/rabbitmq/tls",
		"tls": `[{server, [{certfile, "c"}, {keyfile, "k"}, {verify, verify_peer}]}, {client, [{cacertfile, "a"}]}].`},
		"cluster.tls.cert=c cluster.tls.key=k cluster.tls.ca=a notes=-proto_dist"},
	{nil, "default_user_tags=administrator"},
	{conf("cluster_tags.region = eu"), "cluster.tags=region=eu"},
	{advanced("[{rabbit, [{novel, 1}, {classic_queue_flow_control, false}]}]."), "notes=classic_queue_flow_control,novel"},
	{advanced("[{rabbitmq_stream, [{advertised_host, undefined}, {advertised_port, undefined}]}]."), "stream.advertised_host="},
	{conf("node_tags.zone = a;node_tags.rack = 7"), "node.tags=rack=7,zone=a"},
	{conf("default_user_tags.monitoring = true"), "default_user_tags=monitoring"},
	{conf("vm_memory_high_watermark.relative = 0"), "memory.limit=0%"},
	{given{"rabbitmq.conf": "listeners.tcp.1 = 1", "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1"}, "amqp.listen=:1 notes=RABBITMQ_NODE_IP_ADDRESS"},
	{conf("anonymous_login_user = none"), "amqp.anonymous_user="},
	{conf("anonymous_login_user = app"), "amqp.anonymous_user=app"},
	{conf(withTLS + "ssl_options.verify = verify_peer;ssl_options.fail_if_no_peer_cert = false;auth_mechanisms.1 = EXTERNAL;auth_mechanisms.2 = RABBIT-CR-DEMO"),
		"amqp.tls.client_certs=request amqp.mechanisms=EXTERNAL notes=auth_mechanisms.2"},
	{conf(withHTTPS), "http.listen= http.tls.listen=:443"},
	{conf(withHTTPS + "management.tcp.ip = 127.0.0.1"), "http.listen=127.0.0.1:15672 http.tls.listen=:443"},
	{conf("management.listener.port = 80;management.listener.ssl = false;management.path_prefix = mq/;prometheus.tcp.port = 9"), "http.listen=:80 http.path_prefix=/mq metrics.listen=:9"},
	{conf("definitions.import_backend = local_filesystem;definitions.local.path = /d"), "definitions.load=/d definitions.only_users=true"},
	{conf("load_definitions = /d;definitions.skip_if_unchanged = false"), "definitions.skip_if_unchanged=false"},
	{conf("load_definitions = /d;default_pass = own"), "definitions.only_users=false"},
	{conf("queue_master_locator = min-masters;default_queue_type = quorum;auth_backends.1 = internal"), "cluster.queue_leader_locator=balanced queue.default_type=quorum"},
	{conf("log.exchange = true"), "log.exchange=info"},
	{conf("log.exchange = true;log.default.level = error"), "log.level=error log.exchange=error"},
	{conf("log.exchange = true;log.exchange.level = warning"), "log.exchange=warn"},
	{conf("log.exchange = true;log.exchange.level = none"), "log.exchange=none"},
	{conf("log.exchange = false;log.exchange.level = debug"), "log.exchange=none notes=log.exchange.level"},
	{conf("log.console = true;log.console.level = warning;log.file.level = debug;mqtt.allow_anonymous = false;new = 1;new = 2;ssl_options.verify = verify_peer"),
		"log.level=warn notes=log.file.level,mqtt.allow_anonymous,ssl_options.verify,new"},
	{given{"rabbitmq.conf": "heartbeat = 1\ndefault_user = a\ninclude more/*", "more/x": "default_vhost = v$(N)", "N": "1", "conf.d/1.conf": "heartbeat = 2",
		"conf.d/2.conf": "heartbeat = 3", "conf.d/3.bak": "?", "RABBITMQ_DEFAULT_USER": "b", "RABBITMQ_DEFAULT_PASS": "", "RABBITMQ_HOST": "h"},
		"amqp.heartbeat=3s default_user=b default_pass=guest default_vhost=v1 notes=RABBITMQ_HOST"},
	{given{"RABBITMQ_CONFIG_FILE": "ROOT/etc/rabbitmq/own", "own.conf": "heartbeat = 4", "RABBITMQ_LOG": "debug,+color"}, "amqp.heartbeat=4s log.level=debug"},
	{given{"rabbitmq.conf/x": ""}, "notes=rabbitmq.conf"},
	{given{"rabbitmq-env.conf": "NODENAME=\"hare@$HOSTNAME\"\nexport NODE_PORT=1", "RABBITMQ_NODE_PORT": "2"}, "node.name=hare@b.example amqp.listen=:2"},
	{given{"enabled_plugins": "[rabbitmq_shovel_management, % why\n rabbitmq_event_exchange]."},
		"http.listen=:15672 metrics.listen=127.0.0.1:15692 notes=rabbitmq_prometheus"},
	{given{"rabbitmq.config": `[{rabbit, [{loopback_users, [<<"x">>]}, {tcp_listeners, [1, {"::1", 2}]}, {default_pass, <<"5%\"">>}, % why
		{vm_memory_high_watermark, 0.5}, {consumer_timeout, undefined}, {hipe_compile, false}]}, {rabbitmq_management, [{listener, [{port, 80}]}]}].`},
		`loopback_users=x amqp.listen=:1,[::1]:2 default_pass=5%" memory.limit=50% amqp.consumer_timeout=0s http.listen=:80 notes=hipe_compile`},
	{given{"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": `+P 9 -rabbit log [{console,[{level,error}]}] disk_free_limit 2147483648 -setcookie c-1`},
		"log.level=error store.min_free=2GiB cluster.secret=c-1 notes=+P"},
	{given{"rabbitmq.conf": others + classicNodes + ".3 = rabbit@b", cookieVariable: "s"},
		"cluster.initial=a:25672,b:25672,c:25672 cluster.listen=:25672 cluster.advertise=b:25672 cluster.initial_wait=10s"},
	{given{"rabbitmq.conf": others, volume + ".erlang.cookie": "s\r\n"}, "cluster.initial=a:25672,b:25672,c:25672 cluster.secret=s cluster.initial_wait=30s"},
	{conf(classicNodes + ".1 = rabbit@b"), "cluster.initial="},
}

func TestMeanings(t *testing.T) {
	t.Parallel()
	for _, test := range meanings {
		got, err := test.given.settings(t)
		must(t, err)
		want := map[string]string{"notes": ""}
		for pair := range strings.FieldsSeq(test.want) {
			key, value, _ := strings.Cut(pair, "=")
			want[key] = value
		}
		for key, value := range want {
			if v, ok := got[key]; !ok || v != value {
				t.Errorf("%q: %s is %q, want %q", test.given, key, v, value)
			}
		}
	}
}

func TestZeroWatermark(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"relative = 0.0", "absolute = 0MB"} {
		tr, err := Read(conf("vm_memory_high_watermark." + line).host(t))
		must(t, err)
		started, err := tr.Presets.Config()
		must(t, err)
		reloaded, err := started.Adjusted(started.Live())
		must(t, err)
		for _, m := range []config.Memory{started.Memory, reloaded.Memory} {
			if m.Watermark() != 0 || m.Limit == 0 {
				t.Errorf("%s: got %+v, want blocked publishers and memory for consumers", line, m)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for want, g := range map[string]given{
		"auth_backends.2":             conf("auth_backends.1 = internal;auth_backends.2 = amqp"),
		"one of them gives":           advanced("[{rabbit, [{auth_backends, [{rabbit_auth_backend_ldap, [rabbit_auth_backend_internal, rabbit_auth_backend_http]}]}]}]."),
		"amqp.mechanisms":             conf("auth_mechanisms.1 = RABBIT-CR-DEMO"),
		"ssl_options.crl_check":       conf(withTLS + "ssl_options.crl_check = true"),
		"ssl_option.verify":           conf(withTLS + "ssl_option.verify = verify_peer"),
		"neither verify_peer":         conf(withTLS + "ssl_options.verify = true"),
		"needs ssl_options.verify":    conf(withTLS + "ssl_options.fail_if_no_peer_cert = true"),
		"neither tlsv1.2":             conf(withTLS + "ssl_options.versions.1 = tlsv1.1"),
		"amqp.tls.cert":               conf("listeners.ssl.default = 5671"),
		"http.tls.cert":               conf("management.listener.ssl = true"),
		"none of DHE-RSA-AES128-SHA":  conf(withHTTPS + "management.ssl.ciphers.1 = DHE-RSA-AES128-SHA"),
		"prometheus.authentication":   conf("prometheus.authentication.enabled = true"),
		"encrypted":                   conf("default_pass = encrypted:hush"),
		"default_pass.encrypted":      advanced(`[{rabbit, [{default_pass, {encrypted, <<"hush">>}}]}].`),
		"only classic_config":         conf("cluster_formation.peer_discovery_backend = consul"),
		"not a pod of a StatefulSet":  conf(discoveryKey + " = k8s"),
		"needs cluster_formation.dns": conf(discoveryKey + " = dns"),
		"let a job download":          conf(withTLS + "ssl_options.crl_check = true;ssl_options.crl_sources.1 = http"),
		"shared cookie":               conf(others),
		"rabbitmq.conf:2":             conf(";default_pass hush"),
		"$(UNSET)":                    conf("default_pass = $(UNSET)"),
		"include itself":              conf("include rabbitmq.conf;include *.conf"),
		"not a size":                  conf("disk_free_limit.absolute = much"),
		"at line 2":                   advanced("[{rabbit,\n[{a, fun b:c/1}]}]."),
		"may be meant to guard":       advanced("[{rabbit, [{novel_auth, 1}]}]."),
		"not a list of plugins":       {"enabled_plugins": "rabbitmq_management"},
		"RABBITMQ_SSL_KEYFILE":        {"RABBITMQ_SSL_KEYFILE": "k"},
		"-proto_dist":                 {"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-proto_dist inet_tls"},
		"-kernel":                     {"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0"},
		"-args_file":                  {"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-args_file vm.args"},
		"no shell":                    {"rabbitmq-env.conf": "NODENAME=a@$(cat name)"},
	} {
		if _, err := g.settings(t); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: got %v, want an error with %q and no password", g, err, want)
		}
	}
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	const clean = "default_user = a b\n# why\ndefault_pass = 'x#y'\nheartbeat = 7\n"
	want, err := conf(clean).settings(t)
	must(t, err)
	texts := []string{"\ufeff" + clean, strings.TrimSpace(clean), "\xff\xfe" + strings.Join(strings.Split(clean, ""), "\x00") + "\x00"}
	for _, r := range [][2]string{{"\n", "\r\n"}, {"\n", "\r"}, {"\n", " \t\n\n  "}, {"\n", " # it's = f\xfcr\n"}, {"\n", "#\n"}, {" = ", "="}, {" = ", "\t=\u00a0"}} {
		texts = append(texts, strings.ReplaceAll(clean, r[0], r[1]))
	}
	for _, text := range texts {
		if got, err := conf(text).settings(t); !maps.Equal(got, want) {
			t.Errorf("%q means something else than the clean file: %v, %v", text, err, got)
		}
	}
}

// TestConvert loads the YAML of each file, which must give the settings of the file.
func TestConvert(t *testing.T) {
	t.Parallel()
	for _, test := range meanings {
		if len(test.given) != 1 || test.given["rabbitmq.conf"] == "" {
			continue
		}
		h := test.given.host(t)
		path := filepath.Join(h.Root, "etc/rabbitmq/rabbitmq.conf")
		tr, err := Convert(h, path)
		must(t, err)
		var yaml strings.Builder
		must(t, tr.WriteYAML(&yaml))
		must(t, os.WriteFile(path, []byte(yaml.String()), 0o600))
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		config.AddFlags(flags)
		must(t, flags.Set("config", path))
		got, err := config.Load(flags)
		must(t, err)
		want, err := tr.Presets.Config()
		must(t, err)
		if changes := config.Diff(want, got); changes != nil {
			t.Errorf("%q: the YAML differs: %v", test.given, changes)
		}
	}
}

func TestData(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ file, own, foreign string }{
		{"mnesia/brokerd/x", "mnesia/brokerd", ""},
		{"mnesia/rabbit@old/quorum/x", "mnesia/brokerd", "mnesia/rabbit@old"},
		{"mnesia/rabbit@b/.keep", "mnesia/rabbit@b/brokerd", ""},
		{"mnesia/rabbit@b/brokerd/x", "mnesia/rabbit@b/brokerd", ""},
	} {
		h := given{volume + test.file: ""}.host(t)
		short := func(path string) string { return strings.TrimPrefix(path, h.Root+"/var/lib/rabbitmq/") }
		if own, foreign := short(h.DataDir()), short(h.RabbitData()); own != test.own || foreign != test.foreign {
			t.Errorf("%+v: got %q and %q", test, own, foreign)
		}
	}
}

// FuzzParsers checks that no text causes a panic, and that none makes the guard of a later file
// pass. Its seeds are the texts of the tests above, and mutations of them that are the same each
// run.
func FuzzParsers(f *testing.F) {
	const syntax = "[]{}<>,.'\"\\%#=$():@- \n\xff0"
	for i, test := range meanings {
		for _, text := range test.given {
			f.Add(text)
			r := rand.New(rand.NewPCG(uint64(i), uint64(len(text))))
			for range len(text) / 12 {
				cut, c := r.IntN(len(text)), r.IntN(len(syntax))
				f.Add(text[:cut] + syntax[c:c+1] + text[min(cut+r.IntN(4), len(text)):])
			}
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "include") {
			t.Skip("an include directive would open whatever path the fuzzer has made up")
		}
		newTranslator(Host{}).parseArguments(&entry{value: text})
		for _, later := range []string{"", "auth_backends.1 = amqp"} {
			tr := newTranslator(Host{})
			tr.parseConfig("first", text)
			tr.parseConfig("later", later)
			tr.translate()
			tr.peers()
			result, err := tr.finish()
			if later != "" && !strings.Contains(fmt.Sprint(err), "auth_backends.1") {
				t.Errorf("the guard is lost: %v", err)
			}
			if err == nil {
				_ = result.WriteYAML(io.Discard) // a value may be out of range
			}
		}
	})
}
