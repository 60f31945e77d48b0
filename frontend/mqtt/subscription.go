package mqtt

import (
	"bytes"
	"slices"
	"sort"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// subscription is a topic filter of a session. Only matched changes after session.subscribe.
type subscription struct {
	text          string // as the client wrote it; unique in the session
	group, filter string // see wiremqtt.SplitFilter
	keyFilter     string // see convert.TopicRules.KeyFilter
	matched       uint64 // the latest conn.match that found it; guarded by the outbox's lock
	// stands holds the subscriptions that an entry of conn.keyFilters stands for.
	stands  []*subscription
	id      uint32 // subscription identifier, 0 for none
	options wiremqtt.Options
	existed bool  // it replaces a subscription with the same text
	err     error // why it is refused
}

// newSubscription returns a subscription, with an err if the text is invalid.
func (c *conn) newSubscription(text string, options wiremqtt.Options, id uint32) *subscription {
	s, valid := &subscription{text: text, options: options, id: id}, false
	if s.group, s.filter, valid = wiremqtt.SplitFilter(text); !valid {
		s.err = wiremqtt.Errorf(wiremqtt.FilterInvalid, "%.100q is not a valid topic filter", text)
	}
	s.keyFilter = c.rules.KeyFilter(s.filter)
	return s
}

// subscriptions is sorted by text. Filters with a common prefix are adjacent, so the slice serves
// as a trie without the memory of one.
type subscriptions []*subscription

func (l subscriptions) find(text string) (int, bool) {
	return slices.BinarySearchFunc(l, text, func(s *subscription, text string) int { return strings.Compare(s.text, text) })
}

// put adds or replaces a subscription.
func (l *subscriptions) put(s *subscription) {
	if i, found := l.find(s.text); found {
		(*l)[i] = s
	} else {
		*l = slices.Insert(*l, i, s)
	}
}

// fewSubscriptions is the number of filters that are faster to try than to search.
const fewSubscriptions = 8

// match calls visit for each subscription that matches topic and is not shared. All texts in l have
// a common prefix of depth bytes, which stands for the levels in topic[:at].
func (l subscriptions) match(topic []byte, depth, at int, visit func(*subscription)) {
	try := func(some subscriptions) {
		for _, s := range some {
			if s.group == "" && wiremqtt.Match(s.text, topic) {
				visit(s)
			}
		}
	}
	if len(l) <= fewSubscriptions {
		try(l)
		return
	}
	if try(l.narrow(depth, []byte("#"))); at > len(topic) {
		return
	}
	level, _, _ := bytes.Cut(topic[at:], []byte("/"))
	for _, word := range [...][]byte{level, []byte("+")} {
		some, end := l.narrow(depth, word), depth+len(word)
		if len(some) > 0 && len(some[0].text) == end {
			try(some[:1])
		}
		some.narrow(end, []byte("/")).match(topic, end+1, at+len(level)+1, visit)
	}
}

// narrow returns the subscriptions whose text continues with next after the common prefix.
func (l subscriptions) narrow(depth int, next []byte) subscriptions {
	part := func(i int) string { return l[i].text[depth:min(depth+len(next), len(l[i].text))] }
	from := sort.Search(len(l), func(i int) bool { return part(i) >= string(next) })
	return l[from:sort.Search(len(l), func(i int) bool { return part(i) > string(next) })]
}

// delivery says how a message goes to the client.
type delivery struct {
	id          uint16 // 0 at QoS 0
	qos         uint8
	dup, retain bool
	echo        bool                // a subscription has declined it as the client's own
	identifiers wiremqtt.Properties // of the subscriptions
}

// add makes d serve the subscription s, too.
func (d *delivery) add(s *subscription, m *convert.MQTTMessage) {
	d.qos = max(d.qos, min(m.QoS, s.options.QoS()))
	d.retain = d.retain || m.Retain && s.options.Has(wiremqtt.RetainAsPublished)
	if s.id != 0 {
		d.identifiers = d.identifiers.AddNumber(wiremqtt.SubscriptionID, s.id)
	}
}

// index enters s in keyFilters, in place of one with the same text, or removes it. The outbox must be
// locked.
func (c *conn) index(s *subscription, present bool) {
	if s.keyFilter == "" || s.group != "" {
		return
	}
	at, found := c.keyFilters.find(s.keyFilter)
	if !found {
		c.keyFilters = slices.Insert(c.keyFilters, at, &subscription{text: s.keyFilter})
	}
	entry := c.keyFilters[at]
	if entry.stands = slices.DeleteFunc(entry.stands, func(o *subscription) bool { return o.text == s.text }); present {
		entry.stands = append(entry.stands, s)
	} else if len(entry.stands) == 0 {
		c.keyFilters = slices.Delete(c.keyFilters, at, at+1)
	}
}

// match returns the one delivery for all subscriptions that want m, the message of r, apart from
// shared ones. It is valid until the next call. The outbox must be locked.
func (c *conn) match(r *block.Record, m *convert.MQTTMessage) (d delivery, wanted bool) {
	c.matches++
	d.identifiers = c.identifiers[:0]
	visit := func(s *subscription) {
		if m.Origin == c.origin && s.options.Has(wiremqtt.NoLocal) {
			d.echo = true
		} else if s.matched != c.matches {
			d.add(s, m)
			s.matched, wanted = c.matches, true
		}
	}
	byKey := func(topic []byte) {
		c.subscriptions.match(topic, 0, 0, visit)
		if c.outdated() {
			for _, s := range c.subscriptions {
				if s.group == "" && s.keyFilter != "" && wiremqtt.Match(c.keyFilter(s), topic) {
					visit(s)
				}
			}
			return
		}
		c.keyFilters.match(topic, 0, 0, func(entry *subscription) {
			for _, s := range entry.stands {
				visit(s)
			}
		})
	}
	topics := convert.Topics{Published: m.Topic}
	if len(c.keyFilters) > 0 || convert.MayHaveCopies(r) || bytes.IndexByte(m.Topic, '.') >= 0 {
		var room [block.MaxNameLen]byte
		topics = c.Hub().Rules().RecordTopics(room[:0], r)
	}
	if topics.Published != nil {
		c.subscriptions.match(topics.Published, 0, 0, visit)
	}
	if topics.Key != nil {
		byKey(topics.Key)
	}
	for _, topic := range topics.Copies {
		byKey(topic)
	}
	c.identifiers = d.identifiers
	return d, wanted
}

// shownTopic returns the name under which the client gets a topic with dots. RabbitMQ turns them
// into slashes. Client libraries discard a message whose topic does not match the filter, so the
// dots stay where a filter needs them. The outbox must be locked.
func (c *conn) shownTopic(published []byte) []byte {
	rules := c.Hub().Rules()
	if !rules.LikeRabbitMQ {
		return published
	}
	slashed, fits := rules.KeyTopic(published), false
	c.subscriptions.match(slashed, 0, 0, func(*subscription) { fits = true })
	c.subscriptions.match(published, 0, 0, func(s *subscription) { fits = fits && wiremqtt.Match(s.filter, slashed) })
	if !fits {
		return published
	}
	return slashed
}

// covers reports whether the filter of s matches a record.
func (c *conn) covers(s *subscription, r *block.Record) bool {
	var room [block.MaxNameLen]byte
	topics := c.Hub().Rules().RecordTopics(room[:0], r)
	return topics.Match(s.filter, c.keyFilter(s))
}

// outdated reports whether the rules for key filters have changed since the client connected.
func (c *conn) outdated() bool { return c.Hub().Rules().Sparkplug != c.rules.Sparkplug }

// keyFilter returns s.keyFilter under the current rules.
func (c *conn) keyFilter(s *subscription) string {
	if c.outdated() {
		return c.Hub().Rules().KeyFilter(s.filter)
	}
	return s.keyFilter
}
