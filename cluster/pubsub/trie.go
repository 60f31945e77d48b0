package pubsub

import (
	"bytes"
	"strings"

	"github.com/brokerd/brokerd/amqp/exchange/pmap"
)

// trie is an immutable map from MQTT topic filters to audiences. nil is the empty trie.
type trie struct {
	here       *audience
	levels     pmap.Strings[*trie]
	plus, hash *trie
}

func (t *trie) child(level string) *trie {
	switch level {
	case "+":
		return t.plus
	case "#":
		return t.hash
	}
	c, _ := t.levels.Get(level)
	return c
}

// with returns t with filter set to a, or removed if a is nil.
func (t *trie) with(filter string, a *audience) *trie { return t.set(filter, true, a) }

func (t *trie) set(rest string, more bool, a *audience) *trie {
	var c trie
	if t != nil {
		c = *t
	}
	if !more {
		c.here = a
	} else {
		level, rest, more := strings.Cut(rest, "/")
		switch next := c.child(level).set(rest, more, a); {
		case level == "+":
			c.plus = next
		case level == "#":
			c.hash = next
		case next == nil:
			c.levels = c.levels.Without(level)
		default:
			c.levels = c.levels.With(level, next)
		}
	}
	if c.here == nil && c.plus == nil && c.hash == nil && c.levels.Len() == 0 {
		return nil
	}
	return &c
}

// match calls visit for each filter that matches topic. It stops and returns false if visit does. A
// leading wildcard does not match a topic that starts with $ (MQTT 5, 4.7.2).
func (t *trie) match(topic []byte, visit func(*audience) bool) bool {
	return t.walk(topic, true, len(topic) == 0 || topic[0] != '$', visit)
}

func (t *trie) walk(rest []byte, more, wild bool, visit func(*audience) bool) bool {
	for ; t != nil; wild = true {
		if wild && t.hash != nil && t.hash.here != nil && !visit(t.hash.here) {
			return false
		}
		if !more {
			return t.here == nil || visit(t.here)
		}
		level, i := rest, bytes.IndexByte(rest, '/')
		if more = i >= 0; more {
			level, rest = rest[:i], rest[i+1:]
		}
		if wild && t.plus != nil && !t.plus.walk(rest, more, true, visit) {
			return false
		}
		t, _ = t.levels.GetBytes(level)
	}
	return true
}
