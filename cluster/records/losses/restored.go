package losses

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
)

// An entry that is stored with the status Restored is a credit: it counts messages that undo has
// brought back. Its reason is undo's, and its times are when undo had stored them, which is after
// they were lost. Report.Judge sets credits off against losses, and does not list them.

// creditSkew is how much the clocks of the queue's node and of undo's may differ.
const creditSkew = 2 * time.Second

var keptAs = map[string]string{"overflow": "maxlen", "delivery-limit": "delivery_limit", "removed": "purged", "queue-expired": "deleted"}

// KeptAs returns undo's name for a reason.
func KeptAs(reason string) string { return cmp.Or(keptAs[reason], reason) }

// Restored records a credit. Older ones span more time, so that a restore of many days needs few.
func (l *Ledger) Restored(at Place, reason string, stored time.Time, n uint64) {
	from := Source{Place: at, Reason: reason, Status: Restored}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closeOld(time.Now())
	s := l.shareOf(&from)
	r := s.open[from]
	if r != nil && (stored.Before(r.Last) || stored.Sub(r.First) > max(entrySpan, time.Since(stored)/8)) {
		s.closed, r = append(s.closed, r), nil
	}
	if r == nil {
		r = &row{Entry: Entry{ID: rand.Uint64(), Source: from, First: stored}}
		s.open[from] = r
	}
	r.Messages, r.Last = r.Messages+n, stored
	l.touch(r, r.Messages == n)
}

// setOff removes the credits from entries, which are latest first. It gives the status Restored to
// the losses that they cover in full.
func setOff(entries []*Entry) []*Entry {
	credits := map[Place][]Entry{}
	entries = slices.DeleteFunc(entries, func(e *Entry) bool {
		if e.Status == Restored {
			credits[e.Place] = append(credits[e.Place], *e)
		}
		return e.Status == Restored
	})
	// Unroutable dead letters are kept by the reason of their death, so they get what others leave.
	for _, letters := range []bool{false, true} {
		for _, e := range entries {
			if e.Messages == 0 || letters != (e.Reason == queue.ExitNoTarget.String()) {
				continue
			}
			missing := e.Messages
			for i, c := range credits[e.Place] {
				died := c.Reason != "purged" && c.Reason != "deleted"
				if (c.Reason == KeptAs(e.Reason) || letters && died) && e.First.Sub(c.Last) < creditSkew {
					n := min(missing, c.Messages)
					missing, credits[e.Place][i].Messages = missing-n, c.Messages-n
				}
			}
			if missing == 0 {
				e.Status = Restored
			}
		}
	}
	return entries
}
