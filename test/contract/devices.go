package contract

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Topic has the retained messages of one publisher, and what new subscriptions got.
type Topic struct {
	Name    string
	Changes []*Change // in the order in which they were sent
	Reads   []*Read
}

// A Change is a publish that sets or deletes a retained message. It spans the wait for the answer.
type Change struct {
	Span
	Node      string
	Value     string // unique; empty for a deletion
	Confirmed bool
}

func (c *Change) String() string {
	return fmt.Sprintf("%v @%s retained %q, confirmed: %t", c.Span, c.Node, c.Value, c.Confirmed)
}

// A Read is a new subscription. It spans the wait for the retained message.
type Read struct {
	Span
	Node  string
	Value string // empty if none came
}

// CheckRetained requires that a new subscription gets the last confirmed change of its topic, or a
// later one. It takes the lock.
func (h *History) CheckRetained(t *Topic) {
	for _, r := range t.Reads {
		possible := []*Change{{}}
		for _, c := range t.Changes {
			// After a forced promotion each site has changes that the other lacks.
			apart := h.Promotion.MayLack(c.Node, c.To) && h.Promotion.Succeeds(r.Node, r.From) ||
				h.Promotion.Succeeds(c.Node, c.From) && !h.Promotion.Succeeds(r.Node, r.From)
			if c.Confirmed && c.To < r.From && !apart {
				possible = nil
			}
			if c.From <= r.To {
				possible = append(possible, c)
			}
		}
		ok := slices.ContainsFunc(possible, func(c *Change) bool { return c.Value == r.Value })
		h.Judge("retained", ok, r.Value == "" && h.missesStore(t, r), "%s has %q on %s in %v, after\n  %s", t.Name, r.Value, r.Node, r.Span, strings.Join(texts(possible), "\n  "))
	}
}

// missesStore reports whether the node of r has been cut off since before the first confirmed change of t.
// It may then not know that the vhost has an MQTT store, and "continues with what it has".
func (h *History) missesStore(t *Topic, r *Read) bool {
	first := slices.IndexFunc(t.Changes, func(c *Change) bool { return c.Confirmed })
	return first >= 0 && slices.ContainsFunc(h.Incidents, func(i *Incident) bool {
		return i.Effect&Isolate != 0 && i.strikes(r.Node) && i.From <= t.Changes[first].To && i.Overlaps(r.Span)
	})
}

// A Will is an accepted MQTT connection that has a will.
type Will struct {
	ID      string // the payload
	Node    string
	Connect Span
	Ended   time.Duration
	Revoked bool // the client has ended it with DISCONNECT
}

func (w *Will) String() string {
	return fmt.Sprintf("%s@%s connected in %v, ended at %v, revoked: %t", w.ID, w.Node, w.Connect, w.Ended, w.Revoked)
}

// willTime is how long a node may take to publish or revoke a will.
const willTime = 3 * time.Second

// WillsDue reports whether a will that must arrive has not done so yet.
func (h *History) WillsDue(q *Queue, wills []*Will, arrivals []*Delivery) bool {
	got := ByID(arrivals)
	return slices.ContainsFunc(wills, func(w *Will) bool { return !w.Revoked && got[w.ID] == nil && !h.mayLoseWill(q, w) })
}

func (h *History) nodeLost(w *Will, until time.Duration) bool {
	return h.struck(Span{w.Connect.From, until}, w.Node)
}

// mayLoseWill reports whether a will may have gone with its node, because the cluster had no majority to
// store it. Like any publish, it is also refused by a classic queue whose node is away.
func (h *History) mayLoseWill(q *Queue, w *Will) bool {
	c, sent := newChecker(h, q), Span{w.Ended, w.Ended + willTime}
	orphan := h.nodeLost(w, sent.To)
	// The node has the will until its queue has a leader.
	for _, wait := range slices.Concat(c.doubts(heldSettlement, ""), c.doubts(noLeader, "")) {
		orphan = orphan || wait.Overlaps(sent) && h.nodeLost(w, wait.To)
	}
	if orphan { // another node publishes it, once there is a majority
		sent = Span{w.Connect.From, w.Ended + recoveryWait + callTime}
	}
	return orphan && h.Disturbed(w.Connect) || !c.replicated(sent.To) && c.doubts(sentAway, w.Node).touch(sent)
}

// mayRepeatWill reports whether two nodes may have published a will by that time, or one node twice.
func (h *History) mayRepeatWill(q *Queue, w *Will, by time.Duration) bool {
	return h.nodeLost(w, by) || newChecker(h, q).doubts(heldSettlement, "").touch(Span{w.Ended, by})
}

// CheckWills requires that a will is published once, after its connection, unless the client has
// revoked it. It takes the lock.
func (h *History) CheckWills(q *Queue, wills []*Will, arrivals []*Delivery) {
	byID := ByID(arrivals)
	for _, w := range wills {
		got, end := byID[w.ID], Span{w.Ended, w.Ended + willTime}
		judge := func(ok, excused bool, what string) {
			h.Judge("will", ok, excused, "%s: %v\n  %s", what, w, strings.Join(texts(got), "\n  "))
		}
		if w.Revoked { // without a majority, only the node knows of that
			arrival := Never
			if got != nil {
				arrival = got[0].From
			}
			judge(got == nil, h.nodeLost(w, end.To) || (h.Disturbed(end) && h.nodeLost(w, arrival)), "a revoked will has arrived")
			continue
		}
		judge(got != nil, h.mayLoseWill(q, w), "a will is lost")
		if got != nil {
			judge(got[0].From >= w.Ended, h.nodeLost(w, got[0].From), "a will has arrived during its connection")
			judge(unmarked(got) <= 1, h.mayRepeatWill(q, w, got[len(got)-1].From), "a will has arrived twice")
		}
	}
}

// unmarked counts the deliveries that claim to be the first of a message.
func unmarked(list []*Delivery) (count int) {
	for _, d := range list {
		if !d.Marked {
			count++
		}
	}
	return count
}
