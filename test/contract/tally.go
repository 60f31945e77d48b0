package contract

import (
	"fmt"
	"strings"
)

// A Count says how much a rule has proved.
type Count struct {
	Cases   int // to which the rule applies
	Excused int // of those, the cases that have passed by an excuse, or would have whatever the broker did
	Needed  int // of those, the cases that would have failed without the excuse
}

// A Tally has the counts of each rule.
type Tally map[string]Count

func (t *Tally) count(rule string, ok, excused bool) {
	c := Count{Cases: 1}
	if excused {
		c.Excused = 1
	}
	if excused && !ok {
		c.Needed = 1
	}
	t.add(rule, c)
}

func (t *Tally) add(rule string, c Count) {
	if c.Cases == 0 {
		return
	}
	if *t == nil {
		*t = Tally{}
	}
	sum := (*t)[rule]
	(*t)[rule] = Count{sum.Cases + c.Cases, sum.Excused + c.Excused, sum.Needed + c.Needed}
}

// Add adds the counts of another run.
func (t *Tally) Add(other Tally) {
	for rule, c := range other {
		t.add(rule, c)
	}
}

func (t Tally) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-24s %9s %9s %6s %9s\n", "rule", "judged", "excused", "", "needed")
	for _, rule := range sorted(t) {
		c := t[rule]
		fmt.Fprintf(&b, "%-24s %9d %9d %5.1f%% %9d\n", rule, c.Cases-c.Excused, c.Excused, 100*float64(c.Excused)/float64(c.Cases), c.Needed)
	}
	return b.String()
}
