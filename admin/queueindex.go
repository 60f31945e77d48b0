package admin

import (
	"cmp"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// indexed is a queue with its gauge, which is nil if another node leads the queue, or if it was just being made.
type indexed struct {
	*meta.Queue
	gauge cluster.Gauge
}

// queueIndex has all queues in the order of virtual host and name, so that a page is found without a walk through the metadata, which takes
// tens of milliseconds for 100,000 queues. It is made when somebody asks for it after the queues have changed, and not kept for long.
type queueIndex struct {
	broker *cluster.Broker
	mu     sync.Mutex
	state  *meta.State // that queues are of; nil for none
	queues []indexed
	used   time.Time
}

// in returns the queues of a virtual host, or all if it is empty. Nobody may change the list.
func (x *queueIndex) in(s *meta.State, vhost string) []indexed {
	all := x.all(s)
	if vhost == "" {
		return all
	}
	first := sort.Search(len(all), func(i int) bool { return all[i].VHost >= vhost })
	n := sort.Search(len(all)-first, func(i int) bool { return all[first+i].VHost > vhost })
	return all[first : first+n]
}

func (x *queueIndex) all(s *meta.State) []indexed {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.state == nil || !x.state.SameQueues(s) {
		x.queues = x.renew(s)
	}
	x.state, x.used = s, time.Now()
	return x.queues
}

// renew returns the queues of a state. Most are those of the list before, whose gauges are kept: looking them up takes most of the time.
func (x *queueIndex) renew(s *meta.State) []indexed {
	list, before := make([]indexed, 0, s.NumQueues()), x.queues
	for q := range s.Queues() {
		for len(before) > 0 && before[0].Queue != q && cmp.Or(strings.Compare(before[0].VHost, q.VHost), strings.Compare(before[0].Name, q.Name)) <= 0 {
			before = before[1:] // deleted or changed
		}
		if len(before) > 0 && before[0].Queue == q {
			list, before = append(list, before[0]), before[1:]
			continue
		}
		list = append(list, indexed{q, x.broker.Gauge(q.ID)})
	}
	return list
}

// forget drops the list if nobody has asked for it since a time.
func (x *queueIndex) forget(since time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.used.Before(since) {
		x.state, x.queues = nil, nil
	}
}

// behind returns how many queues of a list come before the first one of a page.
func behind(list []indexed, after string) int {
	if after == "" {
		return 0
	}
	return sort.Search(len(list), func(i int) bool { return keyOf(list[i].VHost, list[i].Name) > after })
}

// gaugeOf returns the gauge of a queue, nil if there is none.
func (a *api) gaugeOf(q *indexed) cluster.Gauge {
	if q.Group != 0 || q.gauge == nil && q.Leader == a.Broker.NodeID() { // the leader of a quorum queue changes without the metadata
		return a.Broker.Gauge(q.ID)
	}
	return q.gauge
}
