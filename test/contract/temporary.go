package contract

import (
	"fmt"
	"slices"
	"time"
)

// A Lifetime says what ends a temporary queue.
type Lifetime string

// The lifetimes.
const (
	Exclusive  Lifetime = "exclusive"   // it ends with the connection that declared it
	AutoDelete Lifetime = "auto-delete" // it ends with its last consumer
	Expiring   Lifetime = "expiring"    // it ends some time after its last declare
)

// Temporary is what clients have seen of the queues that had one name, one after the other.
type Temporary struct {
	VHost, Name string
	Lifetime    Lifetime
	Uses        []*Use
	Sightings   []*Sighting
	Takeovers   []time.Duration // when a queue of that name got an engine
}

// A Use keeps a temporary queue alive: it is the owner's connection, a consumer, or a declare.
type Use struct {
	Node string
	Home string // the node of the queue, if it is known
	// Begin spans the request for it. End spans the request that ends it, or the time in which the
	// declare runs out.
	Begin, End Span
	Err        error // of the first request
}

func (u *Use) String() string {
	return fmt.Sprintf("a use through %s that began in %v and ended in %v: %v", u.Node, u.Begin, u.End, u.Err)
}

// A Presence is an answer to the question whether a queue exists.
type Presence string

// The answers.
const (
	Missing Presence = "missing"
	Present Presence = "present"
	Locked  Presence = "locked" // it belongs to another connection
)

// A Sighting is a look at a temporary queue by a client that does not use it.
type Sighting struct {
	Span
	Node  string
	Found Presence
}

// DeletionTime is how long a healthy cluster may take to delete a queue that has lost its last use.
const DeletionTime = time.Second

// returnTime is how long an auto-delete or expiring queue waits for the clients of a node that is back.
const returnTime = 10 * time.Second

// CheckTemporary requires that a queue exists while it is used, and goes afterwards. It takes the lock.
func (h *History) CheckTemporary(t *Temporary) {
	rule, there := string(t.Lifetime), Present
	if t.Lifetime == Exclusive {
		there = Locked
	}
	for _, s := range t.Sightings {
		var last *Use
		idle := true
		for _, u := range t.Uses {
			idle = idle && !s.Overlaps(Span{u.Begin.From, u.End.To + DeletionTime})
			if u.Err == nil && u.End.To < s.From && (last == nil || u.End.To > last.End.To) {
				last = u
			}
			if u.Err == nil && u.Begin.To <= s.From && s.To < u.End.From {
				h.Judge(rule, s.Found == there, h.mayLose(t, u, s) && !h.outlasts(t, u, s), "%s is %s on %s in %v, during %v", t.Name, s.Found, s.Node, s.Span, u)
			}
		}
		if idle && last != nil {
			h.Judge(rule+" ends", s.Found == Missing, h.mayLinger(t, last, s), "%s is %s on %s in %v, after %v", t.Name, s.Found, s.Node, s.Span, last)
		}
	}
	for _, u := range t.Uses {
		switch {
		case t.Lifetime == Expiring:
			h.Judge(rule, u.Err == nil, h.Troubled(u.Begin), "a declare of %s has failed: %v", t.Name, u)
		case t.Lifetime == Exclusive && u.Err == nil:
			owned := Span{u.Begin.To, u.End.From}
			shared := slices.ContainsFunc(t.Uses, func(o *Use) bool {
				return o != u && o.Err == nil && owned.From <= o.Begin.To && o.Begin.To < owned.To
			})
			h.Judge(rule, !shared, h.struck(owned, u.Node), "%s got another owner during %v", t.Name, u)
		}
	}
}

// mayLinger reports whether a fault may keep a queue until s, although its last use has ended.
func (h *History) mayLinger(t *Temporary, last *Use, s *Sighting) bool {
	since := Span{last.Begin.From, s.To}
	if h.Troubled(since) || h.During(since, Slow|Alarm) {
		return true
	}
	lately := Span{s.From - returnTime, s.To}
	switch t.Lifetime {
	case AutoDelete: // it waits for the consumers that it had before a fault or a move
		// A consumer that leaves within returnTime after the fault is awaited for as long again.
		lately.From = max(lately.From-returnTime, t.Uses[0].Begin.From)
		if h.Troubled(lately) || h.leftInDoubt(last, s) || h.movedOnRequest(t.VHost+"/"+t.Name, lately) {
			return true
		}
	case Expiring: // its expiry starts again with each leader
		if tookOver(t.Takeovers, Span{last.Begin.To + travelTime, s.To}) || h.awaitsUnknown(t, s) || h.awaitsTurn(last, s) {
			return true
		}
	case Exclusive:
		return false
	}
	return h.AwaitsClients(s.Span)
}

// leftInDoubt reports whether a queue still waits at s for a consumer that has left soon after its node
// was heard again. That also holds for a queue that is younger than the fault.
func (h *History) leftInDoubt(last *Use, s *Sighting) bool {
	return s.From <= last.End.To+returnTime+DeletionTime && slices.ContainsFunc(h.Incidents, func(i *Incident) bool {
		return i.Effect&splits != 0 && i.strikes(last.Node) && last.End.Overlaps(Span{i.From, i.To + time.Second + returnTime})
	})
}

// awaitsUnknown reports whether t may still count as used at s, because it has got a leader since a node
// fell silent. That leader looks once a second whether the time for the node's clients is over.
func (h *History) awaitsUnknown(t *Temporary, s *Sighting) bool {
	return slices.ContainsFunc(h.Incidents, func(i *Incident) bool {
		return i.Effect&splits != 0 && s.From-returnTime-time.Second-DeletionTime <= i.To && tookOver(t.Takeovers, Span{i.From, s.To})
	})
}

// awaitsTurn reports whether an expiring queue may still hold dead letters at s. A node that counts as slow
// "routes its dead letters only about every 5 s".
func (h *History) awaitsTurn(last *Use, s *Sighting) bool {
	const turnEvery = 5 * time.Second
	return s.From <= last.End.To+turnEvery+DeletionTime && h.During(Span{last.Begin.From - slowVerdict, s.To}, Sicken)
}

// AwaitsClients reports whether a node that was unfit may still keep its unused queues during s.
func (h *History) AwaitsClients(s Span) bool { return h.During(Span{s.From - returnTime, s.To}, Stall) }

// mayLose reports whether a fault may hide a queue from s in spite of u. A node that is cut off, is leaving,
// or whose disk hangs, may not know of the queue.
// Exclusive and auto-delete queues also go with their node or its clients.
func (h *History) mayLose(t *Temporary, u *Use, s *Sighting) bool {
	since := Span{u.Begin.From, s.To}
	switch t.Lifetime {
	case Exclusive:
		return h.struck(since, u.Node, s.Node)
	case AutoDelete:
		if u.Home == "" || tookOver(t.Takeovers, Span{u.Begin.To + 1, s.To}) { // it may live on any node
			return h.Troubled(since)
		}
		return h.struck(since, u.Node, s.Node, u.Home)
	}
	return h.During(since, Isolate|Cut, u.Node, s.Node) || h.During(s.Span, Stall, s.Node) ||
		slices.ContainsFunc(h.Incidents, func(i *Incident) bool { return i.Effect&Stop != 0 && i.strikes(s.Node) && i.Overlaps(s.Span) })
}

// CheckDelayedJobs requires that each confirmed job has arrived. The caller lists those that had the
// time to expire before their queue could. It takes the lock.
func (h *History) CheckDelayedJobs(jobs []*Publish, arrivals []*Delivery) {
	got := ByID(arrivals)
	for _, p := range jobs {
		if p.Outcome == Confirmed { // a TTL follows the wall clock, and the expiry of a queue does not
			h.Judge("delayed job", got[p.ID] != nil, h.During(Span{p.From, p.To + p.TTL}, ClockJump), "it has gone with its queue: %v", p)
		}
	}
}
