package rabbit

import (
	"cmp"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// parseErlang reads rabbitmq.config or advanced.config: [{Application, [{Key, Value}]}].
func (t *translator) parseErlang(path, text string) {
	file := at(path, 0)
	file.erlang = true
	x, err := parseTerm(text)
	if err != nil {
		t.fail(file, "%v", err)
	}
	t.readDecoder(x)
	t.decryptTerms(file, "", &x)
	for _, item := range x.items {
		if application, settings, ok := item.pair(); ok && settings.kind == list {
			t.flatten(file, application, settings)
		} else {
			t.fail(file, "not understood: each item of the list must be {application, [settings]}")
		}
	}
}

// confNames are the keys of rabbitmq.conf that differ from the path to the term.
var confNames = map[string]string{
	"auth_backend_ldap": "auth_ldap", "auth_backend_http": "auth_http", "auth_backend_cache": "auth_cache",
	"management.cors_allow_origins":        "management.cors.allow_origins",
	"disk_free_limit.mem_relative":         "disk_free_limit.relative",
	"definitions.local_path":               "definitions.local.path",
	"quorum_cluster_size":                  "quorum_queue.initial_cluster_size",
	"kernel.inet_dist_use_interface":       distInterface,
	"kernel.inet_dist_listen_options.ip":   distInterface,
	"definitions.url":                      "definitions.https.url",
	"definitions.ssl_options":              "definitions.tls",
	"management.content_security_policy":   "management.csp.policy",
	"management.strict_transport_security": "management.hsts.policy",
	"management.cors_max_age":              "management.cors.max_age",
	"management.max_http_body_size":        "management.http.max_body_size",
	"cluster_formation.peer_discovery_k8s": "cluster_formation.k8s",
	"cluster_formation.peer_discovery_dns": "cluster_formation.dns",
}

// listenerNames are like confNames, for the parts of keys that all plugins share.
var listenerNames = strings.NewReplacer("tcp_listeners", "listeners.tcp", "ssl_listeners", "listeners.ssl", ".tcp_config", ".tcp", ".ssl_config", ".ssl")

// scalarNames are like confNames, for a key whose value is a scalar.
var scalarNames = map[string]string{
	"vm_memory_high_watermark": "vm_memory_high_watermark.relative", "disk_free_limit": "disk_free_limit.absolute",
	"log.console.enabled": "log.console", "log.file.file": "log.file", "ssl.protocol_version": "ssl.protocol_version.1",
	"log.file.date": "log.file.rotation.date", "log.file.size": "log.file.rotation.size", "log.file.count": "log.file.rotation.count",
}

// flatten adds the entries that say in rabbitmq.conf what x says at a path of keys.
func (t *translator) flatten(from *entry, path string, x term) {
	key := strings.TrimPrefix(strings.TrimPrefix(path, "rabbit."), "rabbitmq_")
	key = strings.Replace(key, "auth_backend_oauth2", oauthRoot, 1)
	key = cmp.Or(confNames[key], listenerNames.Replace(key))
	switch name, value, isPair := x.pair(); {
	case t.flattenLDAP(from, key, x), t.flattenOAuth(from, key, x):
	case key == "shovel.defaults":
		t.shovelDefaults = x
	case key == staticShovels:
		t.readShovels(from, x)
	case strings.HasSuffix(key, ".ciphers"):
		t.forget(key)
		if x.kind != list {
			x.items = []term{x}
		}
		for i, item := range x.items {
			t.add(from.with(key+"."+strconv.Itoa(i+1), suiteName(item)))
		}
	case x.kind == scalar && x.text == "undefined" && strings.HasPrefix(key, "stream.advertised_"):
		t.forget(key)
	case x.kind == scalar:
		t.add(from.with(cmp.Or(scalarNames[key], key), x.text))
	case isPair && strings.Contains("."+key, ".listeners."):
		t.add(from.with(key, net.JoinHostPort(name, value.text)))
	case isPair:
		t.flatten(from, key+"."+name, value)
	case key == "cluster_nodes" && x.kind == tuple && len(x.items) == 2:
		t.flatten(from, classicNodes, x.items[0])
	case key == "stomp.default_user" && len(x.items) == 0:
		t.add(from.with(key, ""))
	case strings.HasPrefix(key, "web_") && strings.HasSuffix(key, ".tcp") && len(x.items) == 0:
		t.add(from.with(key+".listener", "none"))
	case x.kind == tuple:
		t.add(from.with(key, "{...}"))
	default:
		t.flattenList(from, key, x.items)
	}
}

// forget drops what an earlier file has said of a list.
func (t *translator) forget(key string) {
	maps.DeleteFunc(t.entries, func(k string, _ *entry) bool { return strings.HasPrefix(k+".", key+".") })
}

func (t *translator) flattenList(from *entry, key string, items []term) {
	listeners := strings.HasSuffix(key, "listeners.tcp") || strings.HasSuffix(key, "listeners.ssl")
	set := key == "loopback_users" || key == "default_user_tags"
	if listeners || set || slices.Contains([]string{"auth_mechanisms", "auth_backends"}, key) || strings.HasSuffix(key, ".versions") && len(items) > 0 {
		t.forget(key)
		if set || len(items) == 0 {
			t.add(from.with(key, "none"))
		}
	}
	for i, item := range items {
		switch _, _, isPair := item.pair(); {
		case set && item.kind == scalar:
			t.add(from.with(key+"."+item.text, "true"))
		case key == "default_permissions" && len(items) == 3:
			t.flatten(from, key+"."+[]string{"configure", "write", "read"}[i], item)
		case isPair && !listeners && key != "auth_backends":
			t.flatten(from, key, item)
		default:
			t.flatten(from, key+"."+strconv.Itoa(i+1), item)
		}
	}
}

var erlangFlag = regexp.MustCompile(`(?:^|\s)[-+][A-Za-z]\w*`)

// distArgument finds the settings of the application kernel that matter here.
var distArgument = regexp.MustCompile(`inet_dist_use_interface[^}]*\}?|inet_dist_listen_m(in|ax)\s+\d+`)

// parseArguments reads the settings, "-Application Key Term ...", in arguments of the Erlang VM.
func (t *translator) parseArguments(v *entry) {
	v.erlang = true
	rests := erlangFlag.Split(v.value, -1)
	if strings.TrimSpace(rests[0]) != "" {
		t.fail(v, "not understood: it must begin with a flag such as -rabbit")
	}
	for i, flag := range erlangFlag.FindAllString(v.value, -1) {
		flag, rest := strings.TrimSpace(flag), strings.TrimSpace(rests[i+1])
		switch {
		case flag == "-setcookie":
			t.env[cookieVariable] = v.with(cookieVariable, strings.Trim(rest, `"'`))
		case strings.HasPrefix(flag, "-rabbit"):
			t.parsePairs(v.with(flag, rest))
		case flag == "-proto_dist", flag == "-ssl_dist_optfile":
			t.add(v.with(flag, strings.Trim(rest, `"'`)))
		case flag == "-ssl_dist_opt":
			for pair := range slices.Chunk(strings.Fields(rest), 2) {
				t.add(v.with("ssl_dist_"+strings.Replace(pair[0], "_", ".", 1), strings.Trim(pair[len(pair)-1], `"'`)))
			}
		case flag == "-kernel" && distArgument.MatchString(rest):
			for _, pair := range distArgument.FindAllString(rest, -1) {
				t.parsePairs(v.with(flag, strings.NewReplacer(`'`, "", `"`, "").Replace(pair)))
			}
		case flag == "-ssl":
			t.parsePairs(v.with(flag, rest))
		case guards.MatchString(flag), flag == "-config", flag == "-args_file":
			t.fail(v.with(flag, ""), unguarded)
		default:
			t.note(v.with(flag, ""), noMeaning)
		}
	}
}

func (t *translator) parsePairs(flag *entry) {
	for p := (termParser{flag.value}); !p.done(); {
		key := p.token(termBare)
		value, ok := p.term(0)
		if key == "" || !ok {
			t.fail(flag, "not understood: it must be followed by keys, each with an Erlang term")
			return
		}
		t.flatten(flag, flag.key[1:]+"."+key, value)
	}
}
