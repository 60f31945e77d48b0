package contract

import (
	"fmt"
	"slices"
	"time"
)

// Books are the broker's account of a queue, and the driver's own.
type Books struct {
	Entered, Present uint64
	Left, Lost       map[string]uint64 // by reason: in the books, and in the list of losses
	Unroutable       uint64            // in the list of losses of its virtual host

	// When the driver saw a message enter the queue, and an engine take over from an earlier one.
	Entries, Takeovers []time.Duration
}

// bookingTime is how long a healthy queue may take to store its books.
const bookingTime = 3 * time.Second

// AuditBooks returns the first fault in the books of a queue that was never deleted. The caller holds
// the lock.
func (h *History) AuditBooks(q *Queue, b Books) error {
	sum, run := b.Present, Span{0, Never}
	for _, n := range b.Left {
		sum += n
	}
	mayExpire := q.TTL > 0 || slices.ContainsFunc(q.Publishes, func(p *Publish) bool { return p.TTL > 0 })
	strays, _ := h.strays(q)
	switch sure := h.surelyBooked(b); {
	case sum != b.Entered:
		return fmt.Errorf("%d messages have entered, but %d are present and %v have left", b.Entered, b.Present, b.Left)
	case b.Entered < sure:
		return fmt.Errorf("%d messages have entered, but the books have only %d", sure, b.Entered)
	case b.Left["purged"] > 0 && !h.During(run, Purge), b.Left["overflow"] > 0 && q.Overflow != DropHead, b.Left["expired"] > 0 && !mayExpire:
		return fmt.Errorf("one of the reasons %v does not apply", b.Left)
	case b.Unroutable < strays:
		return fmt.Errorf("%d messages were unroutable, but the losses have only %d", strays, b.Unroutable)
	case len(b.Takeovers) > 0: // a crash forgets the latest counts, and may repeat a loss
		return nil
	case b.Entered != uint64(len(b.Entries)) || b.Left["unrecorded"] > 0:
		return fmt.Errorf("%d messages have entered, but the books have %d, and %v", len(b.Entries), b.Entered, b.Left)
	case b.Left["dead-lettered"] < uint64(len(ByID(q.Letters))):
		return fmt.Errorf("%d dead letters have arrived, but the books have %v", len(ByID(q.Letters)), b.Left)
	}
	for _, reason := range []string{"rejected", "expired", "overflow", "delivery-limit", "dead-letter-unroutable", "purged"} {
		if b.Left[reason] != b.Lost[reason] {
			return fmt.Errorf("the books have %v, but the losses are %v", b.Left, b.Lost)
		}
	}
	return nil
}

// CountBooked adds the messages of books that have passed their audit to the tally. Each that they lack
// has needed an excuse. It takes the lock.
func (h *History) CountBooked(q *Queue, b Books) {
	h.Lock()
	defer h.Unlock()
	_, strays := h.strays(q)
	lacking := max(0, len(b.Entries)-int(b.Entered)) + max(0, int(strays)-int(b.Unroutable))
	h.Tally.add("booked", Count{Cases: len(b.Entries) + int(strays), Excused: lacking, Needed: lacking})
}

// surelyBooked counts the entries that no later fault can have taken from the books.
func (h *History) surelyBooked(b Books) (n uint64) {
	for _, at := range b.Entries {
		if h.During(Span{at, Never}, Wipe|Refill|PowerCut|Stall|Alarm) {
			continue
		}
		near := func(takeover time.Duration) bool { return (takeover - at).Abs() <= 2*bookingTime }
		if !h.During(Span{at, at + bookingTime}, ^(Purge|Reconfigure)) && !slices.ContainsFunc(b.Takeovers, near) {
			n++
		}
	}
	return n
}

// strays counts the unroutable messages that nodes have confirmed, and those that no later fault can
// have made them forget.
func (h *History) strays(q *Queue) (sure, all uint64) {
	if q.Linked || q.Entry {
		return 0, 0
	}
	for _, p := range q.Publishes {
		if !p.Stray || p.Outcome != Confirmed || p.By.Protocol != AMQP091 {
			continue
		}
		all++
		if !h.During(Span{p.From, Never}, Crash|Stop|Wipe|PowerCut|Stall) {
			sure++
		}
	}
	return sure, all
}
