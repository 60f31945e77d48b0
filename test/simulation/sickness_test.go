package simulation

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestSickness requires that the others stay fast, and that they do not if a sick node is ignored.
func TestSickness(t *testing.T) {
	if !testwait.Thorough() {
		t.Skip("needs THOROUGH")
	}
	for _, p := range sicknesses {
		s := scenario{Seed: 1, Events: []event{{Part: p}}}
		if r := simulate(t, s, ""); len(r.Violations) > 0 {
			t.Errorf("%s: %v", p, r.Violations)
		}
		s.IgnoreSickness = true
		if r := simulate(t, s, ""); !r.breaks("fast confirm") || !r.breaks("fast declare") {
			t.Errorf("an ignored %s breaks only %v", p, r.Violations)
		}
	}
}
