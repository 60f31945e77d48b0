package contract

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// sample is a correct history of two messages, for a test to spoil.
type sample struct {
	History
	Queue
	consumer *Connection
}

func at(second time.Duration) Span {
	return Span{second * time.Second, second*time.Second + time.Millisecond}
}

func newSample(t Traits) *sample {
	s := &sample{Queue: Queue{Traits: t}, consumer: &Connection{Span: Span{0, Never}, Protocol: AMQP091, Prefetch: 1}}
	by := &Connection{Span: Span{0, Never}, Protocol: AMQP091}
	s.Connections = []*Connection{by, s.consumer}
	for i, id := range []string{"a", "b"} {
		s.Publishes = append(s.Publishes, &Publish{at(9), Message{ID: id, Key: "k"}, by, i, Confirmed})
		s.Deliveries = append(s.Deliveries, &Delivery{Span: at(time.Duration(10 + i)), ID: id, By: s.consumer, Offset: int64(i), Outcome: Acked})
	}
	if t.Type == Stream {
		s.Reread = slices.Clone(s.Deliveries)
	}
	return s
}

func (s *sample) repeat(marked bool) {
	s.Deliveries = append(s.Deliveries, &Delivery{Span: at(30), ID: "b", By: s.consumer, Marked: marked, Outcome: Acked})
}

func (s *sample) bury(reason string, second time.Duration) {
	s.Deliveries, s.Letters = s.Deliveries[:1], []*Delivery{{Span: at(second), ID: "b", By: s.consumer, Reason: reason}}
}

func (s *sample) killAt(second time.Duration) {
	s.Incidents = []*Incident{{Span: at(second), Effect: Crash}}
}

func TestRules(t *testing.T) {
	for _, c := range []struct {
		name, rule string
		traits     Traits
		spoil      func(*sample)
	}{
		{"missing after a kill", "lost", Traits{Type: Quorum}, func(s *sample) { s.Deliveries = s.Deliveries[:1]; s.killAt(9) }},
		{"requeued and gone", "lost", Traits{Type: Classic}, func(s *sample) { s.Deliveries[1].Outcome = Requeued }},
		{"rejected", "", Traits{Type: Classic}, func(s *sample) { s.Deliveries[1].Outcome = Rejected }},
		{"rejected without a letter", "lost", Traits{Type: Classic, DeadLetters: true}, func(s *sample) { s.Deliveries[1].Outcome = Rejected }},
		{"expired", "", Traits{Type: Classic, TTL: 2 * time.Second, DeadLetters: true}, func(s *sample) { s.bury("expired", 11) }},
		{"expired too soon", "dropped", Traits{Type: Classic, TTL: 2 * time.Second, DeadLetters: true}, func(s *sample) { s.bury("expired", 10) }},
		{"dropped below the limit", "dropped", Traits{Type: Classic, MaxLength: 10, Overflow: DropHead, DeadLetters: true}, func(s *sample) { s.bury("maxlen", 11) }},
		{"never tried", "dropped", Traits{Type: Quorum, DeliveryLimit: 2, DeadLetters: true}, func(s *sample) { s.bury("delivery_limit", 11) }},
		{"rolled back", "foreign", Traits{Type: Classic}, func(s *sample) { s.Publishes[0].Outcome = RolledBack }},
		{"overtaken", "order", Traits{Type: Classic}, func(s *sample) { s.Publishes[0].Serial = 2 }},
		{"unmarked after a kill", "repeat", Traits{Type: Quorum}, func(s *sample) { s.repeat(false); s.killAt(12) }},
		{"ack lost in a kill", "", Traits{Type: Quorum}, func(s *sample) { s.repeat(true); s.killAt(12) }},
		{"old ack lost", "again", Traits{Type: Quorum}, func(s *sample) { s.repeat(true); s.killAt(20) }},
		{"all marked", "marked", Traits{Type: Quorum}, func(s *sample) { s.Deliveries[0].Marked, s.Deliveries[1].Marked = true, true }},
		{"group held twice", "shared", Traits{Type: Quorum, Groups: true}, func(s *sample) { s.Deliveries[0].To = time.Minute }},
		{"not delayed", "early", Traits{Type: Classic, Entry: true}, func(s *sample) { s.Publishes[0].Delay = 1500 * time.Millisecond }},
		{"offset skipped", "gap", Traits{Type: Stream}, func(s *sample) { s.Deliveries[1].Offset++ }},
		{"offset reused", "changed", Traits{Type: Stream}, func(s *sample) { s.Reread[1] = &Delivery{Span: at(30), ID: "b", By: s.consumer} }},
		{"not saved", "backup", Traits{Type: Classic}, func(s *sample) { s.Backup = at(10) }},
		{"nacked", "interrupted", Traits{Type: Quorum}, func(s *sample) { s.Publishes[0].Outcome = Refused }},
		{"disconnected", "interrupted", Traits{Type: Quorum}, func(s *sample) { s.consumer.To, s.consumer.Err = time.Minute, errors.New("EOF") }},
	} {
		s := newSample(c.traits)
		if found := check(&s.History, &s.Queue); len(found) > 0 {
			t.Errorf("%s: the correct history breaks %v", c.name, found)
		}
		c.spoil(s)
		if found := append(check(&s.History, &s.Queue), Violation{}); found[0].Rule != c.rule {
			t.Errorf("%s: got %v, want the rule %q", c.name, found, c.rule)
		}
	}
}
