package contract

import (
	"testing"
	"time"
)

// The former primary delivers "a", and the successor "b". No reader gets a third message.
func TestRetentionExcusesOnlyUnreadOffsetsAfterPromotion(t *testing.T) {
	for name, c := range map[string]struct {
		confirmed time.Duration // the third message
		offset    int64         // of "b"
		lost      bool
		excused   int
	}{
		"all offsets are read":      {9, promotionGap + 1, true, 0},
		"two gaps":                  {9, 2*promotionGap + 1, true, 0},
		"one offset is unread":      {9, promotionGap + 2, false, 1},
		"the successor may lack it": {16, promotionGap + 1, false, 1},
		"the end is unknown":        {9, 1, false, 3},
	} {
		s := newSample(Traits{Type: Stream, MaxAge: time.Second})
		s.Publishes = append(s.Publishes, &Publish{at(c.confirmed), Message{ID: "c"}, s.Connections[0], 2, Confirmed})
		s.Deliveries[1] = &Delivery{Span: at(30), ID: "b", By: &Connection{Span: at(30), Node: "far"}, Offset: c.offset}
		h := History{Queues: []*Queue{&s.Queue}, Promotion: &Promotion{Span: at(20), Nodes: []string{"far"}, Complete: 15 * time.Second}}
		h.Check()
		if (len(h.Violations) > 0) != c.lost || h.Tally["lost"] != (Count{Cases: 3, Excused: c.excused, Needed: min(c.excused, 1)}) {
			t.Errorf("%s: got %v and %+v, want lost=%t and %d excused", name, h.Violations, h.Tally["lost"], c.lost, c.excused)
		}
	}
}
