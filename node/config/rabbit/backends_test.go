package rabbit

import (
	"fmt"
	"strings"
	"testing"
)

const withLDAP = "auth_backends.1 = ldap;auth_ldap.servers.1 = a;"

func TestBackends(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		given given
		want  string // below auth
	}{
		{conf("auth_backends.default = rabbit_auth_backend_internal"), "backends=internal"},
		{conf("auth_backends.1 = internal;auth_backends.2.authn = internal;auth_ldap.ssl_options.crl_check = true;auth_oauth2.x = y;auth_http.x = y;" +
			"auth_cache.x = y;management.oauth_enabled = false;management.disable_basic_auth = false"), "backends=internal,internal"},
		{advanced(`[{rabbit, [{auth_backends, [rabbit_auth_backend_internal]}]}, {rabbitmq_auth_backend_oauth2, [{key_config, [{a, b}]}]},
			{rabbitmq_auth_backend_ldap, [{other_bind, anon}, {tag_queries, []}]}].`), "backends=internal"},
		{conf("auth_backends.10 = internal;auth_backends.2.authn = ldap;auth_backends.2.authz = internal"), "backends=ldap+internal,internal shared_names=true"},
		{conf("auth_backends.1 = cache;auth_cache.cached_backend = http;auth_cache.cache_ttl = 5000;auth_cache.cache_refusals = true;auth_http.request_timeout = 900"),
			"backends=http cache.ttl=5s cache.refusal_ttl=5s http.method=get timeout=900ms"},
		{conf("auth_backends.1 = cache;auth_cache.cached_backend.authn = ldap;auth_cache.cached_backend.authz = http"), "backends=ldap+http"},
		{conf(withLDAP + "auth_ldap.use_ssl = true;auth_ldap.port = 636;auth_ldap.ssl_options.cacertfile = c;auth_ldap.ssl_options.depth = 2;" +
			"auth_ldap.user_dn_pattern = cn=${username},o=x;auth_ldap.timeout = infinity;auth_ldap.log = network"),
			`ldap.servers=ldaps://a:636 ldap.tls.ca=c ldap.user_dn=cn=${username},o=x ldap.read_as=user ldap.queries.vhost=["constant",true] timeout=5s`},
		{conf(withLDAP + "auth_ldap.dn_lookup_attribute = uid;auth_ldap.dn_lookup_base = o=x;auth_ldap.dn_lookup_bind.user_dn = cn=b;auth_ldap.dn_lookup_bind.password = p"),
			"ldap.user_dn= ldap.user_filter=(uid=${username}) ldap.user_base=o=x ldap.bind_dn=cn=b"},
		{conf(withLDAP + `auth_ldap.queries.tags = ''';[{management,; {'not', {in_group, "cn=#"}}}];''';auth_ldap.other_bind = anon`),
			`ldap.queries.tags=[["management",["not",["in_group","cn=#"]]]] ldap.read_as=anonymous`},
		{advanced(`[{rabbit, [{auth_backends, [{rabbit_auth_backend_ldap, [rabbit_auth_backend_internal]}, rabbit_auth_backend_ldap]}]},
			{rabbitmq_auth_backend_ldap, [{servers, ["a", "b"]}, {other_bind, {"cn=a.b", "p"}}, {vhost_access_query, {exists, "ou=${vhost}"}}]}].`),
			`backends=ldap+internal,ldap ldap.servers=ldap://a:389,ldap://b:389 ldap.bind_dn=cn=a.b ldap.read_as=account ldap.queries.vhost=["exists","ou=${vhost}"]`},
	} {
		got, err := c.given.settings(t)
		must(t, err)
		for pair := range strings.FieldsSeq(c.want) {
			if key, want, _ := strings.Cut(pair, "="); got["auth."+key] != want {
				t.Errorf("%q: %s is %s, want %s", c.given, key, got["auth."+key], want)
			}
		}
	}
	for _, line := range []string{"auth_ldap.queries.vhost = {constant, false}", "auth_ldap.ssl_options.crl_check = true", "auth_ldap.queries.tags = [",
		"auth_ldap.other_bind.user_dn = a;auth_ldap.dn_lookup_bind.user_dn = b"} {
		if _, err := conf(withLDAP + line).settings(t); !strings.Contains(fmt.Sprint(err), strings.Fields(line)[0]) {
			t.Errorf("%s: got %v, want a refusal by name", line, err)
		}
	}
}
