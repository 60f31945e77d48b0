package simulation

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"
)

// sample is a correct history of two messages, for a test to spoil.
type sample struct {
	history
	lane
	consumer *connection
}

func at(second time.Duration) span {
	return span{second * time.Second, second*time.Second + time.Millisecond}
}

func newSample(ps parts) *sample {
	s := &sample{lane: lane{parts: ps}, consumer: &connection{span: span{0, never}, client: consume091, prefetch: 1}}
	by := &connection{span: span{0, never}, client: publish091}
	s.connections = []*connection{by, s.consumer}
	for i, id := range []string{"a", "b"} {
		s.publishes = append(s.publishes, &publish{at(9), message{id: id, key: keyPrefix}, by, i, confirmed})
		s.deliveries = append(s.deliveries, &delivery{span: at(time.Duration(10 + i)), id: id, by: s.consumer, offset: int64(i), outcome: acked})
	}
	if ps.has(stream) {
		s.reread = slices.Clone(s.deliveries)
	}
	return s
}

func (s *sample) repeat(marked bool) {
	s.deliveries = append(s.deliveries, &delivery{span: at(30), id: "b", by: s.consumer, marked: marked, outcome: acked})
}

func (s *sample) bury(reason string, second time.Duration) {
	s.deliveries, s.letters = s.deliveries[:1], []*delivery{{span: at(second), id: "b", by: s.consumer, reason: reason}}
}

func (s *sample) killAt(second time.Duration) {
	s.incidents = []*incident{{span: at(second), part: kill}}
}

func TestRules(t *testing.T) {
	for _, c := range []struct {
		name, rule string
		lane       parts
		spoil      func(*sample)
	}{
		{"missing after a kill", "lost", parts{quorum}, func(s *sample) { s.deliveries = s.deliveries[:1]; s.killAt(9) }},
		{"requeued and gone", "lost", parts{classic}, func(s *sample) { s.deliveries[1].outcome = requeued }},
		{"rejected", "", parts{classic}, func(s *sample) { s.deliveries[1].outcome = rejected }},
		{"rejected without a letter", "lost", parts{classic, deadLetters}, func(s *sample) { s.deliveries[1].outcome = rejected }},
		{"expired", "", parts{classic, queueTTL, deadLetters}, func(s *sample) { s.bury("expired", 11) }},
		{"expired too soon", "dropped", parts{classic, queueTTL, deadLetters}, func(s *sample) { s.bury("expired", 10) }},
		{"dropped below the limit", "dropped", parts{classic, dropHead, deadLetters}, func(s *sample) { s.bury("maxlen", 11) }},
		{"never tried", "dropped", parts{quorum, deliveryLimit, deadLetters}, func(s *sample) { s.bury("delivery_limit", 11) }},
		{"rolled back", "foreign", parts{classic}, func(s *sample) { s.publishes[0].outcome = rolledBack }},
		{"overtaken", "order", parts{classic}, func(s *sample) { s.publishes[0].serial = 2 }},
		{"unmarked after a kill", "repeat", parts{quorum}, func(s *sample) { s.repeat(false); s.killAt(12) }},
		{"ack lost in a kill", "", parts{quorum}, func(s *sample) { s.repeat(true); s.killAt(12) }},
		{"old ack lost", "again", parts{quorum}, func(s *sample) { s.repeat(true); s.killAt(20) }},
		{"all marked", "marked", parts{quorum}, func(s *sample) { s.deliveries[0].marked, s.deliveries[1].marked = true, true }},
		{"group held twice", "shared", parts{quorum, groups}, func(s *sample) { s.deliveries[0].to = time.Minute }},
		{"not delayed", "early", parts{classic, delays}, func(s *sample) { s.publishes[0].delay = delayTime }},
		{"offset skipped", "gap", parts{stream}, func(s *sample) { s.deliveries[1].offset++ }},
		{"offset reused", "changed", parts{stream}, func(s *sample) { s.reread[1] = &delivery{span: at(30), id: "b", by: s.consumer} }},
		{"not saved", "backup", parts{classic}, func(s *sample) { s.saved = at(10) }},
		{"nacked", "interrupted", parts{quorum}, func(s *sample) { s.publishes[0].outcome = refused }},
		{"disconnected", "interrupted", parts{quorum}, func(s *sample) { s.consumer.to, s.consumer.err = time.Minute, errors.New("EOF") }},
	} {
		s := newSample(c.lane)
		if found := check(&s.history, &s.lane); len(found) > 0 {
			t.Errorf("%s: the correct history breaks %v", c.name, found)
		}
		c.spoil(s)
		if found := append(check(&s.history, &s.lane), violation{}); found[0].Rule != c.rule {
			t.Errorf("%s: got %v, want the rule %q", c.name, found, c.rule)
		}
	}
}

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
