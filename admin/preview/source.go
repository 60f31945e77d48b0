package preview

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// source is a queue that gives up messages because of the change itself.
type source struct {
	*backlog
	effect   *effect
	own      excess
	releases bool // the dead letters that it keeps may move
	ends     bool // it may lose all without dead-lettering, as when it is deleted

	// flow.drain sets the rest.
	lost   discardCount
	passes bool     // some of own may reach a queue
	causes []string // of the losses of dead letters
}

// maxCauses bounds source.causes.
const maxCauses = 3

func (s *source) blame(format string, args ...any) {
	if len(s.causes) == maxCauses {
		return
	}
	if cause := fmt.Sprintf(format, args...); !slices.Contains(s.causes, cause) {
		s.causes = append(s.causes, cause)
	}
}

// sourceOf returns nil if b gives up nothing on its own.
func (c *comparison) sourceOf(b *backlog, e *effect) *source {
	was, will := limitsOf(&b.was.set), limitsOf(&b.will.set)
	shrinks := b.ever(func(l limits) bool { return l.shrinks(was) })
	if b.moved { // they come when the change is complete, and wait for room
		shrinks = will.shrinks(was)
	}
	expires := c.expiresOtherwise(b, was, will)
	ages := b.ever(func(l limits) bool { return tighter(was.age, l.age) })
	s := &source{backlog: b, effect: e, releases: was.keeps && !b.moved && c.releases(b, was.route),
		ends: b.deleted || b.newlyExpires() || b.newlyDeduplicates()}
	if !shrinks && !expires && !ages && !s.releases && !s.ends {
		return nil
	}
	own := b.content()
	if own.uncounted {
		e.Uncounted = true
		if b.deleted {
			c.deletes(e, b.Queue)
			return nil
		}
		e.cost("may discard up to all of its messages, which cannot be counted while it is down")
	}
	if shrinks {
		s.own = b.shed()
		// A restore may have left it above its old limit, and it keeps that surplus.
		s.own.exact = s.own.exact && !(was.drops() && exceeds(own.n, was.length))
	}
	if expires || (ages && b.ever(own.olderThan)) {
		s.own = excess{n: own.n, under: b.stages}
		if !shrinks {
			s.own.under = b.stages[len(b.stages)-1:]
		}
	}
	if own.n+own.letters.n == 0 {
		return nil
	}
	// Looking for the targets of b may have made another backlog of it, which has no books yet.
	c.backlogs[b.Name] = b
	return s
}

// expiresOtherwise reports whether the present messages may expire sooner, or to another place.
func (c *comparison) expiresOtherwise(b *backlog, was, will limits) bool {
	// A new TTL spares waiting messages, but not those that have yet to move. An upgrade counts them
	// too, because it must not bring a limit into force unasked on a queue that has a backlog.
	if (b.moved || c.Rules != nil) && (tighter(was.ttl, will.ttl) || tighter(was.age, will.age)) {
		return true
	}
	if was.ttl >= 0 && b.will.set.DeliveryRate.Below(b.was.set.DeliveryRate) { // they wait longer
		return true
	}
	return was.ttl >= 0 && was.route.set && c.rerouted(b, was.route, will.route)
}

// rerouted reports whether the dead letters of b end up elsewhere after the change.
func (c *comparison) rerouted(b *backlog, was, will route) bool {
	if was != will || b.moved || !c.reroutes {
		return was != will || c.Moved[b.Name].Rerouted
	}
	return c.routes.before(was).differs(c.routes.after(will))
}

// releases reports whether the change affects the dead letters that b keeps for the route r.
func (c *comparison) releases(b *backlog, r route) bool {
	after := c.routes.after(r)
	switch {
	case b.ever(func(l limits) bool { return !l.keeps || l.route != r }):
	case c.reroutes && c.routes.before(r).differs(after):
	case after.AnyQueue: // too many targets to look at for each queue
		return b.content().letters.n > 0
	default:
		return slices.ContainsFunc(after.targets, func(name string) bool { return c.backlog(name).varies() })
	}
	return true
}

// newlyExpires reports whether b is unused, and will be deleted for that sooner than before. Moved
// messages may outstay the consumers that ask for them.
func (b *backlog) newlyExpires() bool {
	return tighter(b.was.set.Expires, b.will.set.Expires) && (b.moved || b.content().figures.GetConsumers() == 0)
}

// newlyDeduplicates reports whether b may drop moved messages that their old queue has kept.
func (b *backlog) newlyDeduplicates() bool {
	return b.was.set.Deduplication() == nil && b.will.set.Deduplication() != nil
}

// olderThan reports whether a stream has messages beyond the age limit of l.
func (c content) olderThan(l limits) bool {
	return l.age >= 0 && time.Since(c.figures.GetStream().GetFirstTime().AsTime()).Milliseconds() >= l.age
}

// estimate counts the messages beyond the limits of bytes and age, as if all had one size and had
// come at one rate.
func (c content) estimate(l limits) uint64 {
	share := 0.0
	if exceeds(c.bytes, l.bytes) {
		share = 1 - float64(l.bytes)/float64(c.bytes)
	}
	if s := c.figures.GetStream(); s != nil && c.olderThan(l) {
		first, last := s.GetFirstTime().AsTime(), s.GetLastTime().AsTime()
		share = max(share, float64(time.Since(first).Milliseconds()-l.age)/float64(max(1, last.Sub(first).Milliseconds())))
	}
	n := uint64(math.Round(float64(c.n) * min(share, 1)))
	if n > 0 && exceeds(c.n, l.length) {
		n = max(n, c.n-uint64(l.length))
	}
	return n
}

// describe completes the effect of s. No more than atStake messages can be discarded.
func (c *comparison) describe(s *source, atStake uint64) {
	e, own, will := s.effect, s.content(), limitsOf(&s.will.set)
	e.Discarded, e.UpTo = min(s.lost.n, atStake), s.lost.upTo
	part := fmt.Sprintf("%s of %d messages", figure(s.own.n, !s.own.exact), own.n)
	if guess := own.estimate(will); guess > 0 && guess < s.own.n {
		part += fmt.Sprintf(" (about %d if they are alike)", guess)
	}
	if n, _ := s.beyond(will); n == 0 && !will.timed() && s.was.set.MessageTTL < 0 {
		part += " under settings that apply only during the change"
	}
	if s.passes {
		e.DeadLettered = s.own.n
		e.cost("dead-letters %s", part)
	}
	switch {
	case e.Discarded == 0:
	case s.deleted:
		c.deletes(e, s.Queue)
	case !s.passes && !s.ends && e.Discarded == s.own.n && e.UpTo != s.own.exact:
		e.cost("discards %s", part)
	case len(s.causes) == 0:
		e.cost("discards %s messages", figure(e.Discarded, e.UpTo))
	default:
		e.cost("discards %s messages, because %s", figure(e.Discarded, e.UpTo), strings.Join(s.causes, ", and "))
	}
}
