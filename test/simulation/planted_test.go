package simulation

import (
	"flag"
	"slices"
	"testing"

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

		planted.NoCut:         {parts{promotion, classic, kill}, []string{"promoted", "token"}},
		planted.NoPins:        {parts{promotion, lull}, []string{"promoted", "token"}},
		planted.SwitchEarly:   {parts{switchover}, []string{"lost", "again", "vault"}},
		planted.KeepFeeds:     {parts{deadStandby}, []string{"feeds"}},
		planted.LiveCopy:      {parts{deadStandby}, []string{"still"}},
		planted.TrustSource:   {parts{rolledBack}, []string{"still"}},
		planted.RescueNothing: {parts{promotion}, []string{"rescued", "vault"}},
	} {
		t.Run(string(fault), func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(plantedSeeds) {
				r := simulate(t, newScenario(seed+1, c.focus), "", planted.Variable+"="+string(fault))
				if len(r.Violations) > 0 {
					t.Logf("seed %d: %.300s", seed+1, r.Violations[0])
				}
				if slices.ContainsFunc(c.rules, r.breaks) {
					return
				}
			}
			t.Errorf("%d seeds broke none of the rules %v", plantedSeeds, c.rules)
		})
	}
}
