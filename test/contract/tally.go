package contract

import (
	"fmt"
	"strings"
)

// A Count says how much a rule has proved.
type Count struct {
	Cases   int // to which the rule applies
	Excused int // of those, the cases that would have passed whatever the broker did
}

// A Tally has the counts of each rule.
type Tally map[string]Count

func (t *Tally) count(rule string, excused bool) {
	c := Count{Cases: 1}
	if excused {
		c.Excused = 1
	}
	t.add(rule, c)
}

func (t *Tally) add(rule string, c Count) {
	if *t == nil {
		*t = Tally{}
	}
	sum := (*t)[rule]
	(*t)[rule] = Count{sum.Cases + c.Cases, sum.Excused + c.Excused}
}

// Add adds the counts of another run.
func (t *Tally) Add(other Tally) {
	for rule, c := range other {
		t.add(rule, c)
	}
}

// Weaknesses describes where a series has proved too little: each of the given rules that has judged
// no case, and any rule that excuses half of its cases. For QuorumAcks the bound is a tenth.
func (t Tally) Weaknesses(rules []string) []string {
	list := t.idle(rules)
	for _, rule := range sorted(t) {
		c, percent := t[rule], 50
		if rule == QuorumAcks {
			percent = 10
		}
		if 100*c.Excused >= percent*c.Cases {
			list = append(list, fmt.Sprintf("the rule %q excuses %d of %d cases, and must stay under %d%%", rule, c.Excused, c.Cases, percent))
		}
	}
	return list
}

// lossRules are those that account for confirmed messages.
var lossRules = []string{"lost", "promoted", "rescued", "handed back", "kept", "broadcast", "lagging confirm", "token",
	"vault", "backup", "delayed job", "undo"}

// maxExcusedLosses is the share of its cases that such a rule may excuse with a standby, in percent.
const maxExcusedLosses = 15

// StandbyWeaknesses is Weaknesses for a series with a standby. Its bounds are those of the rules that a
// recovery from a disaster depends on.
func (t Tally) StandbyWeaknesses(rules []string) []string {
	list := t.idle(rules)
	for _, rule := range lossRules {
		if c := t[rule]; 100*c.Excused > maxExcusedLosses*c.Cases {
			list = append(list, fmt.Sprintf("the rule %q excuses %d of %d cases, which is over %d%%", rule, c.Excused, c.Cases, maxExcusedLosses))
		}
	}
	if c := t[Switched]; c.Cases == 0 || c.Excused > 0 {
		list = append(list, fmt.Sprintf("the rule %q must have cases and excuse none, but excuses %d of %d", Switched, c.Excused, c.Cases))
	}
	return list
}

func (t Tally) idle(rules []string) (list []string) {
	for _, rule := range rules {
		if t[rule].Cases == 0 {
			list = append(list, fmt.Sprintf("the rule %q has judged no case", rule))
		}
	}
	return list
}

func (t Tally) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-24s %9s %9s\n", "rule", "judged", "excused")
	for _, rule := range sorted(t) {
		c := t[rule]
		fmt.Fprintf(&b, "%-24s %9d %9d %5.1f%%\n", rule, c.Cases-c.Excused, c.Excused, 100*float64(c.Excused)/float64(c.Cases))
	}
	return b.String()
}
