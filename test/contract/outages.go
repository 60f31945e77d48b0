package contract

import (
	"errors"
	"time"
)

// ErrCancelled is the error of a connection whose consumer the broker has cancelled.
var ErrCancelled = errors.New("the broker has cancelled the consumer")

// silenceTime is a little less than the setting cluster.silence_timeout.
const silenceTime = 50 * time.Second

// onlySilence reports whether nothing worse than a short silence of nodes or links can be felt during
// s: "Its queues stay, with their consumers, and publishes to them wait." A node that starts or joins
// during a silence does not know of it. Faults in real time may close connections, as a crash does.
func (h *History) onlySilence(s Span) bool {
	since := Span{s.From - silenceTime, s.To}
	all := Span{Never, 0}
	for _, i := range h.Incidents {
		if i.Effect&splits != 0 && since.Overlaps(i.Span) {
			all = Span{min(all.From, i.From), max(all.To, i.To)}
		}
	}
	return !h.RealTime && all.To-all.From < silenceTime && !h.During(Span{min(all.From, s.From), s.To}, Losses&^splits|Slow|Move|Convert)
}

// mustOutlast reports whether a client must get neither a nack nor a cancellation during s.
func (c *checker) mustOutlast(conn *Connection, s Span) bool {
	// An exchange's sequencer refuses what is in flight when its leader changes.
	return c.onlySilence(s) && !c.Entry && !c.Linked && conn.Protocol != MQTT && !c.During(s, Absent)
}

// keepsInFlight reports whether deliveries without acknowledgement must survive the faults during s.
// The engine that has sent them repeats them on the next link.
func (c *checker) keepsInFlight(s Span) bool {
	return c.Type == Classic && c.converted == Never && c.onlySilence(s)
}

// outlasts reports whether a temporary queue must survive the faults between the start of u and s.
// Another declare may take the name of an exclusive one.
func (h *History) outlasts(t *Temporary, u *Use, s *Sighting) bool {
	since := Span{u.Begin.From, s.To}
	for _, other := range t.Uses {
		if t.Lifetime == Exclusive && other != u && other.Begin.Overlaps(since) {
			return false
		}
	}
	return !h.Disturbed(u.Begin) && h.onlySilence(since)
}
