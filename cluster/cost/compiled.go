package cost

import (
	"encoding/json"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/pcre"
)

// Source is a regular expression in a field of an entity.
type Source struct {
	Entity, Field, Pattern string
	use                    pcre.Use
}

// Patterns returns the regular expressions of an entity.
func Patterns(entity meta.Entity) []Source {
	switch e := entity.(type) {
	case *meta.Policy:
		const key = "federation-upstream-pattern"
		var keys map[string]json.RawMessage
		var upstreams string
		if len(e.Definition) <= wire.MaxTableLen && json.Unmarshal(e.Definition, &keys) == nil {
			_ = json.Unmarshal(keys[key], &upstreams) // anything but a string is no pattern
		}
		return []Source{
			{"policy", "pattern", e.Pattern, pcre.ForNames},
			{"policy", key, upstreams, pcre.ForNames},
		}
	case *meta.Permission:
		return []Source{
			{"permission", "configure", e.Configure, pcre.ForMessages},
			{"permission", "write", e.Write, pcre.ForMessages},
			{"permission", "read", e.Read, pcre.ForMessages},
		}
	case *meta.TopicPermission:
		return []Source{
			{"topic permission", "write", e.Write, pcre.ForMessages},
			{"topic permission", "read", e.Read, pcre.ForMessages},
		}
	}
	return nil
}

// Excess is a regular expression that costs too much.
type Excess struct {
	Source
	Why error
}

// Excesses returns those of an entity.
func Excesses(entity meta.Entity) (list []Excess) {
	for _, s := range Patterns(entity) {
		if err := pcre.CheckCost(s.Pattern, s.use); err != nil {
			list = append(list, Excess{s, err})
		}
	}
	return list
}

// CheckBinding returns an error if b makes too much work for each message that its source x routes.
func CheckBinding(x *meta.Exchange, b *meta.Binding) error {
	if x == nil || len(b.Arguments) == 0 {
		return nil
	}
	if t := exchange.TypeOf(x.Type, x.Arguments); t != nil {
		return t.CheckCost(b.Arguments)
	}
	return nil
}
