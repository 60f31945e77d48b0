package groups

import (
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/replica"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// testVoter stands for election by the rules of Raft: a candidate does not hear Elect. Nobody votes
// for it.
type testVoter struct {
	all       map[string]*testVoter
	term      uint64
	candidate bool
	stood     int
}

func (v *testVoter) Standing() replica.Standing { return replica.Standing{Term: v.term} }

func (v *testVoter) StandAgain(term uint64) {
	if v.candidate && v.term == term {
		v.term += 2
		v.stood++
	}
}

func (v *testVoter) Elect(node string) error {
	if to := v.all[node]; !to.candidate {
		to.candidate = true
		to.term++
		to.stood++
	}
	return nil
}

// TestElectionGoesRound has members lose one election after the other, as when the votes are split.
// At each attempt the next one stands, once, whichever node makes the attempt first.
func TestElectionGoesRound(t *testing.T) {
	for name, c := range map[string]struct {
		order     []string // in which the nodes make each attempt
		impatient bool     // they are candidates already, as after a leader that hung
	}{
		"in order":   {order: []string{"a", "b"}},
		"reversed":   {order: []string{"b", "a"}},
		"candidates": {order: []string{"a", "b"}, impatient: true},
		"four":       {order: []string{"c", "a", "d", "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			voters, elections := map[string]*testVoter{}, map[string]*election{}
			for _, node := range c.order {
				voters[node], elections[node] = &testVoter{all: voters, term: 7, candidate: c.impatient}, &election{term: 7}
			}
			for attempt := range 3 * len(c.order) {
				for i, node := range c.order {
					if err := elections[node].attempt(time.Time{}, voters[node], node, slices.Delete(slices.Clone(c.order), i, i+1)); err != nil {
						t.Fatal(err)
					}
				}
				for i, node := range slices.Sorted(slices.Values(c.order)) {
					if got, want := voters[node].stood, (attempt+len(c.order)-i)/len(c.order); got != want {
						t.Fatalf("after attempt %d, %s has stood %d times, want %d", attempt, node, got, want)
					}
				}
			}
		})
	}
}

// TestElectionWaitsLonger gives each candidate twice the time of the one before, up to a limit.
func TestElectionWaitsLonger(t *testing.T) {
	const electTime = 300 * time.Millisecond
	e := election{turn: electTime}
	now := time.Unix(1000, 0)
	for attempt, times := range []time.Duration{1, 2, 4, 8, 8} {
		if !e.due(now) {
			t.Fatalf("attempt %d is not due", attempt)
		}
		if err := e.attempt(now, &testVoter{all: map[string]*testVoter{"b": {}}}, "a", []string{"b"}); err != nil {
			t.Fatal(err)
		}
		now = now.Add(times * electTime)
		if e.due(now.Add(-time.Millisecond)) {
			t.Fatalf("attempt %d has less than %v", attempt, times*electTime)
		}
	}
}
