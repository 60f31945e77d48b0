package contract

import (
	"testing"
	"time"
)

// TestWorkloadRules gives each rule a history that keeps it, and one that breaks it.
func TestWorkloadRules(t *testing.T) {
	at := func(second time.Duration) Span {
		return Span{second * time.Second, second*time.Second + time.Millisecond}
	}
	by := &Connection{Node: "n1"}
	sent := func() *Publish { return &Publish{Span: at(5), Message: Message{ID: "m"}, By: by, Outcome: Confirmed} }
	got := func(outcomes ...Outcome) (list []*Delivery) {
		for _, o := range outcomes {
			list = append(list, &Delivery{Span: at(6), ID: "m", By: by, Outcome: o})
		}
		return list
	}
	sighted := func(l Lifetime, second time.Duration, good, bad Presence) func(*History, bool) {
		return func(h *History, broken bool) {
			h.CheckTemporary(&Temporary{Lifetime: l, Uses: []*Use{{Begin: at(1), End: at(3)}}, Sightings: []*Sighting{{Span: at(second), Found: either(broken, good, bad)}}})
		}
	}
	will := func(revoked bool, ended time.Duration, count int) func(*History) {
		return func(h *History) {
			h.CheckWills(&Queue{Traits: Traits{Type: Quorum}}, []*Will{{ID: "m", Connect: at(1), Ended: ended * time.Second, Revoked: revoked}}, got(Acked, Acked)[:count])
		}
	}
	redriven := func(copies int, outcomes ...Outcome) func(*History) {
		return func(h *History) {
			h.CheckRedriven(&Redriven{[]*Publish{sent()}, got(outcomes...), got(Acked, Acked)[:copies]})
		}
	}
	alarmed := func(end time.Duration, told string, served bool) func(*History) {
		return func(h *History) {
			first, p := sent(), sent()
			first.Span, p.To = at(4), end*time.Second
			h.Incidents, h.Queues = []*Incident{{Span: Span{0, 8 * time.Second}, Effect: Alarm}}, []*Queue{{Publishes: []*Publish{first, p}}}
			h.CheckAlarms([]AlarmProbe{{Span: at(3), Resource: "disk", Told: told, Served: served}})
		}
	}
	pair := func(good, bad func(*History)) func(*History, bool) {
		return func(h *History, broken bool) { either(broken, good, bad)(h) }
	}
	for name, check := range map[string]func(h *History, broken bool){
		"an exclusive queue is open":  sighted(Exclusive, 2, Locked, Present),
		"an exclusive queue stays":    sighted(Exclusive, 5, Missing, Locked),
		"an auto-delete queue goes":   sighted(AutoDelete, 2, Present, Missing),
		"an auto-delete queue stays":  sighted(AutoDelete, 5, Missing, Present),
		"a queue expires early":       sighted(Expiring, 2, Present, Missing),
		"a queue does not expire":     sighted(Expiring, 5, Missing, Present),
		"a will is lost":              pair(will(false, 2, 1), will(false, 2, 0)),
		"a will comes twice":          pair(will(false, 2, 1), will(false, 2, 2)),
		"a will comes early":          pair(will(false, 2, 1), will(false, 7, 1)),
		"a revoked will comes":        pair(will(true, 2, 0), will(true, 2, 1)),
		"a redrive loses":             pair(redriven(1, Rejected, Acked), redriven(1, Rejected)),
		"a redrive repeats":           pair(redriven(1, Rejected, Acked), redriven(1, Rejected, Acked, Acked)),
		"a redrive copies":            pair(redriven(1, Rejected, Acked), redriven(2, Rejected, Acked)),
		"an alarm does not block":     pair(alarmed(9, "low on disk", true), alarmed(6, "low on disk", true)),
		"an alarm is not told":        pair(alarmed(9, "low on disk", true), alarmed(9, "", true)),
		"an alarm stops the consumer": pair(alarmed(9, "low on disk", true), alarmed(9, "low on disk", false)),
		"a queue has two owners": func(h *History, broken bool) {
			h.CheckTemporary(&Temporary{Lifetime: Exclusive, Uses: []*Use{{Begin: at(1), End: at(3)}, {Begin: either(broken, at(4), at(2)), End: at(5)}}})
		},
		"a delayed job is lost": func(h *History, broken bool) { h.CheckDelayedJobs([]*Publish{sent()}, either(broken, got(Acked), nil)) },
		"a retained message is stale": func(h *History, broken bool) {
			h.CheckRetained(&Topic{Changes: []*Change{{Span: at(1), Value: "old", Confirmed: true}, {Span: at(2), Value: "new", Confirmed: true}},
				Reads: []*Read{{Span: at(3), Value: either(broken, "new", "old")}}})
		},
	} {
		for _, broken := range []bool{false, true} {
			var h History
			if check(&h, broken); (len(h.Violations) > 0) != broken {
				t.Errorf("%s: %t, but the violations are %v", name, broken, h.Violations)
			}
		}
	}
}

func either[T any](broken bool, good, bad T) T {
	if broken {
		return bad
	}
	return good
}
