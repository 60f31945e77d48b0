package api

import (
	"fmt"
	"slices"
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

// Warnings of a response that lacks samples.
var (
	spanTooLong    = fmt.Sprintf("samples are left out: ask for at most %d of each value, within a year", mostSamples)
	tooManySamples = fmt.Sprintf("samples after the first %d are left out: ask for fewer objects or columns", allSamples)
)

// span is the requested range of samples, zero for none.
type span struct {
	age, step time.Duration
	gauges    bool // the values can fall; a counter does so only if it starts anew
}

// spanOf parses the parameters of a kind. Invalid ones request no samples.
func (c *call) spanOf(kind string) span {
	age, err := strconv.Atoi(c.query.Get(kind + "_age"))
	step, wrong := strconv.Atoi(c.query.Get(kind + "_incr"))
	if err != nil || wrong != nil || step <= 0 || age < step {
		return span{}
	}
	if age > maxAge || age/step > mostSamples {
		c.noteCut(spanTooLong)
		return span{}
	}
	return span{time.Duration(age) * time.Second, time.Duration(step) * time.Second, kind == ofLengths || kind == ofNodes}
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
	if s.step > 0 && c.samples >= allSamples {
		c.noteCut(tooManySamples)
	}
	switch {
	case s.step > 0 && c.samples < allSamples:
		if len(h) > 0 {
			c.samples += int(s.age/s.step) + 1
		}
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

// at returns the value at t. It is not known unless all histories go back that far. The value
// was true lag before t. A longer gap than one interval means that nothing has changed.
func (h histories) at(t time.Time, of func(*adminv1.Sample) uint64) (sum uint64, lag time.Duration, known bool) {
	for _, one := range h {
		list := one.GetSamples()
		i := sort.Search(len(list), func(i int) bool { return list[i].GetTime().AsTime().After(t) })
		if i == 0 {
			return 0, 0, false
		}
		sum += of(list[i-1])
		lag += t.Sub(list[i-1].GetTime().AsTime()) % rates.Interval / time.Duration(len(h))
	}
	return sum, lag, len(h) > 0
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

// sampled returns the samples that are known, newest first, or else the current value alone.
func sampled(s span, n uint64, rate float64, h histories, of func(*adminv1.Sample) uint64) *object {
	now := time.Now()
	var samples []*object
	sum, avgRate := 0.0, 0.0
	for back := time.Duration(0); back <= s.age; back += s.step {
		at := now.Truncate(s.step).Add(-back)
		then, lag, known := h.at(at, of)
		if !known {
			break
		}
		samples = append(samples, obj("sample", then, "timestamp", at.UnixMilli()))
		sum += float64(then)
		avgRate = float64(int64(n-then)) / max(now.Sub(at)+lag, rates.Interval).Seconds()
	}
	if len(samples) == 0 {
		samples, sum = append(samples, obj("sample", n, "timestamp", now.UnixMilli())), float64(n)
		avgRate = rate
	}
	if !s.gauges {
		avgRate = max(avgRate, 0)
	}
	return obj("rate", rate, "samples", samples, "avg_rate", avgRate, "avg", sum/float64(len(samples)))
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
	t.history = slices.Concat(t.history, historyOf(s.GetHistory()), s.GetLostHistories())
}
