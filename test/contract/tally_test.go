package contract

import "testing"

func TestOnlyAFailedCaseNeedsItsExcuse(t *testing.T) {
	var h History
	h.Judge("rule", true, false, "sound")
	h.Judge("rule", true, true, "sound amid a fault")
	h.Judge("rule", false, true, "excused")
	h.Judge("rule", false, false, "broken")
	sum := Series{h.Tally, h.Tally}.Sum()
	if want := (Count{Cases: 8, Excused: 4, Needed: 2}); sum["rule"] != want {
		t.Errorf("got %+v, want %+v", sum["rule"], want)
	}
}
