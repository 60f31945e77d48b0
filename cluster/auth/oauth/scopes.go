package oauth

import (
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster/auth"
)

// maxScopes bounds the permission scopes of a token, which a check goes through one by one.
const maxScopes = 2048

// rights compiles the scopes of a verified token.
func (s *server) rights(t *token, trace *auth.Trace) (tags []string, _ *grants, _ error) {
	g := &grants{}
	for _, scope := range s.scopes(t, trace) {
		text, ok := strings.CutPrefix(scope, s.ScopePrefix)
		if !ok {
			if trace != nil && !s.isAlias(scope) {
				trace.Addf("scope %q ignored: it is no alias, and lacks the prefix %q", scope, s.ScopePrefix)
			}
			continue
		}
		if tag, ok := strings.CutPrefix(text, "tag:"); ok {
			tags = append(tags, tag)
		} else if r, err := parseRule(text, t); err == nil {
			g.rules = append(g.rules, r)
		} else {
			trace.Addf("scope %q ignored: %v", scope, err)
			continue
		}
		trace.Addf("scope %q used", scope)
	}
	if len(g.rules) > maxScopes {
		return nil, nil, auth.Refused("the token has %d permission scopes, and at most %d are allowed", len(g.rules), maxScopes)
	}
	return tags, g, nil
}

func (s *server) isAlias(scope string) bool {
	return slices.ContainsFunc(s.Aliases, func(a Alias) bool { return a.Alias == scope })
}

// scopes returns the distinct scopes from claims, aliases and authorization details, sorted.
func (s *server) scopes(t *token, trace *auth.Trace) (all []string) {
	for _, path := range s.ScopeClaims {
		if found := s.scopesAt(t.claims, path, false); len(found) > 0 {
			trace.Addf("claim %s has %q", path, found)
			all = append(all, found...)
		}
	}
	given := all // an alias does not lead to further aliases
	if trace != nil {
		s.traceUnread(t.claims, "", given, trace)
	}
	for _, a := range s.Aliases {
		if slices.Contains(given, a.Alias) {
			trace.Addf("alias %q gives %q", a.Alias, a.Scopes)
			all = append(all, a.Scopes...)
		}
	}
	all = append(all, s.details(t, trace)...)
	slices.Sort(all)
	return slices.Compact(all)
}

// scopesAt follows a dotted path through objects and lists of objects. A name may itself contain
// dots, as the URLs do by which Auth0 names claims. Like RabbitMQ, it splits the strings of a list
// at spaces only inside another list.
func (s *server) scopesAt(value any, path string, inList bool) (found []string) {
	switch value := value.(type) {
	case []any:
		if path == "" && !inList {
			return texts(value)
		}
		for _, item := range value {
			found = append(found, s.scopesAt(item, path, true)...)
		}
	case map[string]any:
		if path == "" { // scopes without a prefix, by resource server
			for _, scope := range words(value[s.Audience]) {
				found = append(found, s.Audience+"."+scope)
			}
			return found
		}
		for i, c := range path + "." {
			if c == '.' {
				found = append(found, s.scopesAt(value[path[:i]], path[min(i+1, len(path)):], inList)...)
			}
		}
	case string:
		if path == "" {
			return words(value)
		}
	}
	return found
}

// traceUnread points to claims that would give rights if they were read.
func (s *server) traceUnread(value any, path string, read []string, trace *auth.Trace) {
	if object, ok := value.(map[string]any); ok && len(path) < maxName {
		for _, name := range slices.Sorted(maps.Keys(object)) {
			s.traceUnread(object[name], path+"."+name, read, trace)
		}
	}
	missed := slices.DeleteFunc(words(value), func(word string) bool {
		kind, _, ok := strings.Cut(strings.TrimPrefix(word, s.ScopePrefix), ":")
		_, permits := operations[kind]
		return slices.Contains(read, word) || !s.isAlias(word) && !(ok && (permits || kind == "tag"))
	})
	if len(missed) > 0 && !slices.Contains(s.ScopeClaims, strings.TrimSuffix(path[1:], "."+s.Audience)) {
		trace.Addf("claim %s is not read, but has %q: see auth.oauth2.scope_claims", path[1:], missed)
	}
}

// details turns a rich authorization request (RFC 9396) into scopes.
func (s *server) details(t *token, trace *auth.Trace) (scopes []string) {
	list, _ := t.claims["authorization_details"].([]any)
	for _, item := range list {
		detail, _ := item.(map[string]any)
		if kind, _ := detail["type"].(string); kind == "" || kind != s.DetailsType {
			trace.Addf("authorization detail of type %q ignored: auth.oauth2.details_type is %q", kind, s.DetailsType)
			continue
		}
		actions := slices.Compact(slices.Sorted(slices.Values(texts(detail["actions"]))))
		for _, location := range texts(detail["locations"]) {
			resources, ok := s.locate(location)
			if !ok {
				trace.Addf("location %q ignored: it is not for cluster:%s, or names both a queue and an exchange", location, s.Audience)
				continue
			}
			for _, action := range actions {
				switch action {
				case "configure", "write", "read":
					scopes = append(scopes, s.Audience+"."+action+":"+resources)
				case "management", "policymaker", "monitoring", "administrator":
					scopes = append(scopes, s.Audience+".tag:"+action)
				}
			}
		}
	}
	return scopes
}

// locate turns a location such as cluster:finance/vhost:eu/queue:pay-* into VHOST/NAME/KEY.
func (s *server) locate(location string) (resources string, ok bool) {
	vhost, key := "*", "*"
	var names []string
	for part := range strings.SplitSeq(location, "/") {
		switch attribute, value, _ := strings.Cut(part, ":"); attribute {
		case "cluster":
			cluster, err := parseTemplate(value, &token{})
			ok = err == nil && match(cluster.in(""), s.Audience)
		case "vhost":
			vhost = value
		case "queue", "exchange":
			names = append(names, value)
		case "routing-key":
			key = value
		}
	}
	if names = slices.Compact(names); len(names) == 0 {
		names = []string{"*"}
	}
	return vhost + "/" + names[0] + "/" + key, ok && len(names) == 1
}
