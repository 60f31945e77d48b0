package routing

import (
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/exchange"
)

// Route is RouteMessage for a message described only by its routing keys and headers.
func (v *VHost) Route(buf []*Queue, x *Exchange, key []byte, extra [][]byte, headers []byte) []*Queue {
	buf, _ = v.RouteMessage(buf, x, &exchange.Message{Key: key, Extra: extra, Headers: headers})
	return buf
}

// RouteMessage appends to buf the queues that receive m when it is published to x, without
// duplicates. x must come from v. m is not retained.
//
// A delayed message is routed to the store of its x-delayed-message exchange, see Queue.Delays. The
// history of an x-recent-history exchange is included but does not count as a match, see
// Queue.History.
//
// Exchange-to-exchange bindings are followed. An exchange with no matching binding of either kind
// passes the message to its alternate exchange, if that exists. No exchange is visited twice.
//
// basis tells the caller when it may reuse the result, including its order, within v: for messages
// with the same routing keys, for those that also have the same properties, or never.
func (v *VHost) RouteMessage(buf []*Queue, x *Exchange, m *exchange.Message) (queues []*Queue, basis exchange.Basis) {
	if x == v.standard {
		if len(m.Extra) == 0 {
			if q := v.QueueBytes(m.Key); q != nil {
				buf = append(buf, q)
			}
			return buf, exchange.ByKeys
		}
	} else if x.table.Len() == 0 && !x.hasAlternate && x.store == nil && x.tap == nil {
		return buf, exchange.ByKeys
	}
	var topic []byte
	if len(m.Envelope) > 0 {
		topic = irregularTopic(m)
	}
	var set *cacheSet
	var tag uint32
	if x.cache != nil && topic == nil && len(m.Extra) == 0 && (x.tap == nil && (x.dotted == nil || v.topics.ByKey) || len(m.Envelope) == 0) {
		if set, tag = x.cache.find(m.Key, x.table.Len()); set != nil {
			if known := set.route(m.Key, tag); known != nil {
				return append(buf, known.queues...), exchange.ByKeys
			}
		}
	}
	base := len(buf)
	r := routers.Get().(*router)
	r.message, r.topic = *m, topic
	buf, basis = r.route(v, buf, x)
	// A route through other exchanges depends on their bindings too, and one that is empty on
	// whether the alternate exchange exists.
	if set != nil && len(r.visit) == 1 && (len(buf) > base || !x.hasAlternate) {
		set.remember(m.Key, tag, buf[base:])
	}
	r.release()
	return buf, basis
}

// router is the working memory of one call of RouteMessage.
type router struct {
	message exchange.Message // a copy here, so that the caller's does not escape
	topic   []byte           // see irregularTopic
	key     []byte           // for matchTopic
	matches []exchange.Destination
	// visit holds the exchanges to visit, in order; those before the current one are done.
	visit   []*Exchange
	visited ids
	// targets are the queues in the result so far, if there are too many to compare one by one;
	// known counts them.
	targets ids
	known   int
}

var routers = sync.Pool{New: func() any { return new(router) }}

// keptMatches bounds the memory of a pooled router.
const keptMatches = 1 << 14

func (r *router) release() {
	if cap(r.matches) > keptMatches || len(r.visited.slots) > keptMatches || len(r.targets.slots) > keptMatches {
		return
	}
	clear(r.visit) // they would keep old snapshots alive
	r.visit = r.visit[:0]
	r.message, r.topic = exchange.Message{}, nil
	routers.Put(r)
}

func (r *router) route(v *VHost, buf []*Queue, first *Exchange) (queues []*Queue, basis exchange.Basis) {
	base := len(buf)
	r.known = 0
	r.visit = append(r.visit, first)
	for i := 0; i < len(r.visit); i++ {
		x := r.visit[i]
		start := len(buf)
		r.match(v, x)
		// The route depends only on the visited exchanges, so their bases determine its basis.
		basis = max(basis, x.table.Basis())
		if x.store != nil {
			basis = max(basis, exchange.ByMessage)
		}
		for _, d := range r.matches {
			switch d := d.(type) {
			case *Queue:
				buf = append(buf, d)
			case *exchangeNode:
				r.enter(v.Exchange(d.name))
			}
		}
		if len(r.matches) == 0 && x.hasAlternate {
			r.enter(v.Exchange(x.alternate))
		}
		if x.History() != nil && exchange.InHistory(r.message.Headers) {
			buf = append(buf, x.store)
		}
		if i > 0 || x.typ.Repeats || len(r.message.Extra) > 0 {
			buf = r.compact(buf, base, start)
		}
		clear(r.matches)
	}
	return buf, basis
}

// match sets matches to the destinations of x.
func (r *router) match(v *VHost, x *Exchange) {
	r.matches = r.matches[:0]
	if x.store != nil && x.store.Delays() && exchange.Delay(r.message.Headers) > 0 {
		r.matches = append(r.matches, x.store)
		return
	}
	if x != v.standard {
		if r.topic != nil && x.typ.Name == exchange.Topic {
			r.matchTopic(v, x)
		} else {
			r.matches = x.table.Match(r.matches, &r.message)
			if x.dotted != nil && (v.topics.ByKey || convert.PublishedTopic(r.message.Key, r.message.Envelope) == nil) {
				r.matches = x.dotted.Match(r.matches, &r.message)
			}
		}
		if x.tap != nil {
			r.matches = x.tap.Match(r.matches, &r.message)
		}
		return
	}
	if q := v.QueueBytes(r.message.Key); q != nil {
		r.matches = append(r.matches, q)
	}
	for _, key := range r.message.Extra {
		if q := v.QueueBytes(key); q != nil {
			r.matches = append(r.matches, q)
		}
	}
}

// enter adds x to the exchanges to visit, unless it is nil or among them already.
func (r *router) enter(x *Exchange) {
	if x == nil {
		return
	}
	if len(r.visit) == 1 {
		r.visited.reset()
		r.visited.add(r.visit[0].node.id)
	}
	if r.visited.add(x.node.id) {
		r.visit = append(r.visit, x)
	}
}

// fewTargets is the number of queues up to which comparing one by one is the fastest.
const fewTargets = 16

// compact removes from buf[start:] the queues that occur earlier in buf[base:]. buf[base:start] has
// no duplicates.
func (r *router) compact(buf []*Queue, base, start int) []*Queue {
	out := buf[:start]
	if len(buf)-base <= fewTargets {
		for _, q := range buf[start:] {
			if !slices.Contains(out[base:], q) {
				out = append(out, q)
			}
		}
	} else {
		if r.known == 0 {
			r.targets.reset()
		}
		for _, q := range out[base+r.known:] {
			r.targets.add(q.id)
		}
		for _, q := range buf[start:] {
			if r.targets.add(q.id) {
				out = append(out, q)
			}
		}
		r.known = len(out) - base
	}
	clear(buf[len(out):])
	return out
}
