package rates

import (
	"cmp"
	"maps"
	"sync"
	"time"
	"unsafe"

	"github.com/brokerd/brokerd/admin/timeline"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// Interval is the sampling interval, over which rates are computed.
	Interval = 5 * time.Second
	// mostSamples bounds the capacity of all series together. More series get shorter. The allocator's
	// rounding and the maps take the rest of 25 MB.
	mostSamples = 23_000_000 / int(unsafe.Sizeof(Sample{}))
	// spareSamples is how many samples series.add may append at once.
	spareSamples = 2
	// leastSamples is the minimum for each series; rates need that many.
	leastSamples = 3
	// ForgetLooks is how long a look is kept without being renewed.
	ForgetLooks = 2 * time.Minute
)

// Meter samples this node's counters. Idle objects cost little: a queue has samples only for an
// hour after its last activity. It is safe for concurrent use.
type Meter struct {
	broker *cluster.Broker
	// Recorder gets every sample. Its lock comes after mu.
	Recorder *timeline.Recorder

	mu        sync.Mutex
	last      time.Time         // when the last samples were taken
	queues    map[uint64]series // by id
	vhosts    map[timeline.Key]series
	exchanges map[timeline.Key]series
	node      series
	started   time.Time // of the first samples
	// counting and counted are the vhosts and exchanges with traffic, in this round and the one before.
	counting, counted map[timeline.Key]bool
	reached           int       // nodes, at the last sample
	lost              time.Time // when they last became fewer
	looks             map[lookKey]*look
}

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

// NewMeter returns a meter without samples, for the node with this id.
func NewMeter(b *cluster.Broker, node string) *Meter {
	return &Meter{broker: b, queues: make(map[uint64]series), vhosts: make(map[timeline.Key]series), exchanges: make(map[timeline.Key]series),
		Recorder: timeline.NewRecorder(node, time.Now()), looks: make(map[lookKey]*look)}
}

// Record adds the samples of the node and its vhosts, and takes those of queues and exchanges. state
// must have been read before the samples were taken.
func (m *Meter) Record(now time.Time, state *meta.State, node Sample, ofVHost func(name string) Sample) {
	nodes, reached := m.broker.Cluster().Nodes(), 0
	for _, n := range nodes {
		if n.Reachable {
			reached++
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if reached < m.reached {
		m.lost = now
	}
	m.reached = reached
	if !upgrade.Records.In(state) { // a vhost that is created again would inherit the timeline
		m.Recorder.Discard()
	}
	m.Recorder.Round(now, len(nodes), func(observe timeline.Observer) { m.record(now, state, node, ofVHost, observe) })
}

func (m *Meter) record(now time.Time, state *meta.State, node Sample, ofVHost func(name string) Sample, observe timeline.Observer) {
	m.started, m.counted, m.counting = cmp.Or(m.started, now), m.counting, make(map[timeline.Key]bool)
	most := samplesEach(len(m.queues) + len(m.vhosts) + len(m.exchanges))
	m.sampleQueues(now, most, observe)
	for v := range state.VHosts() { // a node may lead queues of a vhost in which it has no clients
		key := timeline.VHost(v.Identity())
		s, one := m.vhosts[key], ofVHost(v.Name)
		observe(key, 0, one.figures())
		if len(s) > 0 || one.Received+one.Ready+one.Unacked > 0 {
			one.at, s = now, m.fromZero(s, key)
			s.add(one, m.last)
			keep(m.vhosts, key, s, now, long, most)
		}
	}
	m.sampleExchanges(now, state, most, observe)
	gone := func(key timeline.Key, _ series) bool { return !m.counting[key] }
	maps.DeleteFunc(m.vhosts, gone)
	maps.DeleteFunc(m.exchanges, gone)
	observe(timeline.Cluster, 0, node.figures())
	node.at = now
	m.node.add(node, m.last)
	if len(m.node)%slack == 0 {
		m.node.thin(now, long, mostSamples)
	}
	maps.DeleteFunc(m.looks, func(_ lookKey, l *look) bool { return now.Sub(l.at) > ForgetLooks })
	m.last = now
}

// samplesEach returns the greatest length of each of n series.
func samplesEach(n int) int { return max(mostSamples/max(n, 1)-spareSamples, leastSamples) }

// fromZero begins the series of an object that has its first traffic here. Otherwise the sum over
// all nodes would not be known before now.
func (m *Meter) fromZero(s series, key timeline.Key) series {
	if m.counting[key] = true; len(s) == 0 && m.counted != nil && !m.counted[key] {
		return series{{at: m.started}}
	}
	return s
}

// sampleQueues samples active queues. It does slow lookups by ID only when a queue has gone.
func (m *Meter) sampleQueues(now time.Time, most int, observe timeline.Observer) {
	b, missing := m.broker, len(m.queues)
	for id, q := range b.SampleQueues(now.UnixMilli()) {
		s, known := m.queues[id]
		one, status := queueSample(q.Gauge)
		if vhost := m.identity(q.Def.VHost); q.Def.Type != meta.TypeStore && vhost.Owns(id) {
			observe(timeline.Queue(vhost, q.Def.Name), id, one.figures())
		}
		if known {
			missing--
		} else if !q.Active && status.DeadLetters == 0 && (status.Consumers == 0 || status.Ready == 0) {
			continue
		}
		one.at, one.saturated, one.waited = now, uint64(q.Saturated()), uint64(q.Waits().Total)
		s.add(one, m.last)
		keep(m.queues, id, s, now, short, most)
	}
	if missing != 0 {
		maps.DeleteFunc(m.queues, func(id uint64, _ series) bool { return b.Gauge(id) == nil })
	}
}

func queueSample(g cluster.Gauge) (Sample, queue.Status) {
	st := g.Counters()
	return Sample{Counts: g.Totals(), Ready: uint64(st.Ready), Unacked: uint64(st.Unacked), letters: uint64(st.DeadLetters)}, st
}

func (m *Meter) identity(vhost string) meta.VHostIdentity {
	return m.broker.State().VHostIdentity(vhost)
}

func (m *Meter) sampleExchanges(now time.Time, state *meta.State, most int, observe timeline.Observer) {
	for t := range m.broker.ExchangeTraffic() {
		v := state.VHost(t.VHost)
		if v == nil {
			continue
		}
		key := timeline.Exchange(v.Identity(), t.Name)
		s, one := m.fromZero(m.exchanges[key], key), Sample{at: now, Counts: ExchangeCounts(t)}
		observe(key, 0, one.figures())
		s.add(one, m.last)
		keep(m.exchanges, key, s, now, short, most)
	}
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
	if cap(s) > most+spareSamples { // append has doubled it
		s = append(make(series, 0, most+spareSamples), s...)
	}
	all[key] = s
}

// OfQueue returns the rates of a queue, nil for none.
func (m *Meter) OfQueue(id uint64) *adminv1.MessageRates {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.queues[id].rates(m.last)
}

// history returns the samples of s. An object that has been idle for long has at most one, which
// stands for all the time since its last change. mu is held.
func (m *Meter) history(s series, key timeline.Key) []*adminv1.Sample {
	if len(s) == 1 {
		if since, ok := m.Recorder.Steady(key, s[0].figures()); ok {
			s = series{s[0]}
			s[0].at = since
		}
	}
	return s.history()
}

// LostHistories completes a sum over the histories of the reachable nodes. The share of a lost node
// is 0 since its loss, and not known before.
func (m *Meter) LostHistories() []*adminv1.History {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lost.IsZero() {
		return nil
	}
	return []*adminv1.History{{Samples: series{{at: m.lost}}.history()}}
}

func (m *Meter) QueueHistory(q *meta.Queue) []*adminv1.Sample {
	g := m.broker.Gauge(q.ID)
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.queues[q.ID]
	if len(s) == 0 && g != nil {
		one, _ := queueSample(g)
		one.at = time.Now()
		s = series{one}
	}
	return m.history(s, timeline.Queue(m.identity(q.VHost), q.Name))
}

func (m *Meter) OfExchange(vhost, name string) *adminv1.MessageRates {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.exchanges[timeline.Exchange(m.identity(vhost), name)].rates(m.last)
}

func (m *Meter) ExchangeHistory(vhost, name string) []*adminv1.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := timeline.Exchange(m.identity(vhost), name)
	return m.history(m.exchanges[key], key)
}

// OfVHost returns the message rates of a vhost, nil if idle, and its byte rates.
func (m *Meter) OfVHost(name string) (rates *adminv1.MessageRates, received, sent float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.vhosts[timeline.VHost(m.identity(name))]
	received, sent = s.bytes(m.last)
	return s.rates(m.last), received, sent
}

func (m *Meter) VHostHistory(name string) []*adminv1.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := timeline.VHost(m.identity(name))
	return m.history(m.vhosts[key], key)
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
