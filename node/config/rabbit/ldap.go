package rabbit

import (
	"encoding/json"
	"net"
	"strings"
)

// ldapQueries maps the Erlang names of the queries to those of rabbitmq.conf.
var ldapQueries = map[string]string{"vhost_access_query": "vhost_access", "resource_access_query": "resource_access",
	"topic_access_query": "topic_access", "tag_queries": "tags"}

// flattenLDAP is flatten for the terms that are no nested settings. It reports whether x was one.
func (t *translator) flattenLDAP(from *entry, key string, x term) bool {
	name, ok := strings.CutPrefix(key, "auth_ldap.")
	if !ok {
		return false
	}
	bind := name == "dn_lookup_bind" || name == "other_bind"
	if bind || name == "servers" {
		t.forget(key)
	}
	switch dn, password, isPair := x.pair(); {
	case ldapQueries[name] != "":
		t.add(from.with("auth_ldap.queries."+ldapQueries[name], x.lists()))
	case bind && isPair:
		t.add(from.with(key+".user_dn", dn))
		t.add(from.with(key+".password", password.text))
	default:
		return false
	}
	return true
}

// lists returns x with lists for tuples, which is both JSON and an Erlang term.
func (x term) lists() string {
	if x.kind == scalar {
		text, _ := json.Marshal(x.text) // a string always encodes
		return string(text)
	}
	var items []string
	for _, item := range x.items {
		items = append(items, item.lists())
	}
	return "[" + strings.Join(items, ",") + "]"
}

func ldapQuery(s string) (string, error) {
	x, err := parseTerm(s)
	return x.lists(), err
}

func (t *translator) ldap() {
	t.ldapServers()
	t.ldapUsers()
	t.copy("auth.ldap.group_base", file, "auth_ldap.group_lookup_base")
	for _, kind := range []string{"vhost", "resource", "topic"} {
		t.set("auth.ldap.queries."+kind, "[constant, true]", nil)
		t.copy("auth.ldap.queries."+kind, ldapQuery, "auth_ldap.queries."+kind+"_access")
	}
	t.copy("auth.ldap.queries.tags", ldapQuery, "auth_ldap.queries.tags")
	t.needless("brokerctl auth explain shows each step", "auth_ldap.log")
	t.needless("an empty password is always refused", "auth_ldap.anon_auth")
	t.refuseRest("auth_ldap")
}

func (t *translator) ldapServers() {
	scheme, port := "ldap://", t.take("auth_ldap.port").or("389")
	if t.is(t.take("auth_ldap.use_ssl"), "true", "false") {
		scheme = "ldaps://"
	}
	var servers []string
	for _, e := range t.takeBelow("auth_ldap.servers") {
		servers = append(servers, scheme+net.JoinHostPort(e.value, port))
		t.set("auth.ldap.servers", servers, e)
	}
	t.copy("auth.ldap.start_tls", same, "auth_ldap.use_starttls")
	t.copy("auth.ldap.pool_size", same, "auth_ldap.connection_pool_size", "auth_ldap.pool_size")
	t.copy("auth.ldap.idle_timeout", milliseconds(24*3600_000), "auth_ldap.idle_timeout")
	if t.take("auth_ldap.timeout").or("") != "infinity" {
		t.copy("auth.timeout", milliseconds(60_000), "auth_ldap.timeout")
	}
	t.providerTLS("auth_ldap", "auth.ldap")
}

// ldapBind returns the value of auth.ldap.read_as that a setting amounts to, and sets its account.
func (t *translator) ldapBind(key string) string {
	e, dn := t.take(key), t.take(key+".user_dn")
	if dn == nil {
		if t.is(e, "anon", "as_user") {
			return "anonymous"
		}
		return "user"
	}
	if other, ok := t.Presets["auth.ldap.bind_dn"]; ok && other.Value != dn.value {
		t.fail(dn, "brokerd has one account in the directory: use that of dn_lookup_bind")
	}
	t.set("auth.ldap.bind_dn", dn.value, dn)
	t.copy("auth.ldap.bind_password", credential, key+".password")
	return "account"
}

var filterSpecials = strings.NewReplacer(`\`, `\5c`, "*", `\2a`, "(", `\28`, ")", `\29`)

func (t *translator) ldapUsers() {
	searcher := t.ldapBind("auth_ldap.dn_lookup_bind")
	t.set("auth.ldap.read_as", t.ldapBind("auth_ldap.other_bind"), nil)
	t.copy("auth.ldap.user_base", file, "auth_ldap.dn_lookup_base")
	pattern, bind := t.take("auth_ldap.user_dn_pattern"), t.take("auth_ldap.user_bind_pattern")
	name := pattern.or("${username}")
	if e := t.take("auth_ldap.dn_lookup_attribute"); e.or("none") != "none" {
		if t.set("auth.ldap.user_filter", "("+e.value+"="+filterSpecials.Replace(name)+")", e); searcher != "user" {
			return // the search comes first, and gives the name to bind as
		}
	}
	t.set("auth.ldap.user_dn", name, pattern)
	if bind.or("none") != "none" {
		t.set("auth.ldap.user_bind", bind.value, bind)
	}
}
