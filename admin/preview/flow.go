package preview

import (
	"slices"
)

// discardCount is a number of discarded messages.
type discardCount struct {
	n    uint64
	upTo bool // n is an upper bound; never set for 0
}

func discardsOf(n uint64, exact bool) discardCount { return discardCount{n, n > 0 && !exact} }

func (t discardCount) plus(u discardCount) discardCount {
	return discardCount{min(t.n+u.n, countless), t.upTo || u.upTo}
}

// orLost bounds the discard count of n messages of which each is either lost at once, or goes on to
// cost its part of t. A later message never costs less than an earlier one, because queues only
// fill up. So no mixture is worse than the worse of the two extremes.
func (t discardCount) orLost(n uint64) discardCount { return discardsOf(max(t.n, n), false) }

// letters are dead letters on their way.
type letters struct {
	load
	exact  bool // so many take this way
	kept   bool // their sender keeps those that are refused
	forked bool // each message that has left the source may have become several
}

// maxWork bounds the queues that a flow visits, and those that a router remembers. The number of
// paths can grow exponentially. Beyond it, bounds get wider.
const maxWork = 1_000_000

// flow follows dead letters from queue to queue, in bulk. It charges each loss to the source that has
// set it off. If several sources fill one queue, the later ones are charged.
type flow struct {
	*comparison
	atStake uint64 // the messages of all queues that give up any
	work    int
	floods  map[*reach]bool

	source *source // the one that is being drained
	late   bool    // its messages come when the change is complete
}

// drain finds out what becomes of the messages that s gives up.
func (f *flow) drain(s *source) {
	own := s.content()
	f.source, f.late = s, s.moved && own.n == f.Moved[s.Name].Messages
	if s.own.n > 0 {
		s.lost = f.send(s.backlog, s.own.under, letters{load: load{s.own.n, own.bytes}, exact: s.own.exact})
		s.passes = slices.ContainsFunc(f.reaches(s.own.under), func(r *reach) bool { return leadsAway(r, s.Name) })
	}
	released := s.releases && own.letters.n > 0
	if released {
		lost := f.send(s.backlog, s.stages, letters{load: own.letters})
		if s.ever(func(l limits) bool { return !l.keeps }) { // they may wait for the target of an earlier route
			s.blame("it stops keeping %d dead letters", own.letters.n)
			lost = lost.orLost(own.letters.n)
		}
		s.lost = s.lost.plus(lost)
	}
	if s.ends {
		f.stake(s.backlog)
		s.lost = s.lost.plus(discardsOf(own.n+own.letters.n, s.deleted && s.own.n == 0 && !released))
	}
}

// stake notes that messages of b may be among the discarded ones.
func (f *flow) stake(b *backlog) {
	if !b.staked {
		b.staked = true
		f.atStake += b.content().n + b.content().letters.n
	}
}

// reaches returns where a queue can send dead letters in some stages. A node has the new routes before
// any of its queues has the new settings, so only the old settings can meet the old routes.
func (f *flow) reaches(stages []stage) (list []*reach) {
	add := func(r *reach) {
		if !slices.Contains(list, r) {
			list = append(list, r)
		}
	}
	for _, s := range stages {
		add(f.routes.after(s.route))
		if s.taken&applied == 0 && !f.late {
			add(f.routes.before(s.route))
		}
	}
	return list
}

// leadsAway reports whether r has a target other than the queue from. The broker drops a message
// that overflows or expires into its own queue.
func leadsAway(r *reach, from string) bool {
	return slices.ContainsFunc(r.targets, func(name string) bool { return name != from })
}

// send routes what a queue gives up in one of some stages.
func (f *flow) send(from *backlog, under []stage, l letters) (lost discardCount) {
	f.stake(from)
	if f.work > maxWork || f.ctx.Err() != nil {
		f.source.blame("its dead letters take too many ways to follow")
		return f.flood(from)
	}
	l.kept = !slices.ContainsFunc(under, func(s stage) bool { return !s.keeps })
	var targets []string
	mayMiss := false
	for _, r := range f.reaches(under) {
		targets = append(targets, r.targets...)
		mayMiss = f.mayMiss(from, r, l.kept) || mayMiss
		l.exact = l.exact && !r.Tapped
	}
	f.work += len(targets)
	slices.Sort(targets)
	targets = slices.DeleteFunc(slices.Compact(targets), func(name string) bool { return name == from.Name })
	if len(targets) == 0 && mayMiss {
		return discardsOf(l.n, l.exact)
	}
	// With several targets, a message that one of them loses may live on in another.
	l.forked = l.forked || len(targets) > 1
	l.exact = l.exact && !l.forked && !mayMiss
	from.draining = true
	for _, name := range targets {
		lost = lost.plus(f.arrive(f.backlog(name), l))
	}
	from.draining = false
	if mayMiss {
		return lost.orLost(l.n)
	}
	return lost
}

// mayMiss reports whether a dead letter may be dropped for want of a target.
func (f *flow) mayMiss(from *backlog, r *reach, kept bool) bool {
	unrouted, circles := !r.OneOf && !kept, false
	for _, name := range r.targets {
		if !r.Queues[name] && (unrouted || circles) {
			continue // its past would change nothing, and costs a call
		}
		if f.mayHaveDiedIn(f.backlog(name), from) {
			circles = true
		} else if r.Queues[name] {
			return false
		}
	}
	switch {
	case r == nowhere:
	case unrouted && f.routes.after(routeOf(&from.will.set)).OneOf:
		f.source.blame("the dead letters of queue '%s' may leave before their route is complete", from.Name)
	case unrouted:
		f.source.blame("the dead letters of queue '%s' may reach no queue", from.Name)
	case circles:
		f.source.blame("the dead letters of queue '%s' may go in a circle", from.Name)
	default:
		return false
	}
	return true
}

// mayHaveDiedIn reports whether holder may have dead letters of b. The broker does not send them back.
func (f *flow) mayHaveDiedIn(b, holder *backlog) bool {
	seen := map[*reach]bool{}
	for todo := []string{b.Name}; len(todo) > 0; todo = todo[1:] {
		if todo[0] == holder.Name || f.work > maxWork {
			return true
		}
		for _, r := range f.reaches(f.backlog(todo[0]).stages) {
			if !seen[r] {
				seen[r] = true
				todo = append(todo, r.targets...)
				f.work += len(r.targets)
			}
		}
	}
	return b.deadLettered() // by a route that is gone
}

// arrive adds dead letters to b, and follows what that pushes out.
func (f *flow) arrive(b *backlog, l letters) discardCount {
	switch {
	case b.draining && l.forked: // each lap of the circle may push out more
		return f.flood(b)
	case b.draining: // all queues of the circle are full
		return discardsOf(l.n, false)
	}
	used := b.content().figures.GetConsumers() > 0
	fickle := true
	switch {
	case b.deleted:
		f.source.blame("queue '%s' is deleted", b.Name)
	case b.will.set.Expires >= 0 && !used:
		f.source.blame("queue '%s' expires", b.Name)
	case b.will.set.Deduplication() != nil:
		f.source.blame("queue '%s' drops duplicates", b.Name)
	default:
		fickle = false
	}
	b.arrived = b.arrived.plus(l.load)
	b.unsure = b.unsure || !l.exact || used || fickle
	if !l.kept {
		b.unkept = min(b.unkept+l.n, countless)
	}
	lost := f.overflow(b, l)
	if fickle {
		lost = lost.plus(discardsOf(l.n, false))
	}
	return lost
}

// overflow follows what b gives up or refuses after the arrival of l.
func (f *flow) overflow(b *backlog, l letters) (lost discardCount) {
	x := b.shed()
	if x.n == 0 {
		return lost
	}
	refused := min(x.n, b.unkept) // kept letters wait, but may take the room of others
	refuses := refused > 0 && slices.ContainsFunc(x.under, stage.refuses)
	passes := slices.ContainsFunc(x.under, func(s stage) bool { return s.timed() || (s.bounded() && !s.refuses()) })
	if passes {
		out := load{x.n, b.content().plus(b.arrived).bytes}
		lost = f.send(b, x.under, letters{load: out, exact: x.exact, forked: l.forked || x.n > l.n})
	}
	switch {
	case refuses && passes:
		lost = lost.orLost(x.n)
	case refuses:
		lost = discardsOf(refused, x.exact)
	}
	switch {
	case lost.n == 0:
	case b.ever(limits.timed):
		f.source.blame("messages expire in queue '%s'", b.Name)
	case lost.upTo:
		f.source.blame("queue '%s' may be full", b.Name)
	default:
		f.source.blame("queue '%s' is full", b.Name)
	}
	// Under a limit of bytes, one message can push out any number.
	if lost.n > 0 && b.content().uncounted && b.ever(func(l limits) bool { return l.drops() && l.bytes >= 0 }) {
		f.source.effect.Uncounted = true
	}
	return lost
}

// flood gives up counting: all messages that dead letters of b can push out are at stake.
func (f *flow) flood(b *backlog) discardCount {
	f.stake(b)
	for _, r := range f.reaches(b.stages) {
		if f.floods[r] {
			continue
		}
		f.floods[r] = true
		for _, name := range r.targets {
			if next := f.backlog(name); next.ever(limits.bounded) || next.ever(limits.timed) {
				f.source.effect.Uncounted = f.source.effect.Uncounted || next.content().uncounted
				f.flood(next)
			}
		}
	}
	return discardsOf(countless, false)
}
