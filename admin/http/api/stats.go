package api

import (
	"sort"
	"strconv"
	"time"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/msgstat"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Prefixes of the parameters that request samples, as in lengths_age and lengths_incr (seconds).
const (
	ofLengths  = "lengths"
	ofMessages = "msg_rates"
	ofData     = "data_rates"
	ofNodes    = "node_stats"
)

const (
	mostSamples = 1000               // for each value
	allSamples  = 100_000            // for each response; further values get none
	maxAge      = 365 * 24 * 60 * 60 // in seconds
)

// span is the requested range of samples, zero for none.
type span struct{ age, step time.Duration }

// spanOf parses the parameters of a kind. Invalid ones request no samples.
func (c *call) spanOf(kind string) span {
	age, err := strconv.Atoi(c.query.Get(kind + "_age"))
	step, wrong := strconv.Atoi(c.query.Get(kind + "_incr"))
	if err != nil || wrong != nil || step <= 0 || age < step || age > maxAge || age/step > mostSamples {
		return span{}
	}
	return span{time.Duration(age) * time.Second, time.Duration(step) * time.Second}
}

// noRate is the _details object of a constant value.
var noRate = obj("rate", 0.0)

// rated adds a value with its rate and, on request, samples. of extracts it from a sample.
func (c *call) rated(o *object, name string, n uint64, rate float64, kind string, h histories, of func(*adminv1.Sample) uint64) {
	o.add(name, n)
	if !o.only.has(name + "_details") {
		return
	}
	s := c.spanOf(kind)
	switch {
	case s.step > 0 && c.samples < allSamples:
		c.samples += int(s.age/s.step) + 1
		o.add(name+"_details", sampled(s, n, rate, h, of))
	case rate == 0:
		o.add(name+"_details", noRate)
	default:
		o.add(name+"_details", obj("rate", rate))
	}
}

// histories holds one history for each node. Their values are summed.
type histories []*adminv1.History

func historyOf(samples []*adminv1.Sample) histories {
	if len(samples) == 0 {
		return nil
	}
	return histories{{Samples: samples}}
}

// at returns the value at t, or the oldest known one.
func (h histories) at(t time.Time, of func(*adminv1.Sample) uint64) (sum uint64) {
	for _, one := range h {
		list := one.GetSamples()
		if i := sort.Search(len(list), func(i int) bool { return list[i].GetTime().AsTime().After(t) }); len(list) > 0 {
			sum += of(list[max(i-1, 0)])
		}
	}
	return sum
}

// rate returns the change of a number per second between the last two samples of each node. It is
// only for histories of nodes, which get a sample even if nothing changes.
func (h histories) rate(of func(*adminv1.Sample) uint64) (sum float64) {
	for _, one := range h {
		if list := one.GetSamples(); len(list) > 1 {
			last, before := list[len(list)-1], list[len(list)-2]
			if passed := last.GetTime().AsTime().Sub(before.GetTime().AsTime()); passed > 0 {
				sum += float64(int64(of(last)-of(before))) / passed.Seconds()
			}
		}
	}
	return sum
}

// sampled returns samples, newest first. Without a history the value is constant.
func sampled(s span, n uint64, rate float64, h histories, of func(*adminv1.Sample) uint64) *object {
	now := time.Now().Truncate(s.step)
	samples := make([]*object, 0, int(s.age/s.step)+1)
	sum, oldest := 0.0, n
	for back := time.Duration(0); back <= s.age; back += s.step {
		at := now.Add(-back)
		if len(h) > 0 {
			oldest = h.at(at, of)
		}
		samples = append(samples, obj("sample", oldest, "timestamp", at.UnixMilli()))
		sum += float64(oldest)
	}
	return obj("rate", rate, "samples", samples, "avg_rate", max(float64(int64(n-oldest)), 0)/s.age.Seconds(), "avg", sum/float64(len(samples)))
}

// traffic is the input of message_stats.
type traffic struct {
	n       *adminv1.MessageCounts
	rates   *adminv1.MessageRates
	history histories
	disk    *adminv1.Churn // only for whole nodes
}

// addStats adds message_stats, if there are any. Queues do not count confirms.
func (c *call) addStats(o *object, t traffic, isQueue bool) {
	if !o.only.has("message_stats") {
		return
	}
	stats := newObject(o.only.of("message_stats"), 24)
	if t.n.GetPublished() > 0 {
		c.addAll(stats, t, msgstat.Publishes[:1])
		if !isQueue {
			c.addAll(stats, t, msgstat.Publishes[1:])
		}
	}
	if t.n.GetDelivered()+t.n.GetGot()+t.n.GetGetEmpty() > 0 {
		c.addAll(stats, t, msgstat.Deliveries)
	}
	if t.disk != nil {
		add := c.churnAdder(stats, t.disk, t.history)
		add("disk_reads", (*adminv1.Churn).GetDiskReads)
		add("disk_writes", (*adminv1.Churn).GetDiskWrites)
	}
	if len(stats.fields) > 0 {
		o.add("message_stats", stats)
	}
}

func (c *call) addAll(o *object, t traffic, list []msgstat.Counter) {
	for _, s := range list {
		if s.Stat != "" {
			c.rated(o, s.Stat, rates.Counts(t.n).Of(s), rates.Values(t.rates).Of(s), ofMessages, t.history,
				func(one *adminv1.Sample) uint64 { return rates.Counts(one.GetMessages()).Of(s) })
		}
	}
}

// lengths adds message counts. Delayed messages are neither ready nor unacknowledged.
func (c *call) lengths(o *object, ready, unacked, delayed uint64, r *adminv1.MessageRates, h histories) {
	total := func(s *adminv1.Sample) uint64 { return s.GetMessagesReady() + s.GetMessagesUnacknowledged() }
	c.rated(o, "messages", ready+unacked+delayed, r.GetReady()+r.GetUnacknowledged(), ofLengths, h, total)
	c.rated(o, "messages_ready", ready, r.GetReady(), ofLengths, h, (*adminv1.Sample).GetMessagesReady)
	c.rated(o, "messages_unacknowledged", unacked, r.GetUnacknowledged(), ofLengths, h, (*adminv1.Sample).GetMessagesUnacknowledged)
	o.add("messages_delayed", delayed)
}

func (t *traffic) add(s *adminv1.GetNodeStatusResponse) {
	t.n, t.rates = rates.Sum(t.n, s.GetMessages()), rates.Sum(t.rates, s.GetRates())
	t.history = append(t.history, historyOf(s.GetHistory())...)
}
