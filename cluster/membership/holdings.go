package membership

import (
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Holdings summarizes, for error texts, the queues and exchange stores on a node.
type Holdings struct {
	Queues    int
	exchanges []string
}

// Add adds a queue, or the exchange whose store or sequencer it is.
func (h *Holdings) Add(q *meta.Queue) {
	exchange, store := q.StoreOf()
	if !store {
		h.Queues++
		return
	}
	if name := fmt.Sprintf("'%s' in vhost '%s'", exchange, q.VHost); !slices.Contains(h.exchanges, name) {
		h.exchanges = append(h.exchanges, name)
	}
}

// HasExchanges reports whether an exchange was added.
func (h *Holdings) HasExchanges() bool { return len(h.exchanges) > 0 }

// Empty reports whether nothing was added.
func (h *Holdings) Empty() bool { return h.Queues == 0 && !h.HasExchanges() }

// Text counts the queues, which are of a kind such as "durable queue", and names the first
// exchanges.
func (h *Holdings) Text(kind string) string {
	var parts []string
	if h.Queues > 0 || !h.HasExchanges() {
		if h.Queues != 1 {
			kind += "s"
		}
		parts = append(parts, fmt.Sprintf("%d %s", h.Queues, kind))
	}
	if h.HasExchanges() {
		parts = append(parts, "exchange "+listSome(h.exchanges, shownNames))
	}
	return strings.Join(parts, " and ")
}

// renewsStores returns the value for meta.RemoveNode.KeepExchanges: true if node holds the only
// copy of a durable store and all nodes support that field.
func (c *Cluster) renewsStores(node string) bool {
	s := c.State()
	for q := range s.AllQueues() {
		if q.Type == meta.TypeStore && q.Durable && s.OnlyOn(q, node) {
			return s.Require(meta.FeatureStores) == nil
		}
	}
	return false
}

// OnlyCopy describes the data that is lost with the only copy of q.
func OnlyCopy(q *meta.Queue) string {
	if q.Role() == meta.RoleMQTTStore {
		return fmt.Sprintf("the retained messages and QoS 2 state of MQTT in vhost '%s'", q.VHost)
	}
	if exchange, store := q.StoreOf(); store {
		return fmt.Sprintf("the %s of exchange '%s' in vhost '%s'", q.Holds(), exchange, q.VHost)
	}
	return fmt.Sprintf("queue '%s' in vhost '%s'", q.Name, q.VHost)
}

// shownCopies bounds the names that OnlyCopies returns.
const shownCopies = 10

// OnlyCopies describes the first few queues as OnlyCopy does, and counts the rest.
func OnlyCopies(queues []*meta.Queue) string {
	var names []string
	for _, q := range queues {
		names = append(names, OnlyCopy(q))
	}
	return listSome(names, shownCopies)
}

// listSome joins up to limit names, and counts the rest.
func listSome(names []string, limit int) string {
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}
