package frontend

import "github.com/brokerd/brokerd/amqp/queue"

// SettleThrough is SettleRange for the deliveries from lo to hi that went to one consumer. It
// returns lo for the next call, so that no call searches the same deliveries of others again.
func (d *Deliveries) SettleThrough(consumer string, lo, hi uint64, o queue.Outcome, tx *Publisher) uint64 {
	runs := make([]ackRun, 0, 8)
	d.mu.Lock()
	hi = min(hi, d.nextTag-1)
	collect := func(u *unacked) {
		for i := u.from(lo); lo <= hi && i < len(u.list) && u.list[i].first <= hi; i++ {
			if e := &u.list[i]; e.left > 0 && e.consumer != nil && e.consumer.Tag == consumer {
				runs = append(runs, ackRun{lo: max(lo, e.first), hi: min(hi, e.last())})
			}
		}
	}
	collect(&d.unacked)
	if d.leases != nil {
		collect(&d.leases.late)
	}
	d.mu.Unlock()
	for _, r := range runs {
		d.SettleRange(r.lo, r.hi, o, tx)
	}
	return max(lo, hi+1)
}
