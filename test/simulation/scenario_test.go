package simulation

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestSeedsCoverAllPairs(t *testing.T) {
	testwait.Lengthy(t)
	met := coverage{}
	for seed := range uint64(3000) {
		s := newScenario(seed, nil)
		met.add(s, s.Events)
	}
	if table, pairs, possible := met.table(); pairs < possible {
		t.Errorf("%d of %d pairs meet:\n%s", pairs, possible, table)
	}
}

func TestOnlyOverlappingEventsMeet(t *testing.T) {
	met := coverage{}
	met.add(scenario{}, []event{{Part: kill, At: 1, For: 2}, {Part: isolate, At: 2, For: 3}, {Part: move, At: 4, For: 2}})
	if !met[[2]part{kill, isolate}] || !met[[2]part{move, isolate}] || met[[2]part{kill, move}] {
		t.Errorf("got %v, want the isolation with each of the others", met)
	}
}

func TestReduce(t *testing.T) {
	s := newScenario(1, parts{quorum, queueTTL, kill}).reduced(func(s scenario) bool {
		return s.Lanes["b"].has(queueTTL) && s.plans(kill)
	})
	if !maps.EqualFunc(s.Lanes, map[string]parts{"b": {quorum, queueTTL, deadLetters}}, slices.Equal) || len(s.Events) != 1 {
		t.Errorf("got %v, want one kill, and a TTL with what it needs", s)
	}
}

func TestTurnsFitASeries(t *testing.T) {
	if len(laneTurns) > seriesLength || len(eventTurns) > seriesLength {
		t.Errorf("%d seeds cannot have %d lanes and %d events in turn", seriesLength, len(laneTurns), len(eventTurns))
	}
	for seed := range uint64(seriesLength) {
		if l := newScenario(seed, nil).Lanes[turnLane]; !l.valid() {
			t.Errorf("seed %d: %v is no lane", seed, l)
		}
	}
}

func TestSeedsDrawRoundTrips(t *testing.T) {
	var short, long int
	for seed := range uint64(100) {
		trip := 2 * newScenario(seed, nil).linkDelay()
		if trip > 100*time.Millisecond {
			t.Errorf("seed %d has a round trip of %v", seed, trip)
		}
		short += given(trip <= 5*time.Millisecond, 1)
		long += given(trip >= 50*time.Millisecond, 1)
	}
	if short < 30 || long < 5 {
		t.Errorf("of 100 round trips, %d are short and %d long", short, long)
	}
}

func TestSeedsDrawOrigins(t *testing.T) {
	testwait.Long(t)
	for _, focus := range []parts{nil, {standby}} {
		var inMode, upgraded, both int
		for seed := range uint64(100) {
			s := newScenario(seed, focus)
			inMode += given(s.RabbitMode, 1)
			upgraded += given(s.From != 0 && s.plans(finishUpgrade), 1)
			both += given(s.RabbitMode && s.From != 0, 1)
		}
		if inMode < 40 || inMode > 60 || upgraded < 15 || upgraded > 35 || both == 0 || both == upgraded {
			t.Errorf("of 100 seeds with %v, %d have the mode, %d an upgrade, and %d both", focus, inMode, upgraded, both)
		}
	}
}
