package rates

import (
	"maps"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// Interval is the sampling interval, over which rates are computed.
	Interval = 5 * time.Second
	// mostSamples bounds all series together, at 208 bytes a sample. More series get shorter.
	mostSamples = 130_000
	// leastSamples is the minimum for each series; rates need that many.
	leastSamples = 3
	// ForgetLooks is how long a look is kept without being renewed.
	ForgetLooks = 2 * time.Minute
)

// Meter samples this node's counters. Idle objects cost nothing: a queue has samples only for an
// hour after its last activity. It is safe for concurrent use.
type Meter struct {
	broker *cluster.Broker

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
	n      msgstat.Counts
	rates  *adminv1.MessageRates
	active time.Time // when n last grew
}

// NewMeter returns a meter without samples.
func NewMeter(b *cluster.Broker) *Meter {
	return &Meter{broker: b, queues: make(map[uint64]series), vhosts: make(map[string]series), exchanges: make(map[exchangeKey]series),
		looks: make(map[lookKey]*look)}
}

// Record adds the samples of the node and its vhosts, and takes those of queues and exchanges.
func (m *Meter) Record(now time.Time, node Sample, ofVHost func(name string) Sample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	most := max(mostSamples/max(len(m.queues)+len(m.vhosts)+len(m.exchanges), 1), leastSamples)
	m.sampleQueues(now, most)
	state := m.broker.State()
	for v := range state.VHosts() { // a node may lead queues of a vhost in which it has no clients
		if s, one := m.vhosts[v.Name], ofVHost(v.Name); len(s) > 0 || one.Received+one.Ready+one.Unacked > 0 {
			one.at = now
			s.add(one, m.last)
			keep(m.vhosts, v.Name, s, now, long, most)
		}
	}
	maps.DeleteFunc(m.vhosts, func(vhost string, _ series) bool { return state.VHost(vhost) == nil })
	m.sampleExchanges(now, most)
	node.at = now
	m.node.add(node, m.last)
	if len(m.node)%slack == 0 {
		m.node.thin(now, long, mostSamples)
	}
	maps.DeleteFunc(m.looks, func(_ lookKey, l *look) bool { return now.Sub(l.at) > ForgetLooks })
	m.last = now
}

// sampleQueues samples active queues. It does slow lookups by ID only when a queue has gone.
func (m *Meter) sampleQueues(now time.Time, most int) {
	b, missing := m.broker, len(m.queues)
	for id, q := range b.SampleQueues(now.UnixMilli()) {
		s, known := m.queues[id]
		status := q.Counters()
		if known {
			missing--
		} else if !q.Active && (status.Consumers == 0 || status.Ready == 0) {
			continue
		}
		s.add(Sample{at: now, Counts: q.Totals(), Ready: uint64(status.Ready), Unacked: uint64(status.Unacked),
			saturated: uint64(q.Saturated())}, m.last)
		keep(m.queues, id, s, now, short, most)
	}
	if missing != 0 {
		maps.DeleteFunc(m.queues, func(id uint64, _ series) bool { return b.Gauge(id) == nil })
	}
}

func (m *Meter) sampleExchanges(now time.Time, most int) {
	seen := make(map[exchangeKey]bool, len(m.exchanges))
	for t := range m.broker.ExchangeTraffic() {
		key := exchangeKey{t.VHost, t.Name}
		s := m.exchanges[key]
		s.add(Sample{at: now, Counts: ExchangeCounts(t)}, m.last)
		keep(m.exchanges, key, s, now, short, most)
		seen[key] = true
	}
	maps.DeleteFunc(m.exchanges, func(key exchangeKey, _ series) bool { return !seen[key] })
}

// keep stores a series, or drops it if it has been idle for its whole retention time.
func keep[K comparable](all map[K]series, key K, s series, now time.Time, tiers []tier, most int) {
	if now.Sub(s[len(s)-1].at) > min(tiers[len(tiers)-1].age, time.Duration(most)*Interval) {
		delete(all, key)
		return
	}
	if len(s) > most || len(s)%slack == 0 {
		s.thin(now, tiers, most)
	}
	all[key] = s
}

// OfQueue returns the rates of a queue, nil for none.
func (m *Meter) OfQueue(id uint64) *adminv1.MessageRates {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.queues[id].rates(m.last)
}

func (m *Meter) QueueHistory(id uint64) []*adminv1.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.queues[id].history()
}

func (m *Meter) OfExchange(vhost, name string) *adminv1.MessageRates {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.exchanges[exchangeKey{vhost, name}].rates(m.last)
}

func (m *Meter) ExchangeHistory(vhost, name string) []*adminv1.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.exchanges[exchangeKey{vhost, name}].history()
}

// OfVHost returns the message rates of a vhost, nil if idle, and its byte rates.
func (m *Meter) OfVHost(name string) (rates *adminv1.MessageRates, received, sent float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	received, sent = m.vhosts[name].bytes(m.last)
	return m.vhosts[name].rates(m.last), received, sent
}

func (m *Meter) VHostHistory(name string) []*adminv1.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.vhosts[name].history()
}

func (m *Meter) OfNode(history bool) (*adminv1.MessageRates, []*adminv1.Sample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !history {
		return m.node.rates(m.last), nil
	}
	return m.node.rates(m.last), m.node.history()
}

// Look returns a connection's or channel's rates since the previous look, and its last activity.
func (m *Meter) Look(connection uint64, channel uint16, since time.Time, counts *msgstat.Counts) (*adminv1.MessageRates, time.Time) {
	key, now, n := lookKey{connection, channel}, time.Now(), *counts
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
