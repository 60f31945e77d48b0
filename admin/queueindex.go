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

// indexed is a queue and its gauge, which is nil if it is led elsewhere or was being created.
type indexed struct {
	*meta.Queue
	gauge cluster.Gauge
}

// queueIndex caches all queues sorted by vhost and name, because walking the metadata takes tens of
// milliseconds for 100,000. It is rebuilt on demand after a change, and dropped when unused.
type queueIndex struct {
	broker *cluster.Broker
	mu     sync.Mutex
	state  *meta.State // the source of queues, or nil
	queues []indexed
	used   time.Time
}

// in returns the queues of a vhost, or all for "". The caller must not modify the list.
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

// renew rebuilds the list. It reuses the gauges of unchanged queues, because lookups are slow.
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

// forget drops the list if it is unused since the given time.
func (x *queueIndex) forget(since time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.used.Before(since) {
		x.state, x.queues = nil, nil
	}
}

// behind returns the index of the first queue whose key follows after.
func behind(list []indexed, after string) int {
	if after == "" {
		return 0
	}
	return sort.Search(len(list), func(i int) bool { return keyOf(list[i].VHost, list[i].Name) > after })
}
