package auth

import (
	"cmp"
	"maps"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/pcre"
)

// storedGrants implements Grants for a user in the metadata. Every check reads the current
// permission and recompiles its patterns only if it differs from the cached one. Cached values are
// immutable. Goroutines that race to fill a cache at worst compile a pattern twice.
type storedGrants struct {
	compileHook
	state    func() *meta.State
	user     string
	clientID string
	last     atomic.Pointer[grant]                  // one entry, since a connection uses one vhost
	topics   atomic.Pointer[map[string]*topicGrant] // by exchange; at most maxTopicGrants
}

const maxTopicGrants = 64

// grant is a permission with its compiled patterns, indexed by Operation.
type grant struct {
	meta.Permission
	patterns [3]pattern
}

// topicGrant is a topic permission with its compiled patterns, indexed by Operation.
type topicGrant struct {
	meta.TopicPermission
	patterns [3]pattern
}

// AllowsVHost implements Grants.
func (s *storedGrants) AllowsVHost(vhost string) bool {
	return s.state().Permission(s.user, vhost) != nil
}

// Allows implements Grants.
func (s *storedGrants) Allows(op Operation, r Resource) bool {
	p := s.state().Permission(s.user, r.VHost)
	if p == nil {
		return false
	}
	g := s.last.Load()
	if g == nil || g.Permission != *p {
		g = &grant{*p, [...]pattern{newPattern(p.Configure), newPattern(p.Write), newPattern(p.Read)}}
		s.last.Store(g)
		s.notify()
	}
	return g.patterns[op].match(r.Name)
}

// AllowsSome implements Grants.
func (s *storedGrants) AllowsSome(op Operation, vhost string) bool {
	p := s.state().Permission(s.user, vhost)
	if p == nil {
		return false
	}
	expr := [...]string{p.Configure, p.Write, p.Read}[op]
	return expr != "" && expr != "^$"
}

// AllowsTopic implements Grants. Without a topic permission on the exchange, every key is allowed.
func (s *storedGrants) AllowsTopic(op Operation, exchange Resource, key []byte) bool {
	p := s.state().TopicPermission(s.user, exchange.VHost, exchange.Name)
	return p == nil || s.compileTopic(p).patterns[op].matchBytes(key)
}

// Describe implements Describer.
func (s *storedGrants) Describe() []string {
	var rules []Rule
	state := s.state()
	for p := range state.Permissions() {
		if p.User != s.user {
			continue
		}
		r := Rule{VHost: p.VHost, Configure: p.Configure, Write: p.Write, Read: p.Read}
		for t := range state.TopicPermissionsIn(p.VHost) {
			if t.User == s.user {
				r.Topics = append(r.Topics, TopicRule{t.Exchange, t.Write, t.Read})
			}
		}
		rules = append(rules, r)
	}
	return describeRules(rules)
}

func (s *storedGrants) compileTopic(p *meta.TopicPermission) *topicGrant {
	var known map[string]*topicGrant
	if m := s.topics.Load(); m != nil {
		known = *m
	}
	if g := known[p.Exchange]; g != nil && g.TopicPermission == *p {
		return g
	}
	next := make(map[string]*topicGrant, len(known)+1)
	if len(known) < maxTopicGrants {
		maps.Copy(next, known)
	}
	g := &topicGrant{*p, [...]pattern{
		Write: newPattern(expand(p.Write, p.User, p.VHost, s.clientID)),
		Read:  newPattern(expand(p.Read, p.User, p.VHost, s.clientID)),
	}}
	next[p.Exchange] = g
	s.topics.Store(&next)
	s.notify()
	return g
}

// ExpandTopic substitutes {username} and {vhost} in a topic permission's pattern. The values are
// quoted. RabbitMQ does not quote them, which lets a user "a.b" reach the topics of a user "axb".
func ExpandTopic(expr, user, vhost string) string { return expand(expr, user, vhost, "") }

// expand also substitutes {client_id}, which stays as it is for a client without one.
func expand(expr, user, vhost, clientID string) string {
	if !strings.Contains(expr, "{") {
		return expr
	}
	return strings.NewReplacer("{username}", regexp.QuoteMeta(user), "{vhost}", regexp.QuoteMeta(vhost),
		"{client_id}", cmp.Or(regexp.QuoteMeta(clientID), "{client_id}")).Replace(expr)
}

// pattern matches resource names. The zero pattern matches none.
type pattern struct {
	everything bool
	expr       *pcre.Shared
}

// newPattern compiles a permission's expression. Like RabbitMQ it is unanchored, the empty one
// allows nothing but the empty name, and one that does not compile allows nothing.
func newPattern(expr string) pattern {
	switch expr {
	case "":
		expr = "^$"
	case ".*", "^.*", "^.*$", ".*$":
		return pattern{everything: true}
	}
	re, err := pcre.CompileShared(expr)
	if err != nil {
		return pattern{}
	}
	return pattern{expr: re}
}

// Matcher returns the test of names that a permission's expression stands for.
func Matcher(expr string) func(name string) bool {
	p := newPattern(expr)
	return p.match
}

func (p *pattern) match(name string) bool {
	return p.everything || p.expr != nil && p.expr.MatchString(name)
}

// matchBytes is match for a name in a buffer, which it does not keep.
func (p *pattern) matchBytes(name []byte) bool {
	return p.everything || p.expr != nil && p.expr.Match(name)
}
