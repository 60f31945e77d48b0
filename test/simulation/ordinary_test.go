package simulation

import (
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// ordinary returns the first scenarios without a focus that are of interest. The others only cost time.
func ordinary(count int, interesting func(scenario) bool) iter.Seq[scenario] {
	return func(yield func(scenario) bool) {
		for seed := uint64(1); count > 0; seed++ {
			if s := newScenario(seed, nil); interesting(s) {
				if count--; !yield(s) {
					return
				}
			}
		}
	}
}

func TestOrdinarySeedsTransferSnapshots(t *testing.T) {
	if !testwait.Thorough() {
		t.Skip("needs THOROUGH=1")
	}
	var sum transfers
	for s := range ordinary(40, func(s scenario) bool {
		return s.plans(shortLogs) && slices.ContainsFunc(s.Events, func(e event) bool { return e.Part == kill && e.For > 10*time.Second })
	}) {
		if sum.add(simulate(t, s, "").Transfers); sum.Metadata > 0 && sum.Replicas > 0 {
			t.Logf("up to seed %d: %v", s.Seed, sum)
			return
		}
	}
	t.Error(sum)
}

// TestFindsPlantedWithoutFocus requires that ordinary seeds find the faults that a release has had.
func TestFindsPlantedWithoutFocus(t *testing.T) {
	if !*planting {
		t.Skip("needs -planted")
	}
	for fault, c := range map[planted.Fault]struct {
		needs parts
		rules []string
	}{
		planted.StickyClock:       {parts{wrongClock}, []string{"kept"}},
		planted.ReadErrorIsDamage: {parts{readErrors}, []string{"kept", "lost"}},
		planted.ExpireInUse:       {parts{expiringQueues}, []string{"delayed job"}},
		planted.ForgetRefusals:    {parts{fullDisk, redrive}, []string{"stuck", "returned", "lost", "redrive"}},
	} {
		t.Run(string(fault), func(t *testing.T) {
			t.Parallel()
			for s := range ordinary(plantedSeeds, func(s scenario) bool {
				return !slices.ContainsFunc(c.needs, func(p part) bool { return !s.plans(p) })
			}) {
				r := simulate(t, s, "", planted.Variable+"="+string(fault))
				t.Logf("seed %d: %.400s", s.Seed, fmt.Sprint(r.Violations))
				if slices.ContainsFunc(c.rules, r.breaks) && len(simulate(t, s, "").Violations) == 0 {
					return
				}
			}
			t.Errorf("%d seeds broke none of the rules %v", plantedSeeds, c.rules)
		})
	}
}
