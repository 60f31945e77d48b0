package preview

import (
	"math"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *comparison) figuresOf(e *effect, q *meta.Queue) *adminv1.Queue {
	f := c.figures()[q.ID]
	if f.GetState() != adminv1.QueueState_QUEUE_STATE_RUNNING && !e.unknown {
		e.unknown = true
		e.say(true, "is down, so its messages cannot be counted")
	}
	return f
}

func held(q *adminv1.Queue) uint64 {
	return q.GetMessagesReady() + q.GetMessagesUnacknowledged() + q.GetMessagesDelayed() + q.GetMessagesDlx()
}

// keepsLetters reports whether dead letters can reach a queue.
func (c *comparison) keepsLetters(set *policy.Settings) bool {
	route, ok := cluster.LetterRouteOf(set)
	if _, known := c.arrives[route]; ok && !known {
		c.arrives[route] = route == cluster.LetterRoute{} || len(route.Queues(c.state, c.after, c.VHost)) > 0
	}
	return ok && c.arrives[route]
}

func tighter(was, will int64) bool { return will >= 0 && (was < 0 || will < was) }

// atOnce counts the waiting messages that new limits remove. A new TTL spares them.
func (c *comparison) atOnce(e *effect, q *meta.Queue, was, will *policy.Settings) {
	shrinks := tighter(was.MaxLength, will.MaxLength) || tighter(was.MaxBytes, will.MaxBytes) || was.MaxAge != will.MaxAge
	if will.Overflow != queue.DropHead || !shrinks && was.Overflow == queue.DropHead {
		return
	}
	f := c.figuresOf(e, q)
	n, about := uint64(0), ""
	if ready := f.GetMessagesReady(); will.MaxLength >= 0 {
		n = ready - min(ready, uint64(will.MaxLength))
	}
	if guess := estimate(f, will); guess > n {
		n, about = guess, "about "
	}
	switch {
	case n == 0:
	case c.keepsLetters(will):
		e.DeadLettered = n
		e.say(true, "dead-letters %s%d of %d messages", about, n, f.GetMessagesReady())
		c.atTargets(e, will)
	default:
		e.Discarded = n
		e.say(true, "discards %s%d of %d messages", about, n, f.GetMessagesReady())
	}
}

// atTargets names the dead-letter queues that have no room for the dead letters of e.
func (c *comparison) atTargets(e *effect, from *policy.Settings) {
	route, _ := cluster.LetterRouteOf(from)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(route.Queues(c.state, c.after, c.VHost)))) {
		q := c.state.Queue(c.VHost, name)
		if q == nil {
			continue
		}
		set := &resolve(policy.QueueSettings, q.Arguments, c.after.ForQueue(name, q.Type)).set
		if set.Overflow != queue.DropHead && from.AtLeastOnce || set.Overflow == queue.BlockPublish {
			continue // they wait at their source
		}
		if over := int64(c.figures()[q.ID].GetMessagesReady()+e.DeadLettered) - set.MaxLength; set.MaxLength >= 0 && over > 0 {
			if e.say(true, "up to %d exceed the max-length of queue '%s'", over, name); !set.DeadLetters {
				e.Discarded = max(e.Discarded, uint64(over))
			}
		} else if set.MaxBytes >= 0 {
			e.say(true, "they may exceed the max-length-bytes of queue '%s'", name)
		}
	}
}

// estimate counts the messages beyond the limits of bytes and age, as if all had one size and had
// come at one rate.
func estimate(q *adminv1.Queue, set *policy.Settings) uint64 {
	ready, over := float64(q.GetMessagesReady()), 0.0
	if size := float64(max(q.GetMessageBytesReady(), q.GetStream().GetBytes())); set.MaxBytes >= 0 && size > 0 {
		over = max(0, ready*(size-float64(set.MaxBytes))/size)
	}
	if age, _ := policy.ParseAge(set.MaxAge); age > 0 { // 0 if it is not set
		first, last := q.GetStream().GetFirstTime().AsTime(), q.GetStream().GetLastTime().AsTime()
		over = max(over, ready*float64(time.Since(first).Milliseconds()-age)/float64(max(1, last.Sub(first).Milliseconds())))
	}
	return uint64(math.Ceil(min(over, ready)))
}

// later names the new ways in which the queue will lose messages.
func (c *comparison) later(e *effect, q *meta.Queue, was, will *policy.Settings) {
	old, had := cluster.LetterRouteOf(was)
	route, has := cluster.LetterRouteOf(will)
	switch {
	case had && !has:
		e.say(true, "will discard its dead letters")
	case has && (!had || old != route) && !c.Adds && !c.keepsLetters(will):
		e.say(true, "its dead letters reach no queue")
	}
	if !has && tighter(was.DeliveryLimit, will.DeliveryLimit) {
		e.say(true, "will discard a message after %d failed deliveries", will.DeliveryLimit)
	}
	if !has && tighter(was.MessageTTL, will.MessageTTL) {
		e.say(true, "will discard new messages that wait for %v", time.Duration(will.MessageTTL)*time.Millisecond)
	}
	if tighter(was.Expires, will.Expires) {
		if f := c.figuresOf(e, q); f.GetConsumers() == 0 {
			e.say(true, "will be deleted with %d messages unless it is used within %v", held(f), time.Duration(will.Expires)*time.Millisecond)
		}
	}
}
