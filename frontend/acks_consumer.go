package frontend

import "github.com/brokerd/brokerd/amqp/queue"

// SettleThrough is SettleRange for all deliveries up to a tag that went to one consumer.
func (d *Deliveries) SettleThrough(consumer string, tag uint64, o queue.Outcome, tx *Publisher) {
	runs := make([]ackRun, 0, 8)
	d.mu.Lock()
	d.unacked.oldest(func(e *delivery, first uint64) bool {
		if first <= tag && e.consumer != nil && e.consumer.Tag == consumer {
			runs = append(runs, ackRun{lo: first, hi: min(tag, e.last())})
		}
		return e.last() < tag
	})
	d.mu.Unlock()
	for _, r := range runs {
		d.SettleRange(r.lo, r.hi, o, tx)
	}
}
