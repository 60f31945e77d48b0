package simulation

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/planted"
)

// planting is set by ".ci/run planted". A build tag on this file would make vet and staticcheck
// analyze the whole broker a second time.
var planting = flag.Bool("planted", false, "look for the planted faults; needs -tags planted")

// plantedSeeds is so far above what a fault needs that chance cannot fail the test.
const plantedSeeds = 250

// TestFindsPlanted requires that random scenarios around each fault break the rule that it should.
func TestFindsPlanted(t *testing.T) {
	if !*planting {
		t.Skip("needs -planted")
	}
	for fault, c := range map[planted.Fault]struct {
		focus parts
		rules []string
	}{
		planted.ConfirmEarly:     {parts{classic, killAll}, []string{"lost"}},
		planted.ApplyEarly:       {parts{isolate}, []string{"stale", "metadata"}},
		planted.CommitEarly:      {parts{quorum, isolate}, []string{"lost"}},
		planted.ForgetHolders:    {parts{groups, move}, []string{"shared", "order"}},
		planted.ResumeAtEnd:      {parts{stream, kill}, []string{"gap", "lost"}},
		planted.ForgetIDs:        {parts{mqttSession, publishQoS2}, []string{"repeat", "lost"}},
		planted.ServeEarly:       {parts{quorum, kill}, []string{"lost", "repeat", "stuck", "health"}},
		planted.TrustTail:        {parts{stream, damage}, []string{"lost", "changed"}},
		planted.UnsyncedSegments: {parts{stream, lull, blackout}, []string{"lost", "health"}},
		planted.ForgetEmpty:      {parts{retention, lull, killAll}, []string{"lost", "stuck", "changed"}},
		planted.ForgetVote:       {parts{quorum, kill}, []string{"forgotten"}},
		planted.DropAcknowledged: {parts{stream, largeBodies, lull, kill}, []string{"forgotten"}},
		planted.TermBack:         {parts{quorum, kill, move}, []string{"crash"}},
	} {
		find(t, fault, c.rules, func(seed uint64) scenario { return newScenario(seed, c.focus) })
	}
}

// TestFindsPlantedInStandby gives each fault the events that it needs, and random lanes.
func TestFindsPlantedInStandby(t *testing.T) {
	if !*planting {
		t.Skip("needs -planted")
	}
	const at = 7 * time.Second
	promote := event{Part: promotion, At: at}
	for fault, c := range map[planted.Fault]struct {
		events []event
		rule   string
	}{
		planted.NoCut:         {[]event{{Part: farPrefix + memoryAlarm, At: calmStart, For: at}, promote}, "promoted"},
		planted.NoPins:        {[]event{{Part: slowLink, At: calmStart, For: at}, promote}, "promoted"},
		planted.SwitchEarly:   {[]event{{Part: switchover, At: at}}, "switched"},
		planted.KeepFeeds:     {[]event{{Part: deadStandby}}, "feeds"},
		planted.LiveCopy:      {[]event{{Part: deadStandby}}, "still"},
		planted.TrustSource:   {[]event{{Part: rolledBack}}, "still"},
		planted.RescueNothing: {[]event{promote}, "rescued"},
	} {
		find(t, fault, []string{c.rule}, func(seed uint64) scenario {
			return scenario{Seed: seed, Lanes: newScenario(seed, parts{promotion, classic}).Lanes, FarNodes: 1, Distance: 40 * time.Millisecond,
				Events: append([]event{{Part: standby}}, c.events...)}
		})
	}
}

// find runs scenarios with a fault until one breaks any of the rules, and none without the fault.
func find(t *testing.T, fault planted.Fault, rules []string, scenarioOf func(seed uint64) scenario) {
	t.Run(string(fault), func(t *testing.T) {
		t.Parallel()
		for seed := range uint64(plantedSeeds) {
			r := simulate(t, scenarioOf(seed+1), "", planted.Variable+"="+string(fault))
			if len(r.Violations) > 0 {
				t.Logf("seed %d: %.300s", seed+1, r.Violations[0])
			}
			if slices.ContainsFunc(rules, r.breaks) && len(simulate(t, scenarioOf(seed+1), "").Violations) == 0 {
				return
			}
		}
		t.Errorf("%d seeds broke none of the rules %v", plantedSeeds, rules)
	})
}
