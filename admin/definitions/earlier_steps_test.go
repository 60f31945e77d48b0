package definitions

import (
	"fmt"
	"testing"
)

func TestReportHasTheStepsOfAnEarlierAttempt(t *testing.T) {
	step := func(a Action, name string) Step { return Step{Action: a, Kind: Queues, Name: name} }
	earlier := Plan{step(Unchanged, "same"), step(Create, "made"), step(Update, "altered"), step(Create, "late"),
		step(Create, "taken"), step(Delete, "gone"), step(Delete, "left")}
	r := Report{Counts: Counts{Unchanged: 3, Create: 1, Conflict: 1, Delete: 1}, Plan: Plan{step(Unchanged, "same"),
		step(Unchanged, "made"), step(Unchanged, "altered"), step(Create, "late"), step(Conflict, "taken"), step(Delete, "left")}}
	r.addEarlier(earlier, true)
	var got string
	for _, s := range r.Plan {
		got += fmt.Sprint(marks[s.Action], s.Name, " ")
	}
	if want := (Counts{Unchanged: 1, Create: 2, Update: 1, Conflict: 1, Delete: 2}); r.Counts != want || got != "=same +made ~altered +late !taken -left -gone " {
		t.Errorf("the report has %s and %+v, want %+v", got, r.Counts, want)
	}
}
