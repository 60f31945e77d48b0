package rates

import (
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// trendWindow is the span of a trend. A single sample's rates vary too much for a diagnosis.
const trendWindow = 30 * time.Second

// TrendOf returns the trend of a queue led here, nil if it has neither samples nor consumers.
func (m *Meter) TrendOf(id uint64, consumers int) *adminv1.QueueTrend {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.queues[id]
	if len(s) == 0 && consumers == 0 {
		return nil
	}
	t := s.trend(m.last)
	if consumers == 0 {
		t.ConsumerCapacity = 0
	}
	return t
}

// trend describes the window that ends at last, when the meter took its latest samples. The series
// ends earlier if nothing has changed since.
func (s series) trend(last time.Time) *adminv1.QueueTrend {
	if len(s) == 0 || !s[0].at.Before(last) {
		return &adminv1.QueueTrend{ConsumerCapacity: 1}
	}
	const jitter = Interval / 2
	length := func(one *Sample) uint64 { return one.Ready + one.Unacked }
	i := len(s) - 1
	end, backlog := &s[i], length(&s[i])
	for i > 0 && last.Sub(s[i].at) < trendWindow-jitter {
		i--
		backlog = min(backlog, length(&s[i]))
	}
	begin, passed := &s[i], last.Sub(s[i].at)
	if i == len(s)-1 || begin.same(&s[i+1]) { // the window begins in a pause
		passed = min(passed, trendWindow)
	}
	died := func(one *Sample) uint64 { return one.Counts[msgstat.GivenUp] + one.Counts[msgstat.Discarded] }
	stuck := begin.letters > 0 && end.letters >= begin.letters+died(end)-died(begin)
	if passed < 2*Interval-jitter {
		backlog, stuck = 0, false
	}
	var wait *float64
	if n, before := FirstDeliveries(&end.Counts), FirstDeliveries(&begin.Counts); n > before && end.waited >= begin.waited {
		wait = new(float64(end.waited-begin.waited) / float64(n-before))
	}
	// Counters start again if the queue leaves this node and returns.
	rate := func(n, before uint64) float64 { return max(slope(n, before, passed), 0) }
	r := growth(&end.Counts, &begin.Counts, passed)
	return &adminv1.QueueTrend{
		Incoming:         r.GetPublished(),
		Consumed:         Consumed(r),
		Rejected:         rate(end.Counts[msgstat.GivenUp], begin.Counts[msgstat.GivenUp]),
		Discarded:        rate(end.Counts[msgstat.Discarded], begin.Counts[msgstat.Discarded]),
		Redelivered:      r.GetRedelivered(),
		Growth:           slope(length(end), length(begin), passed),
		WaitMs:           wait,
		DeadLettersStuck: stuck,
		Backlog:          backlog,
		ConsumerCapacity: max(1-rate(end.saturated, begin.saturated)/1000, 0),
	}
}

// FirstDeliveries counts the deliveries whose waiting times queue.Waits adds up.
func FirstDeliveries(n *msgstat.Counts) uint64 {
	all := n[msgstat.Delivered] + n[msgstat.DeliveredNoAck] + n[msgstat.Got] + n[msgstat.GotNoAck]
	return all - min(all, n[msgstat.Redelivered])
}

// Consumed returns the rate of messages that are acknowledged or need no acknowledgement.
func Consumed(r *adminv1.MessageRates) float64 {
	return r.GetAcknowledged() + r.GetDeliveredAutoAck() + r.GetGotAutoAck()
}

// GivesUp reports whether a queue has rejected or discarded messages within its trend's window.
func (m *Meter) GivesUp(id uint64) bool {
	t := m.TrendOf(id, 0)
	return t.GetRejected()+t.GetDiscarded() > 0
}
