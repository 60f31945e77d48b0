package rabbit

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

var backendNames = map[string]string{"internal": "internal", "ldap": "ldap", "http": "http", "oauth2": "oauth2", "oauth": "oauth2", "cache": "cache"}

// backendPair names the backends for authentication and authorization.
type backendPair [2]string

// readBackend adds an entry to a pair. role is the rest of its key: none, authn, authz, or in an
// Erlang tuple the first backend.
func (t *translator) readBackend(p *backendPair, role string, e *entry) {
	name := func(s string) string {
		known := backendNames[strings.TrimPrefix(s, "rabbit_auth_backend_")]
		if known == "" {
			t.fail(e, "brokerd has the backends internal, oauth2, ldap, http and cache, and one of them gives a user's rights")
		}
		return known
	}
	switch value := name(e.value); role {
	case "":
		*p = backendPair{value, value}
	case "authn":
		*p = backendPair{value, cmp.Or(p[1], value)}
	case "authz":
		*p = backendPair{cmp.Or(p[0], value), value}
	default:
		*p = backendPair{name(strings.TrimSuffix(role, ".1")), value}
	}
}

// backends translates auth_backends, and the settings of the backends that it names.
func (t *translator) backends() {
	entries := t.takeBelow("auth_backends")
	if len(entries) == 0 {
		return
	}
	orderMatters := slices.ContainsFunc(entries, func(e *entry) bool { return !strings.HasSuffix(e.value, "internal") })
	pairs := map[int]*backendPair{}
	for _, e := range entries {
		number, role, _ := strings.Cut(strings.TrimPrefix(e.key, "auth_backends."), ".")
		n, err := strconv.Atoi(number)
		if err != nil && orderMatters {
			t.fail(e, "backends are numbered, as in auth_backends.1")
		}
		pairs[n] = cmp.Or(pairs[n], new(backendPair))
		t.readBackend(pairs[n], role, e)
	}
	var chain []string
	var cached *backendPair
	used := map[string]bool{}
	for _, n := range slices.Sorted(maps.Keys(pairs)) {
		p := pairs[n]
		for i := range p {
			if p[i] == "cache" {
				if cached == nil {
					cached = t.authCache(entries[0])
				}
				p[i] = cached[i]
			}
			used[p[i]] = true
		}
		chain = append(chain, strings.Join(slices.Compact(p[:]), "+"))
	}
	t.set("auth.backends", chain, entries[0])
	t.set("auth.shared_names", "true", nil)
	if used["ldap"] {
		t.ldap()
	}
	if used["http"] {
		t.authService()
	}
}

// refuseRest fails for the settings of a backend in use that have no counterpart.
func (t *translator) refuseRest(section string) {
	for _, e := range sorted(t.entries) {
		if rest, ok := strings.CutPrefix(e.key, section+"."); ok && !e.taken {
			if e.taken = true; !t.judge(e, rest) {
				t.fail(e, unguarded)
			}
		}
	}
}

// needless notes settings that are safe to leave out.
func (t *translator) needless(why string, keys ...string) {
	for _, key := range keys {
		for _, e := range append(t.takeBelow(key), t.take(key)) {
			if e != nil {
				t.note(e, noMeaning+": "+why)
			}
		}
	}
}

func (t *translator) authCache(from *entry) *backendPair {
	const key = "auth_cache.cached_backend"
	var p backendPair
	for _, e := range append([]*entry{t.take(key)}, t.takeBelow(key)...) {
		if e != nil {
			t.readBackend(&p, strings.TrimPrefix(e.key[len(key):], "."), e)
		}
	}
	t.set("auth.cache.ttl", "15s", from) // without a source, logins would pass the cache by
	t.copy("auth.cache.ttl", milliseconds(24*3600_000), "auth_cache.cache_ttl")
	if e := t.take("auth_cache.cache_refusals"); t.is(e, "true", "false") {
		t.set("auth.cache.refusal_ttl", t.Presets["auth.cache.ttl"].Value, e)
	}
	t.needless("there is one kind of cache", "auth_cache.cache_module", "auth_cache.cache_module_args")
	t.refuseRest("auth_cache")
	return &backendPair{cmp.Or(p[0], "internal"), cmp.Or(p[1], "internal")}
}

// milliseconds converts a time that RabbitMQ can lift.
func milliseconds(most uint64) conversion {
	return func(s string) (string, error) {
		s, err := limit(most, "infinity")(s)
		return s + "ms", err
	}
}

func (t *translator) authService() {
	for _, kind := range []string{"user", "vhost", "resource", "topic"} {
		t.set("auth.http."+kind+"_url", "http://localhost:8000/auth/"+kind, nil)
		t.copy("auth.http."+kind+"_url", same, "auth_http."+kind+"_path")
	}
	t.set("auth.http.method", "get", nil)
	t.copy("auth.http.method", same, "auth_http.http_method")
	t.copy("auth.timeout", milliseconds(60_000), "auth_http.request_timeout", "auth_http.connection_timeout")
	t.needless("brokerctl auth explain shows the reason", "auth_http.authorization_failure_disclosure")
	t.providerTLS("auth_http", "auth.http")
	t.refuseRest("auth_http")
}

func (t *translator) providerTLS(section, to string) {
	t.clientTLS(to+".tls", section+".ssl_options")
	t.needless(wholeChain, section+".ssl_hostname_verification")
}
