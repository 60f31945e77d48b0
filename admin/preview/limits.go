package preview

import (
	"cmp"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/policy"
)

// limits are the settings that decide which messages a queue gives up, and where they go. Numbers
// may be policy.None, and times are in milliseconds.
type limits struct {
	length, bytes, ttl, age int64
	disposal
}

// disposal is what a queue does with the messages beyond its limits.
type disposal struct {
	overflow queue.Overflow
	route    route
	keeps    bool // it holds dead letters until a target takes them
}

func limitsOf(s *policy.Settings) limits {
	age, _ := policy.ParseAge(s.MaxAge) // 0 if it is not set
	return limits{s.MaxLength, s.MaxBytes, s.MessageTTL, cmp.Or(age, policy.None), disposal{s.Overflow, routeOf(s), s.AtLeastOnce}}
}

func tighter(was, will int64) bool { return will >= 0 && (was < 0 || will < was) }

func exceeds(n uint64, limit int64) bool { return limit >= 0 && n > uint64(limit) }

func (l limits) bounded() bool { return l.length >= 0 || l.bytes >= 0 }

func (l limits) timed() bool { return l.ttl >= 0 || l.age >= 0 }

// drops reports whether a full queue gives up its oldest messages.
func (l limits) drops() bool { return l.bounded() && l.overflow == queue.DropHead }

// refuses reports whether a full queue neither takes a dead letter nor passes it on.
func (l limits) refuses() bool {
	return l.bounded() && (l.overflow == queue.RejectPublish || (l.overflow == queue.RejectPublishDLX && !l.route.set))
}

// shrinks reports whether l may drop messages that had room under was.
func (l limits) shrinks(was limits) bool {
	return l.drops() && (!was.drops() || tighter(was.length, l.length) || tighter(was.bytes, l.bytes))
}
