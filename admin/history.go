package admin

import (
	"cmp"
	"maps"
	"runtime"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// sampleEvery is the sampling interval, over which rates are computed.
	sampleEvery = 5 * time.Second
	// mostSamples bounds all series together, at 192 bytes a sample. More series get shorter.
	mostSamples = 130_000
	// leastSamples is the minimum for each series; rates need that many.
	leastSamples = 3
	// forgetLooks is how long a look is kept without being renewed.
	forgetLooks = 2 * time.Minute
)

// counted holds the fields of adminv1.MessageCounts, in order.
type counted [13]uint64

// meter samples this node's counters. Idle objects cost nothing: a queue has samples only for an
// hour after its last activity. It is safe for concurrent use.
type meter struct {
	logins loginBase

	api *api

	mu        sync.Mutex
	last      time.Time         // when the last samples were taken
	queues    map[uint64]series // by id
	vhosts    map[string]series
	exchanges map[exchangeKey]series
	node      series
	looks     map[lookKey]*look
}

type exchangeKey struct{ vhost, name string }

// lookKey names a connection, or a channel of it if number is not 0.
type lookKey struct {
	connection uint64
	number     uint16
}

// look is the last reading of a connection or channel. Its rates span at least a second.
type look struct {
	at     time.Time
	n      counted
	rates  *adminv1.MessageRates
	active time.Time // when n last grew
}

func newMeter(a *api) *meter {
	return &meter{api: a, queues: make(map[uint64]series), vhosts: make(map[string]series), exchanges: make(map[exchangeKey]series),
		looks: make(map[lookKey]*look)}
}

func (m *meter) run(end <-chan struct{}) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			m.sample(now)
			m.api.index.forget(now.Add(-forgetLooks))
		case <-m.api.latest.wanted:
			m.api.count()
		case <-end:
			return
		}
	}
}

func (m *meter) sample(now time.Time) {
	a := m.api
	all, stats, usage := a.count(), a.AMQP.Stats(), a.Host.Usage()
	n := func(v int64) uint64 { return uint64(max(v, 0)) }
	m.mu.Lock()
	defer m.mu.Unlock()
	most := max(mostSamples/max(len(m.queues)+len(m.vhosts)+len(m.exchanges), 1), leastSamples)
	m.sampleQueues(now, most)
	state := a.Broker.State()
	for v := range state.VHosts() { // a node may lead queues of a vhost in which it has no clients
		vhost := v.Name
		t, f := all.traffic[vhost], cmp.Or(all.vhosts[text(vhost)], &vhostStats{})
		if s := m.vhosts[vhost]; len(s) > 0 || t.Received+f.ready+f.unacked > 0 {
			s.add(sample{at: now, n: countedOf(&t.Counts), received: t.Received, sent: t.Sent, ready: f.ready, unacked: f.unacked}, m.last)
			keep(m.vhosts, vhost, s, now, long, most)
		}
	}
	maps.DeleteFunc(m.vhosts, func(vhost string, _ series) bool { return state.VHost(vhost) == nil })
	m.sampleExchanges(now, most)
	m.node.add(sample{at: now, n: countedOfStats(&stats), ready: all.ready, unacked: all.unacked, received: stats.BytesRead, sent: stats.BytesWritten,
		node: &nodeSample{n(usage.Memory), n(usage.DiskFree), n(usage.FDs), uint64(stats.Connections), uint64(runtime.NumGoroutine()),
			churnOf(&stats, a.Broker.Stats(), &usage)}}, m.last)
	if len(m.node)%slack == 0 {
		m.node.thin(now, long, mostSamples)
	}
	maps.DeleteFunc(m.looks, func(_ lookKey, l *look) bool { return now.Sub(l.at) > forgetLooks })
	m.last = now
}

// sampleQueues samples active queues. It does slow lookups by ID only when a queue has gone.
func (m *meter) sampleQueues(now time.Time, most int) {
	b, missing := m.api.Broker, len(m.queues)
	for id, q := range b.SampleQueues(now.UnixMilli()) {
		s, known := m.queues[id]
		status := q.Counters()
		if known {
			missing--
		} else if !q.Active && (status.Consumers == 0 || status.Ready == 0) {
			continue
		}
		totals := q.Totals()
		s.add(sample{at: now, n: countedOfQueue(&totals), ready: uint64(status.Ready), unacked: uint64(status.Unacked),
			rejected: totals[queue.Rejected], discarded: totals[queue.Discarded], saturated: uint64(q.Saturated())}, m.last)
		keep(m.queues, id, s, now, short, most)
	}
	if missing != 0 {
		maps.DeleteFunc(m.queues, func(id uint64, _ series) bool { return b.Gauge(id) == nil })
	}
}

func (m *meter) sampleExchanges(now time.Time, most int) {
	seen := make(map[exchangeKey]bool, len(m.exchanges))
	for t := range m.api.Broker.ExchangeTraffic() {
		key := exchangeKey{t.VHost, t.Name}
		s := m.exchanges[key]
		s.add(sample{at: now, n: countedOfExchange(t)}, m.last)
		keep(m.exchanges, key, s, now, short, most)
		seen[key] = true
	}
	maps.DeleteFunc(m.exchanges, func(key exchangeKey, _ series) bool { return !seen[key] })
}

// keep stores a series, or drops it if it has been idle for its whole retention time.
func keep[K comparable](all map[K]series, key K, s series, now time.Time, tiers []tier, most int) {
	if now.Sub(s[len(s)-1].at) > min(tiers[len(tiers)-1].age, time.Duration(most)*sampleEvery) {
		delete(all, key)
		return
	}
	if len(s) > most || len(s)%slack == 0 {
		s.thin(now, tiers, most)
	}
	all[key] = s
}

// ofQueue returns the rates of a queue, nil for none.
func (m *meter) ofQueue(id uint64) *adminv1.MessageRates {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.queues[id].rates(m.last)
}

func (m *meter) queueHistory(id uint64) []*adminv1.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.queues[id].history()
}

func (m *meter) ofExchange(vhost, name string) *adminv1.MessageRates {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.exchanges[exchangeKey{vhost, name}].rates(m.last)
}

func (m *meter) exchangeHistory(vhost, name string) []*adminv1.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.exchanges[exchangeKey{vhost, name}].history()
}

// ofVHost returns the message rates of a vhost, nil if idle, and its byte rates.
func (m *meter) ofVHost(name string) (rates *adminv1.MessageRates, received, sent float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	received, sent = m.vhosts[name].bytes(m.last)
	return m.vhosts[name].rates(m.last), received, sent
}

func (m *meter) vhostHistory(name string) []*adminv1.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.vhosts[name].history()
}

func (m *meter) ofNode(history bool) (*adminv1.MessageRates, []*adminv1.Sample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !history {
		return m.node.rates(m.last), nil
	}
	return m.node.rates(m.last), m.node.history()
}

// look returns a connection's or channel's rates since the previous look, and its last activity.
func (m *meter) look(key lookKey, since time.Time, counts *frontend.Counts) (*adminv1.MessageRates, time.Time) {
	now, n := time.Now(), countedOf(counts)
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.looks[key]
	if l == nil {
		l = &look{at: since, active: since}
		m.looks[key] = l
	}
	if passed := now.Sub(l.at); passed >= time.Second {
		if n != l.n {
			l.active = now
		}
		l.rates = growth(&n, &l.n, passed)
		l.at, l.n = now, n
	}
	return l.rates, l.active
}

func countedOf(c *frontend.Counts) counted {
	return counted{c.Published, c.Confirmed, c.Returned, c.Dropped, c.Delivered, c.Got, c.Acknowledged, c.Rejected, c.DeliveredNoAck, c.GotNoAck,
		c.GotNothing, c.Redelivered}
}

func countedOfStats(s *frontend.Stats) counted {
	return counted{s.Received, s.Confirmed + s.Refused, s.Returned, s.Dropped, s.DeliveredManualAck + s.DeliveredAutoAck, s.GotManualAck + s.GotAutoAck,
		s.Acknowledged, s.Rejected, s.DeliveredAutoAck, s.GotAutoAck, s.GetEmpty, s.Redelivered, s.Routed}
}

func countedOfExchange(t cluster.ExchangeTraffic) counted { return counted{0: t.In, 12: t.Out} }

func countedOfQueue(t *queue.Totals) counted {
	return counted{t[queue.Published], 0, 0, 0, t[queue.Delivered] + t[queue.DeliveredNoAck], t[queue.Got] + t[queue.GotNoAck], t[queue.Acknowledged], 0,
		t[queue.DeliveredNoAck], t[queue.GotNoAck], t[queue.GotNothing], t[queue.Redelivered]}
}

// show converts n, to nil if all counts are 0.
func (n *counted) show() *adminv1.MessageCounts {
	if *n == (counted{}) {
		return nil
	}
	return n.message()
}

func (n counted) message() *adminv1.MessageCounts {
	return &adminv1.MessageCounts{Published: n[0], Confirmed: n[1], Returned: n[2], Dropped: n[3], Delivered: n[4], Got: n[5], Acknowledged: n[6],
		Rejected: n[7], DeliveredAutoAck: n[8], GotAutoAck: n[9], GetEmpty: n[10], Redelivered: n[11], Routed: n[12]}
}

// growth returns rates, nil if nothing changed. Counts may dip while their source is closing.
func growth(n, before *counted, passed time.Duration) *adminv1.MessageRates {
	if *n == *before || passed <= 0 {
		return nil
	}
	var r [len(counted{})]float64
	for i := range n {
		r[i] = max(float64(int64(n[i]-before[i])), 0) / passed.Seconds()
	}
	return &adminv1.MessageRates{Published: r[0], Confirmed: r[1], Returned: r[2], Dropped: r[3], Delivered: r[4], Got: r[5], Acknowledged: r[6],
		Rejected: r[7], DeliveredAutoAck: r[8], GotAutoAck: r[9], GetEmpty: r[10], Redelivered: r[11], Routed: r[12]}
}

func (n *counted) add(m *adminv1.MessageCounts) {
	for i, v := range [len(counted{})]uint64{m.GetPublished(), m.GetConfirmed(), m.GetReturned(), m.GetDropped(), m.GetDelivered(), m.GetGot(),
		m.GetAcknowledged(), m.GetRejected(), m.GetDeliveredAutoAck(), m.GetGotAutoAck(), m.GetGetEmpty(), m.GetRedelivered(), m.GetRouted()} {
		n[i] += v
	}
}

// SumRates adds rates of two nodes, each of which may be nil.
func SumRates(a, b *adminv1.MessageRates) *adminv1.MessageRates {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return &adminv1.MessageRates{Published: a.Published + b.Published, Confirmed: a.Confirmed + b.Confirmed, Returned: a.Returned + b.Returned,
		Dropped: a.Dropped + b.Dropped, Delivered: a.Delivered + b.Delivered, Got: a.Got + b.Got, Acknowledged: a.Acknowledged + b.Acknowledged,
		Rejected: a.Rejected + b.Rejected, DeliveredAutoAck: a.DeliveredAutoAck + b.DeliveredAutoAck, GotAutoAck: a.GotAutoAck + b.GotAutoAck,
		GetEmpty: a.GetEmpty + b.GetEmpty, Redelivered: a.Redelivered + b.Redelivered, Routed: a.Routed + b.Routed,
		Ready: a.Ready + b.Ready, Unacknowledged: a.Unacknowledged + b.Unacknowledged}
}
