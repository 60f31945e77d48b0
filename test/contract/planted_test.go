package contract

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"time"
)

// A tolerance is something that a rule lets pass. Its function writes a history that needs it. With
// planted, it writes the same incidents, and a fault of the broker just beyond what they explain.
type tolerance struct {
	rule    string
	traits  Traits
	counted bool // as an excuse; the others are behaviour that the manual describes
	write   func(s *sample, planted bool)
}

// tolerances gets a row whenever a rule is widened.
var tolerances = map[string]tolerance{
	"a successor without gaps reuses the offsets that it lacks": {"changed", Traits{Type: Stream, MaxAge: time.Second}, false, func(s *sample, planted bool) {
		s.promote()
		s.Promotion.Gapless, s.Deliveries[0].Span = true, either(planted, at(16), at(14))
		s.Deliveries[1] = &Delivery{Span: at(30), ID: "b", By: &Connection{Span: at(30), Node: "far"}, Offset: s.Deliveries[0].Offset}
	}},
	"a start with a wrong clock shortens a delay": {"early", Traits{Type: Quorum, Entry: true}, true, func(s *sample, planted bool) {
		s.strike(WrongClock, "other", 8)
		s.strike(Stop, "other", 8)
		s.Publishes[0].Delay = time.Second + either(planted, travelTime, 2*travelTime)
	}},
	"a delayed message waits for its other queue": {"repeat", Traits{Type: Quorum, Entry: true, FannedOut: true}, true, func(s *sample, planted bool) {
		s.repeat(false)
		s.Publishes[1].Delay = time.Second
		s.hold(Crash, "other", 1, either[time.Duration](planted, 19, 2))
		s.strike(Crash, "third", 20)
	}},
	"a link stops until the majority is back": {"again", Traits{Type: Quorum, Linked: true}, true, func(s *sample, planted bool) {
		s.repeat(true)
		s.hold(Crash, "other", 1, 8)
		s.hold(Isolate, either(planted, "third", "other"), 2, 4)
	}},
	"a switchover returns a queue that was deleted without a leader": {"again", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.repeat(true)
		s.strike(Crash, "other", either[time.Duration](planted, 20, 1))
		s.strike(Delete, "own", 21)
		s.strike(Switch, "own", 25)
	}},
	"an overdue consumer's node returns what it was sent": {"length", Traits{Type: Quorum, MaxLength: 1, Overflow: BlockPublish, Lease: time.Second}, true,
		func(s *sample, planted bool) {
			held := s.pass(Message{ID: "c"}, 5)
			s.Publishes[2].Span, s.Publishes[2].Serial, held.To = at(4), -1, at(either[time.Duration](planted, 9, 8)).To
			s.pass(Message{ID: "d"}, 12)
			s.Deliveries = append(s.Deliveries, &Delivery{Span: at(13), ID: "c", By: s.consumer, Marked: true, Outcome: Acked})
			slices.SortStableFunc(s.Deliveries, func(a, b *Delivery) int { return int(a.From - b.From) })
		}},
	"a TTL rests during a rejoin": {"ttl", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.hold(Stop|Refill, "other", 9, 12)
		s.Publishes[1].TTL, s.Deliveries[1].Span = time.Second, either(planted, at(13), at(14))
	}},
	"the node of a busy MQTT client takes messages ahead": {"ttl", Traits{Type: MQTTSession, TTL: 2 * time.Second}, false, func(s *sample, planted bool) {
		s.consumer.Protocol, s.Deliveries[0].To = MQTT, at(13).From
		s.Deliveries[1].Span = either(planted, at(13), at(14))
	}},
	"a power cut undoes settlements since the last sync": {"again", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.hold(Crash|PowerCut, "other", 25, 26).Undoes = 5 * time.Second
		s.repeatAckOf(either(planted, at(21), at(16)))
	}},
	"a stalled node holds a settlement until its link breaks": {"again", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.pass(Message{ID: "c"}, 13)
		s.Publishes[2].Span = at(12)
		s.repeat(true)
		s.hold(Stall, "own", 10, 17)
		s.strike(Reset, "own", either[time.Duration](planted, 16, 20))
	}},
	"a conversion loses settlements in real time": {"again", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.RealTime = true
		s.hold(Convert, "other", 20, 22)
		s.repeatAckOf(either(planted, at(21), at(23)))
	}},
	"a lease stands still on a node that is behind": {"lease", Traits{Type: Quorum, Lease: time.Second}, true, func(s *sample, planted bool) {
		s.hold(Slow, either(planted, "own", "other"), 10, 15)
		s.Deliveries[1].To = at(14).From
	}},
	"the first attempt with QoS 2 goes with a deleted queue": {"lost", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.vanish(Exit{})
		first, resent := s.Publishes[1], *s.Publishes[1]
		first.QoS = either[uint8](planted, 2, 1)
		first.To, first.Outcome, resent.QoS, resent.Span = Never, Open, first.QoS, at(30)
		s.Publishes = append(s.Publishes, &resent)
		s.killAt(19)
		s.strike(Absent, "own", 20)
	}},
	"a queue is deleted between two engines": {"lost", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.vanish(Exit{})
		s.hold(Move, "own", 18, either[time.Duration](planted, 21, 19))
		s.strike(Absent, "own", 20)
	}},
	"a publish waits for a moving queue that is deleted": {"interrupted", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.Publishes[1].Outcome = Refused
		s.hold(Move, "own", 7, either[time.Duration](planted, 10, 8))
		s.strike(Absent, "own", 9)
	}},
	"a deletion confirms what a crash then loses": {"undo", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.killAt(10)
		deletion := either(planted, at(9), at(10))
		s.CheckUndone(&Undone{Publishes: s.Publishes[:1], Absences: []*Span{&deletion}, Deletions: []Span{deletion}, Copies: map[string]int{"a": 1}})
	}},
	"a node that is cut off misses a restored queue": {"undo", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.hold(Isolate, either(planted, "own", "other"), 1, 40)
		s.Publishes[0].Span = at(30)
		s.CheckUndone(&Undone{Publishes: s.Publishes[:1], Absences: []*Span{new(at(2))}})
	}},
	"a node still counts as slow during an alarm": {"alarm", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.hold(Slow|Sicken, either(planted, "own", "third"), 1, 5)
		s.hold(Alarm, "other", 20, 30)
		s.CheckAlarms([]AlarmProbe{{Span: at(25), Node: "own", Resource: "disk", Told: "low on disk"}})
	}},
	"a consumer leaves soon after its node is heard again": {"auto-delete ends", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.hold(Isolate, "own", 1, either[time.Duration](planted, 20, 18))
		s.CheckTemporary(&Temporary{Lifetime: AutoDelete, Uses: []*Use{{Node: "own", Begin: at(29), End: at(30)}},
			Sightings: []*Sighting{{Span: at(33), Found: Present}}})
	}},
	"an expiring queue waits for the turn of a slow node's dead letters": {"expiring ends", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.hold(Slow|Sicken, "own", 20, 30)
		seen := &Sighting{Span: either(planted, at(45), at(47)), Found: Present}
		s.CheckTemporary(&Temporary{Lifetime: Expiring, Uses: []*Use{{Begin: at(38), End: at(40)}}, Sightings: []*Sighting{seen}})
	}},
	"an earlier attempt arrives after the confirmed one": {"ttl", Traits{Type: Quorum}, false, func(s *sample, planted bool) {
		s.Publishes[1].TTL, s.Deliveries[1].Span = time.Second, at(30)
		first := *s.Publishes[1]
		first.Span, first.Outcome = at(1), Open
		s.Publishes = slices.Insert(s.Publishes, 1, &first)
		s.Exits = map[string]Exit{first.ID: {Entered: []time.Duration{either(planted, at(30), at(28)).From}}}
	}},
	"a consumer leaves just before it is sent away": {"again", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.repeat(true)
		s.Deliveries[2].By = &Connection{Span: Span{at(20).From, Never}, Node: "own", Prefetch: 1}
		s.consumer.To = s.Deliveries[1].To + travelTime/2
		s.hold(Drain, either(planted, "own", "third"), 10, 12)
	}},
	"a delayed message gets a new leader while it waits for its other queue": {"repeat", Traits{Type: Quorum, Entry: true, FannedOut: true}, true,
		func(s *sample, planted bool) {
			s.repeat(false)
			s.Publishes[1].Delay = time.Second
			s.hold(Crash, "other", 1, 31)
			s.DelayTakeovers = seconds(either[time.Duration](planted, 29, 5))
		}},
	"a node is cut off before it knows of retained messages": {"retained", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.hold(Isolate, "own", either[time.Duration](planted, 20, 22), 30)
		s.CheckRetained(&Topic{Changes: []*Change{{Span: at(21), Value: "first", Confirmed: true}}, Reads: []*Read{{Span: at(25), Node: "own"}}})
	}},
	"a node that joins shows an isolated one that it is behind": {"interrupted", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.Connections = append(s.Connections, &Connection{Span: Span{0, at(25).From}, Node: "own", Err: io.EOF})
		s.hold(Isolate, "own", 12, 30)
		s.strike(Join, "other", either[time.Duration](planted, 14, 11))
	}},
	"a stalled node reads no settlements": {"again", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.sendAway(10)
		s.consumer.Node = either(planted, "own", "third")
	}},
	"a client leaves a stalled node that is about to send it away": {"again", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.sendAway(10)
		s.consumer.To, s.consumer.Err = at(16).From, nil
		s.Incidents[0].To = either(planted, at(20), at(17)).From
	}},
	"an unstored will waits for a leader until its node is lost": {"will", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.hold(Crash, "other", 12, 16)
		s.hold(Crash, "third", 12, 26)
		s.strike(Crash, "own", either[time.Duration](planted, 27, 35))
		s.CheckWills(&s.Queue, []*Will{{ID: "will", Node: "own", Connect: at(14), Ended: at(20).From}}, nil)
	}},
	"a switchover after a rejoin hands classic queues back": {"again", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.strike(Stop|Refill, "other", 9)
		s.strike(Switch, "other", 25)
		s.repeatAckOf(at(20))
		s.Type = either(planted, Classic, Quorum)
	}},
	"a clean session gets only the returned copy of a delayed message": {"order", Traits{Type: MQTTClean, Entry: true}, true, func(s *sample, planted bool) {
		s.strike(Stop|Refill, "other", 9)
		s.strike(Switch, "other", either[time.Duration](planted, 15, 25))
		s.Publishes[0].Delay, s.Publishes[1].Delay = time.Second, time.Second
		s.Deliveries[0], s.Deliveries[1] = s.Deliveries[1], s.Deliveries[0]
		s.Deliveries[1].Span = at(20)
	}},
	"a switchover from a full disk hands back what was there": {"again", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.handBack(Alarm|Stall, 9)
		s.Publishes[1].Span = either(planted, at(9), at(10))
	}},
	"a resent message with QoS 2 has paid its quota": {"rate", Traits{Type: Quorum, MaxRate: 1}, false, func(s *sample, planted bool) {
		s.Publishes[1].QoS = 2
		s.pass(Message{ID: either(planted, "b", "c"), QoS: 2}, 12).Marked = true
	}},
	"a node ends with QoS 2 messages that its full disk has refused": {"repeat", Traits{Type: Classic}, true, func(s *sample, planted bool) {
		s.repeat(false)
		s.Publishes[1].QoS = 2
		s.strike(Alarm|Stall, "own", 9)
		s.strike(Crash, either(planted, "own", "other"), 12)
	}},
	"the copies of a message fill a queue": {"dropped", Traits{Type: Quorum, MaxLength: 2, Overflow: DropHead, DeadLetters: Quorum}, false, func(s *sample, planted bool) {
		s.bury("maxlen", 11)
		s.Copies = map[string]int{"a": either(planted, 2, 1)}
	}},
	"a queue is seen to drop with cause": {"lost", Traits{Type: Quorum, TTL: 3 * time.Second}, false, func(s *sample, planted bool) {
		s.vanish(Exit{Dropped: either(planted, seconds(12), seconds(11))})
	}},
	"a clean session gets nothing from before its start": {"lost", Traits{Type: MQTTClean}, false, func(s *sample, planted bool) {
		s.consumer.From, s.Deliveries = at(5).From, s.Deliveries[1:]
		s.Publishes[0].Span = either(planted, at(4), at(7))
	}},
	"a stream drops what is due": {"lost", Traits{Type: Stream, MaxAge: 5 * time.Second}, false, func(s *sample, planted bool) {
		s.Reread = s.Reread[1:]
		s.Reread[0].Span = either(planted, at(14), at(13))
	}},
	"a stream drops what nobody has read in time": {"lost", Traits{Type: Stream, MaxAge: 5 * time.Second}, true, func(s *sample, planted bool) {
		s.Publishes[0].Span = either(planted, at(5), at(7))
		s.Deliveries, s.Reread = s.Deliveries[1:], s.Reread[1:]
	}},
	"a successor lacks what was dropped with cause": {"promoted", Traits{Type: Quorum, TTL: 3 * time.Second}, false, func(s *sample, planted bool) {
		s.vanish(Exit{Dropped: either(planted, seconds(12), seconds(11))})
		s.promote()
	}},
	"a successor lacks transient messages of classic queues": {"promoted", Traits{Type: Classic}, false, func(s *sample, planted bool) {
		s.Type, s.Publishes[1].Transient, s.Deliveries[1].Span = either(planted, Classic, Quorum), true, at(17)
		s.promote()
	}},
	"a successor lacks what expires in a link": {"promoted", Traits{Type: Quorum, Linked: true}, true, func(s *sample, planted bool) {
		s.Publishes[1].TTL, s.Deliveries[1].Span = either(planted, time.Minute, 0), at(17)
		s.promote()
	}},
	"a successor lacks what retention has removed": {"promoted", Traits{Type: Stream}, false, func(s *sample, planted bool) {
		s.MaxAge = either(planted, 5*time.Second, 0)
		s.promote()
	}},
	"an expiring queue waits for the clients of a stalled node": {"expiring ends", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.hold(Stall, "own", 20, 30)
		seen := &Sighting{Span: either(planted, at(45), at(47)), Found: Present}
		s.CheckTemporary(&Temporary{Lifetime: Expiring, Uses: []*Use{{Begin: at(38), End: at(40)}}, Sightings: []*Sighting{seen}})
	}},
	"a new leader waits for the consumers of a node that was cut off": {"expiring ends", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.hold(Isolate, "own", 20, 30)
		seen := &Sighting{Span: either(planted, at(41), at(43)), Found: Present}
		s.CheckTemporary(&Temporary{Lifetime: Expiring, Uses: []*Use{{Begin: at(37), End: at(39)}}, Sightings: []*Sighting{seen}, Takeovers: seconds(35)})
	}},
	"a standby keeps its copy of a deleted queue": {"undone once", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.strike(Switch, "own", 20)
		deleted, twice := either(planted, at(10), at(8)), slices.Repeat(s.Deliveries[:1], 2)
		s.CheckUndone(&Undone{Publishes: s.Publishes[:1], Deliveries: twice, Absences: []*Span{&deleted}})
	}},
	"a queue keeps only what it has confirmed": {"kept", Traits{Type: Quorum}, false, func(s *sample, planted bool) {
		sent := &Publish{By: s.consumer, Outcome: either(planted, Open, Confirmed)}
		s.CheckKept("kept", &Kept{Publishes: []*Publish{sent}, Deliveries: map[string]*[]*Delivery{"q": &s.Deliveries}})
	}},
	"a drained node tells nobody of an alarm": {"alarm", Traits{Type: Quorum}, true, func(s *sample, planted bool) {
		s.hold(Alarm, "other", 20, 30)
		s.hold(Drain, "own", 20, 30)
		s.CheckAlarms([]AlarmProbe{{Span: at(25), Node: either(planted, "own", "third"), Resource: "disk", Served: true}})
	}},
	"a resent message with QoS 2 blocks no connection": {"alarm", Traits{Type: Quorum}, false, func(s *sample, planted bool) {
		s.hold(Alarm, "other", 3, 30)
		resent := s.Publishes[0]
		resent.Span, resent.QoS = at(8), either[uint8](planted, 2, 1)
		attempt := &Publish{Span: Span{time.Second, Never}, Message: resent.Message, By: s.consumer}
		s.Queues = []*Queue{{Publishes: append([]*Publish{attempt}, s.Publishes...)}}
		s.CheckAlarms(nil)
	}},
	"a connection is one case of an alarm": {"alarm", Traits{Type: Quorum}, false, func(s *sample, planted bool) {
		s.hold(Alarm, "other", 0, 30)
		s.pass(Message{ID: "c"}, 32)
		s.Publishes[0].Span, s.Publishes[1].To, s.Publishes[2].To = at(8), at(31).To, either(planted, at(31), at(29)).To
		s.Queues = []*Queue{&s.Queue}
		s.CheckAlarms(nil)
	}},
	"normal messages get turns between high ones": {"two priorities", Traits{Type: Quorum, TwoPriorities: true}, false, func(s *sample, planted bool) {
		s.Publishes[1].Priority = 5
		for i := range either[time.Duration](planted, 1, 3) {
			s.pass(Message{ID: fmt.Sprint(i)}, 12+i)
		}
		s.pass(Message{ID: "high", Priority: 5}, 20)
	}},
	"a rejoin ends the two priorities of a converted queue": {"two priorities", Traits{Type: Quorum, TwoPriorities: true}, true, func(s *sample, planted bool) {
		s.strike(either(planted, Convert, Move), "other", 1)
		s.strike(Stop|Refill, "other", 2)
		s.pass(Message{ID: "c"}, 12)
		s.pass(Message{ID: "high", Priority: 5}, 20)
	}},
	"a requeue that is lost leaves its message in front": {"back", Traits{Type: Quorum, RequeuesToBack: true}, true, func(s *sample, planted bool) {
		s.requeue(1)
		s.pass(Message{ID: "c"}, 31)
		s.strike(Crash, either(planted, "own", "other"), 11)
	}},
	"the node of an overdue consumer holds messages back": {"back", Traits{Type: Quorum, RequeuesToBack: true, Lease: 2 * time.Second}, false, func(s *sample, planted bool) {
		s.requeue(1)
		s.pass(Message{ID: "c"}, 31)
		overdue := s.pass(Message{ID: "held"}, 10)
		overdue.By = &Connection{Span: Span{0, Never}, Node: "other", Prefetch: 1}
		if !planted {
			overdue.To = at(30).To
			s.Deliveries = append(s.Deliveries, &Delivery{Span: at(12), ID: "held", By: s.consumer, Marked: true, Outcome: Acked})
		}
	}},
}

func TestWidenedRulesFindPlanted(t *testing.T) {
	for name, c := range tolerances {
		t.Run(name, func(t *testing.T) {
			sound, faulty := newSample(c.traits), newSample(c.traits)
			c.write(sound, false)
			sound.judge()
			if count := sound.Tally[c.rule]; len(sound.Violations) > 0 || (count.Excused > 0) != c.counted {
				t.Errorf("without the fault: got %v and %+v, want no violation, and excuses: %t", sound.Violations, count, c.counted)
			}
			c.write(faulty, true)
			faulty.judge()
			if !faulty.broke(c.rule) {
				t.Errorf("the planted fault breaks %v, want the rule %q", faulty.Violations, c.rule)
			}
		})
	}
}

// judge leaves the violations and the counts in the sample's own history.
func (s *sample) judge() {
	s.Queues = []*Queue{&s.Queue}
	if s.Promotion != nil {
		s.CheckPromoted()
	}
	s.Check()
}

func (s *sample) broke(rule string) bool {
	return slices.ContainsFunc(s.Violations, func(v Violation) bool { return v.Rule == rule })
}

// hold is strike for a fault that lasts from one second to another.
func (s *sample) hold(effect Effect, node string, from, to time.Duration) *Incident {
	s.strike(effect, node, from)
	i := s.Incidents[len(s.Incidents)-1]
	i.To = at(to).From
	return i
}

// repeatAckOf repeats the second message, which its consumer has acknowledged at that time.
func (s *sample) repeatAckOf(held Span) {
	s.Deliveries[1].Span = held
	s.repeat(true)
}

// pass publishes one more message with the others, and delivers it at that second. An earlier delivery
// of it is requeued.
func (s *sample) pass(m Message, second time.Duration) *Delivery {
	for _, earlier := range ByID(s.Deliveries)[m.ID] {
		earlier.Outcome = Requeued
	}
	d := &Delivery{Span: at(second), ID: m.ID, By: s.consumer, Outcome: Acked}
	s.Publishes = append(s.Publishes, &Publish{at(9), m, s.Connections[0], len(s.Publishes), Confirmed})
	s.Deliveries = append(s.Deliveries, d)
	return d
}

// promote forces a promotion whose successor delivers nothing.
func (s *sample) promote() {
	s.Promotion = &Promotion{Span: at(20), Nodes: []string{"far"}, Complete: 15 * time.Second}
}
