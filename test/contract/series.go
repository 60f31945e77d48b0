package contract

import (
	"cmp"
	"fmt"
	"math"
)

// A Series has the tallies of runs with different seeds.
type Series []Tally

// Sum returns the counts of all runs.
func (s Series) Sum() (sum Tally) {
	for _, t := range s {
		sum.Add(t)
	}
	return sum
}

// The shares of their cases that rules may excuse in the long run, in percent.
const (
	maxExcused       = 50
	maxExcusedLosses = 15 // by lossRules, with a standby
)

// Upkeep is the row of a Tally for moves, drains and the like, which may fail only because of a fault.
const Upkeep = "upkeep"

// ownBounds replace maxExcused.
var ownBounds = map[string]int{
	QuorumAcks: 10,
	Upkeep:     90, // the seeds aim their faults at it
}

// lossRules are those that account for confirmed messages.
var lossRules = []string{"lost", "promoted", "rescued", "handed back", "kept", "broadcast", "lagging confirm", "token",
	"vault", "backup", "delayed job", "undo", "deployed"}

// Weaknesses describes where a series has proved too little: each of the given rules that has judged
// no case, and any rule that surely excuses more than its share.
func (s Series) Weaknesses(rules []string) []string {
	list := s.idle(rules)
	for _, rule := range sorted(s.Sum()) {
		list = append(list, s.excess(rule, cmp.Or(ownBounds[rule], maxExcused))...)
	}
	return list
}

// StandbyWeaknesses is Weaknesses for a series with a standby. Its bounds are those of the rules that a
// recovery from a disaster depends on.
func (s Series) StandbyWeaknesses(rules []string) []string {
	list := s.idle(rules)
	for _, rule := range lossRules {
		list = append(list, s.excess(rule, maxExcusedLosses)...)
	}
	if c := s.Sum()[Switched]; c.Cases == 0 || c.Excused > 0 {
		list = append(list, fmt.Sprintf("the rule %q must have cases and excuse none, but excuses %d of %d", Switched, c.Excused, c.Cases))
	}
	return list
}

func (s Series) idle(rules []string) (list []string) {
	sum := s.Sum()
	for _, rule := range rules {
		if sum[rule].Cases == 0 {
			list = append(list, fmt.Sprintf("the rule %q has judged no case", rule))
		}
	}
	return list
}

// sureErrors is by how many standard errors a share must exceed its bound. For a rule that stands
// right at its bound, chance does that in about one of 30,000 series.
const sureErrors = 4

// excess describes a share of excuses that is further above its bound than chance can explain.
//
// One fault can excuse a whole backlog, so the independent samples are the runs and not the cases. Their
// spread is measured from the bound. A run then adds at most one standard error, whatever its size,
// and it takes more than 16 runs above the bound to break it.
func (s Series) excess(rule string, percent int) []string {
	var surplus, squares float64
	for _, t := range s {
		over := float64(100*t[rule].Excused - percent*t[rule].Cases)
		surplus += over
		squares += over * over
	}
	if surplus <= sureErrors*math.Sqrt(squares) {
		return nil
	}
	c := s.Sum()[rule]
	return []string{fmt.Sprintf("the rule %q excuses %d of %d cases, which is too far over %d%% for chance", rule, c.Excused, c.Cases, percent)}
}
