package contract

import (
	"errors"
	"io"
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
	s := &sample{Queue: Queue{Traits: t}, consumer: &Connection{Span: Span{0, Never}, Node: "own", Prefetch: 1}}
	by := &Connection{Span: Span{0, Never}, Node: "own"}
	s.Connections = []*Connection{by, s.consumer}
	for i, id := range []string{"a", "b"} {
		s.Publishes = append(s.Publishes, &Publish{at(9), Message{ID: id, Key: "k"}, by, i, Confirmed})
		s.Deliveries = append(s.Deliveries, &Delivery{Span: at(time.Duration(10 + i)), ID: id, By: s.consumer, Offset: int64(i), Outcome: Acked})
	}
	if t.Type == Stream {
		for _, d := range s.Deliveries {
			s.Reread = append(s.Reread, &Delivery{Span: at(12), ID: d.ID, By: &Connection{Client: "last"}, Offset: d.Offset})
		}
	}
	return s
}

func (s *sample) check() []Violation {
	h := History{Queues: []*Queue{&s.Queue}, Incidents: s.Incidents, Backup: s.Backup}
	h.Check()
	return h.Violations
}

func (s *sample) repeat(marked bool) {
	s.Deliveries = append(s.Deliveries, &Delivery{Span: at(30), ID: "b", By: s.consumer, Marked: marked, Outcome: Acked})
}

// requeue lets a message come again with that delivery count.
func (s *sample) requeue(failures int) {
	s.repeat(true)
	s.consumer.Protocol, s.Deliveries[1].Outcome, s.Deliveries[2].Failures = AMQP091, Requeued, failures
}

func (s *sample) bury(reason string, second time.Duration) {
	s.Deliveries, s.Letters = s.Deliveries[:1], []*Delivery{{Span: at(second), ID: "b", By: s.consumer, Reason: reason, Outcome: Acked}}
}

// buryTwin adds a dead letter of a message that is delivered too.
func (s *sample) buryTwin() {
	s.Letters = []*Delivery{{Span: at(11), ID: "b", By: s.consumer, Outcome: Acked}}
}

// vanish lets the second message enter the queue, and reach no consumer.
func (s *sample) vanish(e Exit) {
	s.Deliveries, s.Copies, s.Exits = s.Deliveries[:1], map[string]int{"b": 1}, map[string]Exit{"b": e}
}

// vanishAtStall sends the second message to a consumer without acknowledgements when the first arrives.
func (s *sample) vanishAtStall(first Exit) {
	s.vanish(Exit{Consumed: []time.Duration{at(10).From}})
	s.Exits["a"], s.consumer.AutoAck = first, true
	s.strike(Stall, "own", 10)
}

// sendAway repeats a message after its consumer was disconnected during a stall from that second on.
// The queue has gone on storing messages meanwhile.
func (s *sample) sendAway(second time.Duration) {
	s.repeat(true)
	next := &Connection{Span: Span{0, Never}, Node: "other", Prefetch: 1}
	s.Deliveries[2].By, s.consumer.To, s.consumer.Err = next, at(18).From, io.EOF
	s.Publishes = append(s.Publishes, &Publish{at(12), Message{ID: "c", Key: "k"}, next, 0, Confirmed})
	s.Deliveries = append(s.Deliveries, &Delivery{Span: at(31), ID: "c", By: next, Outcome: Acked})
	s.Incidents = []*Incident{{Span: Span{at(second).From, at(20).From}, Effect: Stall, Nodes: []string{"own"}}}
}

func seconds(n time.Duration) []time.Duration { return []time.Duration{at(n).To} }

func (s *sample) killAt(second time.Duration) {
	s.Incidents = []*Incident{{Span: at(second), Effect: Crash}}
}

func (s *sample) strike(effect Effect, node string, second time.Duration) {
	s.Incidents = append(s.Incidents, &Incident{Span: at(second), Effect: effect, Nodes: []string{node}})
}

// refuseLogin adds a connection whose login fails at second 30, after a wait.
func (s *sample) refuseLogin(wait time.Duration) {
	s.Connections = append(s.Connections, &Connection{Span: Span{(30 - wait) * time.Second, 30 * time.Second}, Node: "own", Prefetch: 1, Err: ErrLogin})
}

// handBack repeats a message after a node has crashed with a disk in that state, and a switchover.
func (s *sample) handBack(disk Effect, switchover time.Duration) {
	s.repeat(true)
	s.Deliveries[1].Span, s.Deliveries[1].Committed = at(20), at(20).To
	s.strike(disk, "own", 9)
	s.strike(Crash, "own", 9)
	s.strike(Switch, "own", switchover)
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
		{"rejected without a letter", "lost", Traits{Type: Classic, DeadLetters: Classic}, func(s *sample) { s.Deliveries[1].Outcome = Rejected }},
		{"expired", "", Traits{Type: Classic, TTL: 2 * time.Second, DeadLetters: Classic}, func(s *sample) { s.bury("expired", 11) }},
		{"expired too soon", "dropped", Traits{Type: Classic, TTL: 2 * time.Second, DeadLetters: Classic}, func(s *sample) { s.bury("expired", 10) }},
		{"dropped below the limit", "dropped", Traits{Type: Classic, MaxLength: 10, Overflow: DropHead, DeadLetters: Classic}, func(s *sample) { s.bury("maxlen", 11) }},
		{"never tried", "dropped", Traits{Type: Quorum, DeliveryLimit: 2, DeadLetters: Classic}, func(s *sample) { s.bury("delivery_limit", 11) }},
		{"acknowledged after its letter", "again", Traits{Type: Classic, TTL: 2 * time.Second, DeadLetters: Classic}, (*sample).buryTwin},
		{"rejection lost after its letter", "", Traits{Type: Classic, DeadLetters: Classic}, func(s *sample) {
			s.buryTwin()
			s.Deliveries[1].Outcome = Rejected
			s.killAt(12)
			s.repeat(true)
		}},
		{"rolled back", "foreign", Traits{Type: Classic}, func(s *sample) { s.Publishes[0].Outcome = RolledBack }},
		{"overtaken", "order", Traits{Type: Classic}, func(s *sample) { s.Publishes[0].Serial = 2 }},
		{"unmarked after a kill", "repeat", Traits{Type: Quorum}, func(s *sample) { s.repeat(false); s.killAt(12) }},
		{"ack lost with its node", "", Traits{Type: Quorum}, func(s *sample) { s.repeat(true); s.strike(Crash, "own", 11) }},
		{"ack lost with another node", "again", Traits{Type: Quorum}, func(s *sample) { s.repeat(true); s.strike(Crash, "other", 11) }},
		{"ack unread by a stalled node", "", Traits{Type: Quorum}, func(s *sample) { s.sendAway(10) }},
		{"ack lost before a stall", "again", Traits{Type: Quorum}, func(s *sample) { s.sendAway(14) }},
		{"ack held for a leader, and lost", "", Traits{Type: Quorum}, func(s *sample) {
			s.repeat(true)
			s.strike(Crash, "other", 11)
			s.strike(Crash, "own", 13)
		}},
		{"ack lost with the queue's node", "", Traits{Type: Classic}, func(s *sample) { s.repeat(true); s.Home = "other"; s.strike(Crash, "other", 11) }},
		{"ack lost with a third node", "again", Traits{Type: Classic}, func(s *sample) { s.repeat(true); s.Home = "own"; s.strike(Crash, "other", 11) }},
		{"handed back after refused writes", "", Traits{Type: Classic}, func(s *sample) { s.handBack(Alarm|Stall, 9) }},
		{"handed back after a mere alarm", "again", Traits{Type: Classic}, func(s *sample) { s.handBack(Alarm, 9) }},
		{"handed back by a later switchover", "again", Traits{Type: Classic}, func(s *sample) { s.handBack(Alarm|Stall, 25) }},
		{"repeated by a link", "", Traits{Type: Quorum, Linked: true}, func(s *sample) { s.repeat(true); s.strike(Crash, "other", 11) }},
		{"back, although the link sent one copy", "again", Traits{Type: Quorum, Linked: true}, func(s *sample) {
			s.repeat(true)
			s.strike(Crash, "other", 11)
			s.Copies = map[string]int{"b": 1}
		}},
		{"QoS 2 twice after a restart", "repeat", Traits{Type: Classic}, func(s *sample) { s.repeat(false); s.Publishes[1].QoS = 2; s.strike(Stop, "own", 9) }},
		{"QoS 2 twice after a rejoin", "", Traits{Type: Classic}, func(s *sample) { s.repeat(false); s.Publishes[1].QoS = 2; s.strike(Stop|Refill, "own", 9) }},
		{"commit lost", "again", Traits{Type: Classic}, func(s *sample) { s.repeat(true); s.killAt(12); s.Deliveries[1].Committed = s.Deliveries[1].To }},
		{"transient and gone", "lost", Traits{Type: Quorum}, func(s *sample) { s.Deliveries = s.Deliveries[:1]; s.Publishes[1].Transient = true; s.killAt(9) }},
		{"transient and gone with its node", "", Traits{Type: Classic}, func(s *sample) { s.Deliveries = s.Deliveries[:1]; s.Publishes[1].Transient = true; s.killAt(9) }},
		{"purged", "", Traits{Type: Quorum}, func(s *sample) { s.Deliveries = s.Deliveries[:1]; s.strike(Purge, "own", 10) }},
		{"gone after a purge", "lost", Traits{Type: Quorum}, func(s *sample) { s.Deliveries = s.Deliveries[:1]; s.strike(Purge, "own", 8) }},
		{"seen to be purged", "", Traits{Type: Quorum}, func(s *sample) { s.vanish(Exit{Dropped: seconds(10)}); s.strike(Purge, "own", 10) }},
		{"gone before a purge", "lost", Traits{Type: Quorum}, func(s *sample) { s.vanish(Exit{}); s.strike(Purge, "own", 20) }},
		{"gone before a deletion", "lost", Traits{Type: Quorum}, func(s *sample) { s.vanish(Exit{}); s.strike(Absent, "own", 20) }},
		{"deleted without a leader", "", Traits{Type: Quorum}, func(s *sample) { s.vanish(Exit{}); s.killAt(19); s.strike(Absent, "own", 20) }},
		{"gone before its TTL", "lost", Traits{Type: Quorum, TTL: time.Minute}, func(s *sample) { s.vanish(Exit{}) }},
		{"seen to expire too soon", "lost", Traits{Type: Quorum, TTL: time.Minute}, func(s *sample) { s.vanish(Exit{Dropped: seconds(10)}) }},
		{"seen to be dropped without cause", "lost", Traits{Type: Quorum}, func(s *sample) { s.vanish(Exit{Dropped: seconds(10)}) }},
		{"in flight at a kill", "", Traits{Type: Quorum}, func(s *sample) {
			s.vanish(Exit{Consumed: seconds(20)})
			s.consumer.AutoAck = true
			s.killAt(20)
		}},
		{"in flight long before a kill", "lost", Traits{Type: Quorum}, func(s *sample) {
			s.vanish(Exit{Consumed: seconds(11)})
			s.consumer.AutoAck = true
			s.killAt(20)
		}},
		{"in flight at a stall", "", Traits{Type: Quorum}, func(s *sample) { s.vanishAtStall(Exit{}) }},
		{"in flight beside one that arrives", "lost", Traits{Type: Quorum}, func(s *sample) {
			s.vanishAtStall(Exit{Consumed: []time.Duration{at(10).From}})
		}},
		{"expired in a link", "", Traits{Type: Quorum, Linked: true}, func(s *sample) {
			s.vanish(Exit{})
			s.Publishes[1].TTL = time.Minute
		}},
		{"gone behind a link", "lost", Traits{Type: Quorum, Linked: true}, func(s *sample) {
			s.vanish(Exit{Entered: seconds(9)})
			s.Publishes[1].TTL = time.Minute
		}},
		{"gone before a deletion that was seen", "lost", Traits{Type: Quorum}, func(s *sample) {
			s.vanish(Exit{})
			s.Exits["a"] = Exit{Dropped: seconds(20)}
			s.strike(Drain, "other", 19)
			s.strike(Absent, "own", 20)
		}},
		{"not purged", "removed", Traits{Type: Quorum}, func(s *sample) { s.strike(Purge, "own", 10) }},
		{"nacked for another node", "interrupted", Traits{Type: Quorum}, func(s *sample) { s.Publishes[0].Outcome = Refused; s.strike(Crash, "other", 9) }},
		{"nacked by a node that stops", "", Traits{Type: Quorum}, func(s *sample) { s.Publishes[0].Outcome = Refused; s.strike(Stop, "own", 9) }},
		{"nacked for a dead node", "", Traits{Type: Classic}, func(s *sample) { s.Publishes[0].Outcome = Refused; s.strike(Crash, "other", 9) }},
		{"nacked for a silent node", "interrupted", Traits{Type: Classic}, func(s *sample) { s.Publishes[0].Outcome = Refused; s.strike(Isolate, "other", 9) }},
		{"nacked in a long silence", "", Traits{Type: Classic}, func(s *sample) {
			s.strike(Isolate, "other", 9)
			s.Publishes[0].Outcome, s.Incidents[0].To = Refused, 2*time.Minute
		}},
		{"cancelled for a silent node", "interrupted", Traits{Type: Classic}, func(s *sample) {
			s.consumer.To, s.consumer.Err = 21*time.Second, ErrCancelled
			s.strike(Isolate, "other", 20)
		}},
		{"lost on a silent link", "lost", Traits{Type: Classic}, func(s *sample) {
			s.Deliveries, s.consumer.AutoAck, s.consumer.To = s.Deliveries[:1], true, time.Minute
			s.strike(Cut, "own", 9)
		}},
		{"old ack lost", "again", Traits{Type: Quorum}, func(s *sample) { s.repeat(true); s.killAt(20) }},
		{"all marked", "marked", Traits{Type: Quorum}, func(s *sample) { s.Deliveries[0].Marked, s.Deliveries[1].Marked = true, true }},
		{"group held twice", "shared", Traits{Type: Quorum, Groups: true}, func(s *sample) { s.Deliveries[0].To = time.Minute }},
		{"group freed by the loss of an unconfirmed message", "", Traits{Type: Classic, Groups: true}, func(s *sample) {
			s.Deliveries[0].To, s.Deliveries[0].Outcome, s.Publishes[0].Outcome = Never, Open, Open
			s.killAt(10)
		}},
		{"count lost in a move", "counted", Traits{Type: Quorum}, func(s *sample) { s.requeue(0); s.strike(Move, "own", 11) }},
		{"count lost in a conversion", "counted", Traits{Type: Classic, DeliveryLimit: 2}, func(s *sample) { s.requeue(0); s.strike(Convert, "own", 11) }},
		{"count lost with the leader", "counted", Traits{Type: Quorum}, func(s *sample) { s.requeue(0); s.strike(Crash, "other", 11) }},
		{"count lost with the consumer's node", "", Traits{Type: Quorum}, func(s *sample) { s.requeue(0); s.strike(Crash, "own", 11) }},
		{"counted", "", Traits{Type: Quorum}, func(s *sample) { s.requeue(1) }},
		{"TTL rests during a rejoin", "", Traits{Type: Classic}, func(s *sample) {
			s.Publishes[1].TTL = time.Second
			s.strike(Stop|Refill, "other", 0)
			s.Incidents[0].Span = Span{s.Publishes[1].To, s.Deliveries[1].From}
		}},
		{"expired before a rejoin", "ttl", Traits{Type: Classic}, func(s *sample) { s.Publishes[1].TTL = time.Second; s.strike(Stop|Refill, "other", 9) }},
		{"shorter TTL ignored", "ttl", Traits{Type: Quorum, TTL: time.Minute}, func(s *sample) { s.Publishes[1].TTL = time.Second; s.strike(Crash, "other", 10) }},
		{"expired on a silent link", "", Traits{Type: Quorum}, func(s *sample) { s.Publishes[1].TTL = time.Second; s.strike(Cut, "own", 10) }},
		{"too many bytes", "bytes", Traits{Type: Quorum, MaxBytes: 100}, func(s *sample) { s.Publishes[0].BodyLen, s.Publishes[1].BodyLen = 50, 51 }},
		{"priority ignored", "priority", Traits{Type: Quorum, Priorities: true}, func(s *sample) { s.Publishes[1].Priority = 1; s.strike(Move, "own", 10) }},
		{"nacked below the limit", "interrupted", Traits{Type: Quorum, MaxLength: 2, Overflow: RejectPublish}, func(s *sample) { s.Publishes[1].Outcome = Refused }},
		{"not delayed", "early", Traits{Type: Classic, Entry: true}, func(s *sample) { s.Publishes[0].Delay = 1500 * time.Millisecond }},
		{"offset skipped", "gap", Traits{Type: Stream}, func(s *sample) { s.Deliveries[1].Offset++; s.Reread[1].Offset++ }},
		{"offset reused", "changed", Traits{Type: Stream}, func(s *sample) { s.Reread[0].ID, s.Reread[1].ID = "b", "a" }},
		{"not saved", "backup", Traits{Type: Classic}, func(s *sample) { s.Backup = at(10) }},
		{"nacked", "interrupted", Traits{Type: Quorum}, func(s *sample) { s.Publishes[0].Outcome = Refused }},
		{"login held on an isolated node", "", Traits{Type: Quorum}, func(s *sample) { s.refuseLogin(5); s.strike(Isolate, "own", 29) }},
		{"login refused at once on an isolated node", "interrupted", Traits{Type: Quorum}, func(s *sample) { s.refuseLogin(1); s.strike(Isolate, "own", 29) }},
		{"login held without a fault", "interrupted", Traits{Type: Quorum}, func(s *sample) { s.refuseLogin(5) }},
		{"disconnected", "interrupted", Traits{Type: Quorum}, func(s *sample) { s.consumer.To, s.consumer.Err = time.Minute, errors.New("EOF") }},
	} {
		s := newSample(c.traits)
		if found := s.check(); len(found) > 0 {
			t.Errorf("%s: the correct history breaks %v", c.name, found)
		}
		c.spoil(s)
		if found := append(s.check(), Violation{}); found[0].Rule != c.rule {
			t.Errorf("%s: got %v, want the rule %q", c.name, found, c.rule)
		}
	}
}

func TestHalt(t *testing.T) {
	for _, c := range []struct {
		name, rule string
		halt       time.Duration
		taken      []time.Duration
		fault      Effect
	}{
		{"sent before", Switched, 12, nil, 0},
		{"sent too late", "", 11, nil, 0},
		{"taken during the halt", Switched, 11, seconds(11), 0},
		{"sent over a slow link", "", 12, nil, Slow},
		{"taken over a slow link", SwitchedAmidFaults, 12, seconds(11), Slow},
		{"taken before a crash", "", 12, seconds(11), Crash},
	} {
		s := newSample(Traits{Type: Quorum})
		s.repeat(true)
		s.Deliveries[2].By = &Connection{Span: at(30)}
		s.Exits, s.Queues = map[string]Exit{"b": {Consumed: c.taken}}, []*Queue{&s.Queue}
		s.strike(c.fault, "other", 12)
		s.CheckHalt(Span{c.halt * time.Second, 13 * time.Second})
		if found := append(s.Violations, Violation{}); found[0].Rule != c.rule {
			t.Errorf("%s: got %v, want the rule %q", c.name, found, c.rule)
		}
	}
}
