package mqtt

import (
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
)

// A stray is a message in a queue of MQTT that none of its filters matches. An application has sent
// it there, by the default exchange or a binding of its own, unless a subscription explains it.

// maxEnded bounds persistentSession.ended. The standard allows the delivery of what a subscription has left.
const maxEnded = 64

// ended is a subscription that the client has given up at a time, in Unix milliseconds.
type ended struct {
	*subscription
	at int64
}

// noteEnd has the messages dropped that wait for s alone. The outbox must not be locked.
func (k *persistentSession) noteEnd(s *subscription) {
	k.conn.Out.Lock()
	defer k.conn.Out.UnlockForFlush()
	k.ended = append(k.ended[max(0, len(k.ended)+1-maxEnded):], ended{s, k.conn.Clock().Now()})
}

// wantsStray reports whether a stray is for the client. The outbox is locked.
func (k *persistentSession) wantsStray(r *block.Record) bool {
	c := k.conn
	return !slices.ContainsFunc(c.subscriptions, func(s *subscription) bool { return s.group == "" && c.overreaches(s, r) }) &&
		!slices.ContainsFunc(k.ended, func(s ended) bool {
			return s.group == "" && r.Arrived <= s.at && (c.covers(s.subscription, r) || c.overreaches(s.subscription, r))
		})
}

// overreaches reports whether the binding of s routes a stray; see convert.BindingKey.
func (c *conn) overreaches(s *subscription, r *block.Record) bool {
	filter, keyFilter := s.filter, c.keyFilter(s)
	if len(filter) > block.MaxNameLen {
		filter = filter[:len(convert.BindingKey(filter))-1] + "#"
		keyFilter = c.Hub().Rules().KeyFilter(filter)
	} else if !strings.ContainsAny(filter[:1], "+#*") {
		return false
	}
	var room [block.MaxNameLen]byte
	t := c.Hub().Rules().RecordTopics(room[:0], r)
	plain := convert.Topics{Published: withoutDollar(t.Published), Key: withoutDollar(t.Key)}
	return t.Match(filter, keyFilter) || plain.Match(filter, keyFilter)
}

// withoutDollar returns a topic that wildcards match in place of one that begins with $, or nil.
func withoutDollar(topic []byte) []byte {
	if len(topic) == 0 || topic[0] != '$' {
		return nil
	}
	return append([]byte{0}, topic...)
}
