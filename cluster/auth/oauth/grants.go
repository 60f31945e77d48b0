package oauth

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/brokerd/brokerd/cluster/auth"
)

var operations = map[string]auth.Operation{"configure": auth.Configure, "write": auth.Write, "read": auth.Read}

// rule is one permission scope. Without a key it allows no routing key of a topic exchange.
type rule struct {
	op               auth.Operation
	vhost, name, key template
}

// parseRule reads OPERATION:VHOST/NAME[/KEY].
func parseRule(scope string, t *token) (r rule, err error) {
	kind, resources, _ := strings.Cut(scope, ":")
	op, ok := operations[kind]
	parts := strings.Split(resources, "/")
	if !ok || len(parts) < 2 || len(parts) > 3 {
		return r, errors.New("want tag:TAG, or configure, write or read with :VHOST/NAME[/KEY], and %2F for a slash in these")
	}
	var parsed [3]template
	for i, part := range parts {
		if parsed[i], err = parseTemplate(part, t); err != nil {
			return r, err
		}
	}
	return rule{op, parsed[0], parsed[1], parsed[2]}, nil
}

// grants implements auth.Grants, auth.TopicWildcard and auth.Describer for one token.
type grants struct {
	rules []rule
	// last has one entry, since a connection uses one vhost. Entries are immutable, so goroutines
	// that race to fill it only repeat work.
	last atomic.Pointer[vhostGrants]
}

// vhostGrants are the rules that apply in one vhost, indexed by auth.Operation.
type vhostGrants struct {
	vhost   string
	permits [3][]permit
}

type permit struct{ name, key pattern }

func (g *grants) in(vhost string, op auth.Operation) []permit {
	v := g.last.Load()
	if v == nil || v.vhost != vhost {
		v = &vhostGrants{vhost: vhost}
		for _, r := range g.rules {
			if match(r.vhost.in(vhost), vhost) {
				v.permits[r.op] = append(v.permits[r.op], permit{r.name.in(vhost), r.key.in(vhost)})
			}
		}
		g.last.Store(v)
	}
	return v.permits[op]
}

func (g *grants) AllowsVHost(vhost string) bool {
	return g.AllowsSome(auth.Read, vhost) || g.AllowsSome(auth.Write, vhost) || g.AllowsSome(auth.Configure, vhost)
}

func (g *grants) AllowsSome(op auth.Operation, vhost string) bool { return len(g.in(vhost, op)) > 0 }

func (g *grants) Allows(op auth.Operation, r auth.Resource) bool {
	for _, p := range g.in(r.VHost, op) {
		if match(p.name, r.Name) {
			return true
		}
	}
	return false
}

func (g *grants) AllowsTopic(op auth.Operation, exchange auth.Resource, key []byte) bool {
	for _, p := range g.in(exchange.VHost, op) {
		if match(p.key, key) && match(p.name, exchange.Name) {
			return true
		}
	}
	return false
}

func (g *grants) AllowsAllTopics(op auth.Operation, exchange auth.Resource) bool {
	for _, p := range g.in(exchange.VHost, op) {
		if slices.Equal(p.key, pattern{"", ""}) && match(p.name, exchange.Name) {
			return true
		}
	}
	return false
}

func (g *grants) Describe() (lines []string) {
	for _, r := range g.rules {
		line := fmt.Sprintf("vhost %q: %s %q", r.vhost, r.op, r.name)
		if r.key != nil {
			line += fmt.Sprintf(", topics %q", r.key)
		} else if r.op != auth.Configure {
			line += ", no topics"
		}
		lines = append(lines, line)
	}
	return lines
}
