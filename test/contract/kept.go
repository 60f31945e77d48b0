package contract

import "slices"

// Kept is what clients have seen of durable queues that all get the same persistent messages. Those
// are far from their TTL, and are consumed only after the last fault.
type Kept struct {
	Publishes  []*Publish
	Deliveries map[string]*[]*Delivery // by queue
}

// missing returns the confirmed messages that a queue has not delivered.
func (k *Kept) missing(queue string) []*Publish {
	got := ByID(*k.Deliveries[queue])
	return slices.DeleteFunc(slices.Clone(k.Publishes), func(p *Publish) bool { return p.Outcome != Confirmed || got[p.ID] != nil })
}

// Missing reports whether a queue still owes a message. The caller holds the lock.
func (k *Kept) Missing() bool {
	return slices.ContainsFunc(sorted(k.Deliveries), func(queue string) bool { return len(k.missing(queue)) > 0 })
}

// CheckKept requires that each queue has delivered each confirmed message. No incident is an excuse.
// It takes the lock.
func (h *History) CheckKept(rule string, k *Kept) {
	if !slices.ContainsFunc(k.Publishes, func(p *Publish) bool { return p.Outcome == Confirmed }) {
		return
	}
	for _, queue := range sorted(k.Deliveries) {
		gone := k.missing(queue)
		h.Judge(rule, len(gone) == 0, false, "queue %s has lost %d confirmed messages, first %v", queue, len(gone), gone[:min(len(gone), 1)])
	}
}
