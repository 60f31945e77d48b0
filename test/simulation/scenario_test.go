package simulation

import (
	"maps"
	"slices"
	"testing"
)

func (s scenario) planned() (events parts) {
	for _, e := range s.Events {
		events = append(events, e.Part)
	}
	return events
}

func TestSeedsCoverAllPairs(t *testing.T) {
	met := coverage{}
	for seed := range uint64(1000) {
		s := newScenario(seed, nil)
		met.add(s, s.planned())
	}
	if table, pairs, possible := met.table(); pairs < possible {
		t.Errorf("%d of %d pairs meet:\n%s", pairs, possible, table)
	}
}

func TestReduce(t *testing.T) {
	s := newScenario(1, parts{quorum, queueTTL, kill}).reduced(func(s scenario) bool {
		return s.Lanes["b"].has(queueTTL) && s.planned().has(kill)
	})
	if !maps.EqualFunc(s.Lanes, map[string]parts{"b": {quorum, queueTTL, deadLetters}}, slices.Equal) || len(s.Events) != 1 {
		t.Errorf("got %v, want one kill, and a TTL with what it needs", s)
	}
}
