package contract

import (
	"slices"
	"testing"
	"time"
)

// TestDeployedRules plants a history for each rule, and one just beyond each tolerance. A file moves a key
// from the queues a and b to c, between the seconds 10 and 11.
func TestDeployedRules(t *testing.T) {
	const before, during, after = 5 * time.Second, 10500 * time.Millisecond, 15 * time.Second
	isolation := &Incident{Span: Span{8 * time.Second, 20 * time.Second}, Effect: Isolate}
	crash := &Incident{Span: isolation.Span, Effect: Crash}
	reset := &Incident{Span: Span{during, during}, Effect: Reset}
	for name, c := range map[string]struct {
		at          time.Duration
		found       []string
		export      []string
		stepwise    bool
		unconfirmed bool
		incidents   []*Incident
		removed     map[string]time.Duration
		breaks      string
	}{
		"the old routes":               {at: during, found: []string{"a", "b"}, export: []string{"old"}},
		"the new routes":               {at: during, found: []string{"c"}, export: []string{"new"}},
		"both":                         {at: during, found: []string{"a", "b", "c"}, breaks: "one topology"},
		"half of the old ones":         {at: during, found: []string{"a"}, breaks: "one topology"},
		"neither":                      {at: during, breaks: "deployed"},
		"the new ones too early":       {at: before, found: []string{"c"}, breaks: "one topology"},
		"the old ones too late":        {at: after, found: []string{"a", "b"}, breaks: "one topology"},
		"the old ones when cut off":    {at: after, found: []string{"a", "b"}, incidents: []*Incident{isolation}},
		"the old ones after a crash":   {at: after, found: []string{"a", "b"}, incidents: []*Incident{crash}, breaks: "one topology"},
		"the old ones after a reset":   {at: after, found: []string{"a", "b"}, incidents: []*Incident{reset}, breaks: "one topology"},
		"a reset of the last link":     {at: after, found: []string{"a", "b"}, incidents: []*Incident{crash, reset}},
		"both when cut off":            {at: after, found: []string{"a", "c"}, incidents: []*Incident{isolation}, breaks: "one topology"},
		"half without a confirm":       {at: during, found: []string{"a"}, unconfirmed: true},
		"both without a confirm":       {at: during, found: []string{"a", "c"}, unconfirmed: true, breaks: "one topology"},
		"both in steps":                {at: during, found: []string{"a", "c"}, export: []string{"new", "old"}, stepwise: true},
		"neither in steps":             {at: during, stepwise: true, breaks: "deployed"},
		"both after the steps":         {at: after, found: []string{"a", "c"}, stepwise: true, breaks: "one topology"},
		"gone with its queue":          {at: during, found: []string{"a"}, removed: map[string]time.Duration{"b": 9 * time.Second}},
		"gone before its queue":        {at: before, found: []string{"a"}, removed: map[string]time.Duration{"b": 9 * time.Second}, breaks: "one topology"},
		"half a file after a crash":    {at: during, found: []string{"c"}, export: []string{"new", "old"}, incidents: []*Incident{crash}, breaks: "whole file"},
		"an answered file is gone":     {at: after, found: []string{"c"}, export: []string{"old"}, breaks: "whole file"},
		"the steps have left an error": {at: after, found: []string{"c"}, export: []string{"new", "old"}, stepwise: true, breaks: "whole file"},
	} {
		span := Span{c.at, c.at + time.Millisecond}
		d := &Deployed{
			Topologies: []*Topology{
				{Routes: map[string][]string{"k": {"a", "b"}}, Objects: []string{"old"}},
				{Span: Span{10 * time.Second, 11 * time.Second}, Routes: map[string][]string{"k": {"c"}}, Objects: []string{"new"}, Stepwise: c.stepwise},
			},
			Publishes:  []*Publish{{Span: span, Message: Message{ID: "m", Key: "k"}, By: new(Connection), Outcome: either(c.unconfirmed, Confirmed, Open)}},
			Deliveries: map[string]*[]*Delivery{},
			Removed:    c.removed,
		}
		for _, queue := range c.found {
			d.Deliveries[queue] = &[]*Delivery{{ID: "m"}}
		}
		if c.export != nil {
			d.Exports = []*Export{{Span: span, Objects: c.export}}
		}
		h := History{Incidents: c.incidents}
		h.CheckDeployed(d)
		var broken []string
		for _, v := range h.Violations {
			broken = append(broken, v.Rule)
		}
		if !slices.Equal(broken, either(c.breaks != "", nil, []string{c.breaks})) {
			t.Errorf("%s: got %v, want a violation of %q", name, h.Violations, c.breaks)
		}
	}
}
