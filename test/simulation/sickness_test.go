package simulation

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestSickness requires that the others stay fast, and that they do not if a sick network is ignored.
// A sick disk must not slow them even then, because a leader need not be among those that have synced.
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
		switch r := simulate(t, s, ""); {
		case p == sickDisk && len(r.Violations) > 0:
			t.Errorf("an ignored %s: %v", p, r.Violations)
		case p == sickNetwork && (!r.breaks("fast confirm") || !r.breaks("fast declare")):
			t.Errorf("an ignored %s breaks only %v", p, r.Violations)
		}
	}
}
