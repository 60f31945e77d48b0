package contract

import "time"

// Rerouted is what clients have seen of unroutable messages that their exchange has kept, and that an
// operator has routed again after all faults.
type Rerouted struct {
	Publishes   []*Publish
	Deliveries  []*Delivery
	Interrupted bool // a restore has failed
}

// strayStoreTime is how long a healthy cluster may have such a message only in memory.
const strayStoreTime = 3 * time.Second

// CheckRerouted requires that each confirmed message has arrived, and only once. It takes the lock.
func (h *History) CheckRerouted(r *Rerouted) {
	got := ByID(r.Deliveries)
	for _, p := range r.Publishes {
		life := Span{p.From, Never}
		if p.Outcome == Confirmed {
			delayed := h.During(Span{p.From, p.To + strayStoreTime}, Losses|Slow|Sicken)
			// These messages are the first to give way to a full disk.
			excused := (delayed && h.During(life, Crash|Stop|Stall, p.By.Node)) || h.During(life, Alarm)
			h.Judge("rerouted", len(got[p.ID]) > 0, excused, "an unroutable message was not kept: %v", p)
		}
		h.Judge("undone once", len(got[p.ID]) <= 1, r.Interrupted, "an unroutable message has arrived %d times: %v", len(got[p.ID]), p)
	}
}
