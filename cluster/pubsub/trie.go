package pubsub

import (
	"bytes"
	"strings"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/exchange/pmap"
)

// trie is an immutable map from MQTT topic filters to audiences. nil is the empty trie.
type trie struct {
	here       *audience
	keyed      pmap.Strings[*audience] // by filter: those whose KeyFilter ends here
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
func (t *trie) with(rules convert.TopicRules, filter string, a *audience) *trie {
	if read := rules.KeyFilter(filter); read != "" {
		t = t.set(read, true, func(end *trie) {
			if end.keyed = end.keyed.Without(filter); a != nil {
				end.keyed = end.keyed.With(filter, a)
			}
		})
	}
	return t.set(filter, true, func(end *trie) { end.here = a })
}

func (t *trie) set(rest string, more bool, edit func(end *trie)) *trie {
	var c trie
	if t != nil {
		c = *t
	}
	if !more {
		edit(&c)
	} else {
		level, rest, more := strings.Cut(rest, "/")
		switch next := c.child(level).set(rest, more, edit); {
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
	if c.here == nil && c.keyed.Len() == 0 && c.plus == nil && c.hash == nil && c.levels.Len() == 0 {
		return nil
	}
	return &c
}

// match calls visit at least once for each filter that matches. It stops and returns false if visit
// does.
func (t *trie) match(topics *convert.Topics, visit func(*audience) bool) bool {
	for _, topic := range topics.Copies {
		if !t.find(topic, true, visit) {
			return false
		}
	}
	return t.find(topics.Published, false, visit) && t.find(topics.Key, true, visit)
}

// find is match for one topic, which may be empty. A leading wildcard does not match a topic that
// starts with $ (MQTT 5, 4.7.2).
func (t *trie) find(topic []byte, keyed bool, visit func(*audience) bool) bool {
	return len(topic) == 0 || t.walk(topic, true, topic[0] != '$', keyed, visit)
}

// end visits the filters that end at t.
func (t *trie) end(keyed bool, visit func(*audience) bool) bool {
	more := t.here == nil || visit(t.here)
	if more && keyed && t.keyed.Len() > 0 {
		t.keyed.Each(func(_ string, a *audience) bool {
			more = visit(a)
			return more
		})
	}
	return more
}

func (t *trie) walk(rest []byte, more, wild, keyed bool, visit func(*audience) bool) bool {
	for ; t != nil; wild = true {
		if wild && t.hash != nil && !t.hash.end(keyed, visit) {
			return false
		}
		if !more {
			return t.end(keyed, visit)
		}
		level, i := rest, bytes.IndexByte(rest, '/')
		if more = i >= 0; more {
			level, rest = rest[:i], rest[i+1:]
		}
		if wild && t.plus != nil && !t.plus.walk(rest, more, true, keyed, visit) {
			return false
		}
		t, _ = t.levels.GetBytes(level)
	}
	return true
}

// each visits the filters of t, to which the levels in path lead.
func (t *trie) each(path []string, visit func(filter string)) {
	if t == nil {
		return
	}
	if t.here != nil {
		visit(strings.Join(path, "/"))
	}
	t.plus.each(append(path, "+"), visit)
	t.hash.each(append(path, "#"), visit)
	t.levels.Each(func(level string, next *trie) bool {
		next.each(append(path, level), visit)
		return true
	})
}
