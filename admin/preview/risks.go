package preview

import "time"

// risks names the new ways in which a queue will lose messages.
func (c *comparison) risks(e *effect, b *backlog) {
	was, will := &b.was.set, &b.will.set
	old, route := routeOf(was), routeOf(will)
	switch {
	case old.set && !route.set:
		e.risk("will discard its dead letters")
	case route.set && c.rerouted(b, old, route) && len(c.routes.after(route).targets) == 0:
		e.risk("its dead letters reach no queue")
	}
	// givesUp names messages that the queue will dead-letter, unless they are sure to have a place.
	givesUp := func(format string, args ...any) {
		switch r := c.routes.after(route); {
		case will.AtLeastOnce:
		case !leadsAway(r, b.Name):
			e.risk("will discard "+format, args...)
		case !r.OneOf:
			e.risk("may discard "+format, args...)
		}
	}
	if tighter(was.DeliveryLimit, will.DeliveryLimit) {
		givesUp("a message after %d failed deliveries", will.DeliveryLimit)
	}
	if tighter(was.MessageTTL, will.MessageTTL) {
		givesUp("new messages that wait for %v", time.Duration(will.MessageTTL)*time.Millisecond)
	}
	if b.newlyExpires() {
		e.risk("will be deleted with its messages unless it is used within %v", time.Duration(will.Expires)*time.Millisecond)
	}
	if !b.moved {
		return
	}
	// The rest needs no warning if an operator sets it, but nobody expects it of a move.
	if limitsOf(will).shrinks(limitsOf(was)) {
		givesUp("its oldest messages when it is full")
	}
	if tighter(limitsOf(was).age, limitsOf(will).age) {
		e.risk("will discard messages that are older than %s", will.MaxAge)
	}
	if was.AtLeastOnce && !will.AtLeastOnce && route.set {
		e.risk("will discard the dead letters that no queue takes")
	}
	if b.newlyDeduplicates() {
		e.risk("will discard duplicates")
	}
}
