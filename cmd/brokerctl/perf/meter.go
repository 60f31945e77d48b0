package perf

import (
	"fmt"
	"runtime"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// meter turns counters into intervals and the final report. The goroutine of Run owns it.
type meter struct {
	r           *run
	started     time.Time
	start       int64 // of what counts, Unix nanoseconds
	base        totals
	used        usage
	broker      brokerUsage
	interrupted bool
	failed      bool

	at        int64 // end of the last interval
	last      totals
	intervals []Interval

	latency, confirms   *hdrhistogram.Histogram // since start
	fresh, freshConfirm *hdrhistogram.Histogram // of the interval
}

func newMeter(r *run, now int64) *meter {
	return &meter{
		r: r, started: time.Unix(0, now), start: now, at: now, used: currentUsage(), broker: readBrokerUsage(r.o.BrokerPIDs),
		latency: newHistogram(), confirms: newHistogram(), fresh: newHistogram(), freshConfirm: newHistogram(),
	}
}

func (r *run) totals() totals {
	var t totals
	now := r.clock.now()
	for _, c := range r.counters() {
		t.add(c, now)
	}
	return t
}

func (r *run) counters() (list []*counters) {
	for _, b := range r.publishing {
		list = append(list, &b.counters)
	}
	for _, b := range r.consuming {
		list = append(list, &b.counters)
	}
	for _, k := range r.callers {
		list = append(list, &k.counters)
	}
	return list
}

// streams returns what all producers have published. They must have ended.
func (r *run) streams() (list []stream) {
	for _, b := range r.publishing {
		for _, p := range b.producers {
			list = append(list, p.streams(r.topology)...)
		}
	}
	return list
}

// begin discards the stats of the warm-up.
func (m *meter) begin() {
	for _, c := range m.r.counters() {
		c.confirmPause.Store(0)
		c.receivePause.Store(0)
	}
	m.tick()
	m.start, m.base, m.used = m.at, m.last, currentUsage()
	m.intervals, m.broker = nil, readBrokerUsage(m.r.o.BrokerPIDs)
	m.latency.Reset()
	m.confirms.Reset()
}

// endPauses counts the pauses that are still open when the producers stop: they may never end.
func (m *meter) endPauses() {
	now := m.r.clock.now()
	for _, b := range m.r.publishing {
		if b.outstanding() {
			lengthen(&b.counters.confirmPause, b.counters.lastConfirmed.Load(), now)
		}
	}
	for _, b := range m.r.consuming {
		lengthen(&b.counters.receivePause, b.counters.lastReceived.Load(), now)
	}
}

// tick ends an interval.
func (m *meter) tick() {
	now, t := m.r.clock.now(), m.r.totals()
	m.fresh.Reset()
	m.freshConfirm.Reset()
	m.r.latency.take(m.fresh)
	m.r.confirms.take(m.freshConfirm)
	m.latency.Merge(m.fresh)
	m.confirms.Merge(m.freshConfirm)
	i := newInterval(time.Duration(now-m.start), time.Duration(now-m.at), t.since(m.last), m.fresh, m.freshConfirm)
	i.Blocked = t.blockedNow
	m.intervals = append(m.intervals, i)
	m.at, m.last = now, t
	if m.r.o.Progress != nil && time.Duration(i.Length*float64(time.Second)) >= m.r.o.ReportInterval/2 {
		m.r.notice("%s", i.line(m.r.o))
	}
}

func (m *meter) report() *Report {
	m.tick()
	u := currentUsage().since(m.used)
	r := newReport(m.r.o, summary{
		elapsed:   time.Duration(m.at - m.start),
		start:     m.start,
		totals:    m.last.since(m.base),
		intervals: m.intervals,
		latency:   m.latency,
		confirms:  m.confirms,
		usage:     u,
	})
	if pids := m.r.o.BrokerPIDs; len(pids) > 0 {
		r.Broker = readBrokerUsage(pids).costSince(m.broker, r)
	}
	r.Started = m.started.UTC()
	r.Interrupted = m.interrupted
	r.Blocked.Reasons = m.r.reasons
	for _, b := range m.r.publishing {
		if b.cut.Load() && !m.failed { // a failure cuts all
			r.ConnectionsCut++
		}
	}
	if r.Options.Confirm > 0 {
		r.Unconfirmed = m.last.published - m.last.confirmed - m.last.nacked
	}
	if v := m.r.verifier; v != nil {
		r.Verification = v.result(m.r.streams())
	}
	return r
}

// line is the progress output of an interval.
func (i *Interval) line(o *Options) string {
	s := fmt.Sprintf("%7.1f s", i.At)
	if o.Producers > 0 {
		s += fmt.Sprintf("  sent %9.0f/s", i.Published)
		if o.Confirm > 0 {
			s += fmt.Sprintf("  confirmed %9.0f/s", i.Confirmed)
		}
	}
	if o.Consumers > 0 {
		s += fmt.Sprintf("  received %9.0f/s", i.Received)
	}
	if i.Latency != nil {
		s += fmt.Sprintf("  latency p50 %s p99 %s", micros(i.Latency.P50), micros(i.Latency.P99))
	}
	if i.ConfirmLatency != nil {
		s += fmt.Sprintf("  confirm p50 %s p99 %s", micros(i.ConfirmLatency.P50), micros(i.ConfirmLatency.P99))
	}
	if i.Blocked > 0 {
		s += fmt.Sprintf("  %d blocked", i.Blocked)
	}
	return s
}

// usage is what the process has used so far.
type usage struct {
	user, system time.Duration
	gcCycles     uint32
	gcPause      time.Duration
}

func currentUsage() usage {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	u := usage{gcCycles: m.NumGC, gcPause: time.Duration(m.PauseTotalNs)}
	u.user, u.system = processTimes()
	return u
}

func (u usage) since(base usage) usage {
	u.user -= base.user
	u.system -= base.system
	u.gcCycles -= base.gcCycles
	u.gcPause -= base.gcPause
	return u
}
