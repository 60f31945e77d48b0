package rabbit

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// inlineKeys is the section for the signing keys that a term holds. rabbitmq.conf names only files.
const inlineKeys = "inline_signing_keys"

// httpsOptions are the members of key_config that rabbitmq.conf has below "https".
var httpsOptions = []string{"cacertfile", "verify", "peer_verification", "depth", "fail_if_no_peer_cert", "hostname_verification", "crl_check"}

// flattenOAuth is flatten for the terms of the OAuth 2 plugin that rabbitmq.conf spells otherwise.
func (t *translator) flattenOAuth(from *entry, key string, x term) bool {
	if !strings.HasPrefix(key, oauthRoot+".") {
		return false
	}
	dot := strings.LastIndexByte(key, '.')
	switch section, name := key[:dot], key[dot+1:]; {
	case section == oauthRoot+".key_config" && slices.Contains(httpsOptions, name):
		t.flatten(from, oauthRoot+".https."+name, x)
	case section == oauthRoot+".key_config":
		t.flatten(from, oauthRoot+"."+name, x)
	case name == "extra_scopes_source":
		t.add(from.with(section+".additional_scopes_key", x.words()))
	case strings.Contains(key, ".scope_aliases."):
		t.add(from.with(key, x.words()))
	case name == "signing_keys" && x.kind == list:
		// They replace those of an earlier file.
		maps.DeleteFunc(t.entries, func(k string, _ *entry) bool {
			return strings.HasPrefix(k, key+".") || strings.HasPrefix(k, section+"."+inlineKeys+".")
		})
		for _, item := range x.items {
			t.flattenSigningKey(from, section, item)
		}
	default:
		return false
	}
	return true
}

// flattenSigningKey reads ID => {Form, Key}.
func (t *translator) flattenSigningKey(from *entry, section string, item term) {
	id, value, _ := item.pair()
	inFile, inline := section+".signing_keys."+id, section+"."+inlineKeys+"."+id
	switch form, content, _ := value.pair(); form {
	case "pem_file":
		t.add(from.with(inFile, content.text))
	case "pem", "json":
		t.add(from.with(inline, content.text))
	case "map":
		members := map[string]string{}
		for _, member := range content.items {
			name, value, _ := member.pair()
			members[name] = value.text
		}
		text, _ := json.Marshal(members) // strings always encode
		t.add(from.with(inline, string(text)))
	default:
		t.fail(from.with(inFile, ""), "not understood: a key is {pem, Text}, {pem_file, Path}, {json, Text} or {map, Map}")
	}
}

// words returns a scalar, or the scalars of a list with spaces between them.
func (x term) words() string {
	all := x.text
	for _, item := range x.items {
		all += " " + item.text
	}
	return strings.TrimSpace(all)
}
