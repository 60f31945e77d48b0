package admin

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// queueLister filters, orders and describes queues, with the stats of those that this node leads.
type queueLister struct {
	broker  *cluster.Broker
	started time.Time
	meter   *rates.Meter
}

type queueFilter struct {
	*filter
	node         string // id, empty for all
	withMessages bool
	orFailing    bool
	countBytes   bool
	streamsOnly  bool
	details      bool                    // include the offsets and readers of streams
	policies     bool                    // include the policy definition
	sees         func(vhost string) bool // nil: all
	led          func(*meta.Queue) bool  // nil: all
}

type queuePage struct {
	page
	order[*adminv1.Queue]
}

// plain reports whether f matches all queues.
func (f *queueFilter) plain() bool {
	return f.led == nil && f.sees == nil && f.node == "" && !f.withMessages && !f.streamsOnly && f.all()
}

func (l *queueLister) passes(f *queueFilter, q *indexed) bool {
	if f.streamsOnly && !q.IsStream() {
		return false
	}
	if f.led != nil && !f.led(q.Queue) || f.node != "" && l.broker.Leaders().LeaderOf(q.Queue) != f.node || !f.match(q.Name) || f.sees != nil && !f.sees(q.VHost) {
		return false
	}
	if f.withMessages {
		g := l.gaugeOf(q)
		if g == nil {
			return f.orFailing
		}
		n := g.Counters()
		return n.Ready+n.Unacked+n.Delayed+n.DeadLetters > 0 || (f.orFailing && (l.meter.GivesUp(q.ID) || g.Waits().Loop.Fails()))
	}
	return true
}

// skip converts an offset to a page key. It needs no other node, because all know the names.
func (l *queueLister) skip(all []indexed, f *queueFilter, p *queuePage) {
	if p.by != nil || p.offset == 0 {
		return
	}
	last := (*indexed)(nil)
	if f.plain() && len(all) > 0 {
		last = &all[min(p.offset, len(all))-1]
	} else {
		left := p.offset
		for i := range all {
			if !l.passes(f, &all[i]) {
				continue
			}
			last = &all[i]
			if left--; left == 0 {
				break
			}
		}
	}
	if last != nil {
		p.after = keyOf(last.VHost, last.Name)
	}
}

// pageOfQueues returns a page in name order, and the number of matches.
func (l *queueLister) pageOfQueues(all []indexed, f *queueFilter, p page) (list []indexed, next string, total uint64) {
	from := behind(all, p.after)
	if f.plain() {
		to := min(from+p.size, len(all))
		list, total = all[from:to], uint64(len(all))
		if to < len(all) {
			next = pageToken(keyOf(all[to-1].VHost, all[to-1].Name))
		}
		return list, next, total
	}
	more := false
	for i := range all {
		if !l.passes(f, &all[i]) {
			continue
		}
		total++
		switch {
		case i < from:
		case len(list) < p.size:
			list = append(list, all[i])
		default:
			more = true
		}
	}
	if more {
		last := list[len(list)-1]
		next = pageToken(keyOf(last.VHost, last.Name))
	}
	return list, next, total
}

// firstQueues returns the ordered queues up to the end of a page, and the number of matches.
func (l *queueLister) firstQueues(all []indexed, f *queueFilter, p queuePage) (list []indexed, next string, total uint64) {
	key := func(q indexed) string { return keyOf(q.VHost, q.Name) }
	top := selection[indexed]{most: p.offset + p.size, descending: p.descending}
	sketch, plain := new(adminv1.Queue), f.plain()
	for i := range top.places(len(all)) {
		q := &all[i]
		if !plain && !l.passes(f, q) {
			continue
		}
		total++
		r := ranked[indexed]{place: i, item: *q}
		if p.by.text != nil || p.by.number != nil {
			l.sketchQueue(sketch, q, p.by.needs)
			r.number, r.text = p.by.of(sketch)
		}
		if p.follows(r.number, r.text, func() string { return key(*q) }) {
			top.offer(r)
		}
	}
	list, next = top.items(key, false)
	return list, next, total
}

// none is the gauge of queues that this node does not lead.
var none cluster.Gauge = new(queue.Queue)

// sketchQueue fills in the fields that an order needs. They must be as describeQueue shows them, because
// nodes merge their pages by those. For most orders it does not allocate for idle queues.
func (l *queueLister) sketchQueue(out *adminv1.Queue, q *indexed, needs statKind) {
	out.Vhost, out.Name, out.Type, out.Id = q.VHost, q.Name, q.Type, q.ID
	out.Durable, out.AutoDelete, out.Exclusive = q.Durable, q.AutoDelete, q.Exclusive
	g := l.gaugeOf(q)
	out.State = adminv1.QueueState_QUEUE_STATE_RUNNING
	if g == nil {
		g, out.State = none, adminv1.QueueState_QUEUE_STATE_DOWN
	}
	switch n := g.Counters(); needs {
	case gauges:
		out.MessagesReady, out.MessagesUnacknowledged, out.Consumers, out.MemoryBytes = uint64(n.Ready), uint64(n.Unacked), uint64(n.Consumers),
			uint64(max(n.Resident, 0))
		out.MessagesDelayed = uint64(n.Delayed)
	case homes:
		out.Leader = homeOf(l.broker, q.Queue).leader
	case policies:
		out.Policy, out.OperatorPolicy = "", ""
		if g != none {
			e := l.broker.Policies(q.VHost).ForQueue(q.Name, q.Type)
			out.Policy, out.OperatorPolicy = text(e.Policy), text(e.OperatorPolicy)
		}
	case holders:
		exclusive, single := g.Holders()
		out.ExclusiveConsumerTag, out.SingleActiveConsumerTag = text(exclusive), text(single)
	case counts:
		out.Rates = nil
		if out.Messages = rates.Show(g.Totals()); out.Messages != nil {
			out.Rates = l.meter.OfQueue(q.ID)
		}
	case trends:
		out.Trend, out.Waits = l.meter.TrendOf(q.ID, n.Consumers), waitsOf(g.Waits(), n)
	case times:
		out.LastActive = timeOf(max(g.UnusedSince(), g.LastActive()))
	case contents:
		if n.Ready+n.Unacked+n.Delayed+n.DeadLetters > 0 {
			l.addBytes(out)
			return
		}
		out.MessageBytesReady, out.MessageBytesUnacknowledged, out.MessagesPersistent, out.MessageBytesPersistent = 0, 0, 0, 0
		out.MessagesInMemory, out.MessageBytesInMemory = 0, 0
		out.MessageBytesDlx, out.MessagesReadyReturned, out.MessagesReadyHigh = 0, 0, 0
		out.MessagesByPriority, out.NextDelayedMs, out.LastDelayedMs = nil, 0, 0
	}
}

// describePage describes the result of pageOfQueues or firstQueues. Only queues led here have stats.
func (l *queueLister) describePage(all []indexed, f *queueFilter, p queuePage) (list []*adminv1.Queue, next string, total uint64) {
	var found []indexed
	if p.by != nil {
		found, next, total = l.firstQueues(all, f, p)
	} else {
		found, next, total = l.pageOfQueues(all, f, p.page)
	}
	return l.describeAll(found, f), next, total
}

// completePage returns a page in name order with exactly the queues and definitions of all, so that it has
// one revision. The leaders' descriptions only add the stats. A queue whose leader is just changing may
// have none of those, or two.
func (l *queueLister) completePage(all []indexed, f *queueFilter, p page, answers []*adminv1.ListQueuesResponse) (list []*adminv1.Queue, next string, total uint64) {
	described := map[uint64]*adminv1.Queue{}
	for _, one := range answers {
		for _, q := range one.GetQueues() {
			if described[q.GetId()].GetState() != adminv1.QueueState_QUEUE_STATE_RUNNING {
				described[q.GetId()] = q
			}
		}
	}
	found, next, total := l.pageOfQueues(all, f, p)
	rest := slices.DeleteFunc(slices.Clone(found), func(q indexed) bool { return described[q.ID] != nil })
	for _, q := range l.describeAll(rest, f) {
		described[q.GetId()] = q
	}
	list = make([]*adminv1.Queue, len(found))
	for i, q := range found {
		list[i] = defineQueue(described[q.ID], q.Queue)
	}
	return list, next, total
}

func (l *queueLister) describeAll(found []indexed, f *queueFilter) (list []*adminv1.Queue) {
	// Dashboards list thousands of queues a second: allocate once, and look up each home once.
	shown, homes := make([]adminv1.Queue, len(found)), make(map[queueHome]*homeNames)
	list = make([]*adminv1.Queue, len(found))
	for i, q := range found {
		home := queueHome{q.Leader, q.Group}
		names, ok := homes[home]
		if !ok {
			names = homeOf(l.broker, q.Queue)
			homes[home] = names
		}
		list[i] = &shown[i]
		l.describeQueue(list[i], q.Queue, names)
		list[i].Stream = streamStats(l.broker, q.Queue, f.details)
		if f.countBytes {
			l.addBytes(list[i])
		}
		if f.policies {
			effective := l.broker.Policies(q.VHost).ForQueue(q.Name, q.Type)
			list[i].PolicyDefinition = definitionOf(&effective)
		}
	}
	return list
}

// queueHome is the cache key of homeNames.
type queueHome struct {
	leader string
	group  uint64
}

// homeNames names the nodes that hold a queue; see adminv1.Queue.
type homeNames struct {
	leader          string
	members, online []string
}

func homeOf(broker *cluster.Broker, q *meta.Queue) *homeNames {
	h := &homeNames{}
	if leader := broker.Leaders().LeaderOf(q); leader != "" {
		h.leader = broker.Cluster().NodeName(leader)
	}
	if g := broker.State().ReplicaGroup(q.Group); g != nil {
		online := slices.DeleteFunc(slices.Clone(g.Members), func(m string) bool { return !broker.Cluster().Reachable(m) })
		if h.members, h.online = broker.Cluster().NodeNames(g.Members), broker.Cluster().NodeNames(online); broker.Leaders().Replicas().Quorum(g).Stalled() {
			h.leader = "" // the last leader has lost its majority, perhaps without announcing it
		}
	}
	return h
}

// defineQueue fills in what a declaration or a definitions file decides, and returns out.
func defineQueue(out *adminv1.Queue, q *meta.Queue) *adminv1.Queue {
	out.Vhost, out.Name, out.Type, out.Id, out.Owner = text(q.VHost), text(q.Name), q.Type, q.ID, text(q.ManagedBy)
	out.Durable, out.AutoDelete, out.Exclusive, out.Arguments = q.Durable, q.AutoDelete, q.Exclusive, Fields(q.Arguments)
	return out
}

// describeQueue fills in a queue's definition and, if this node leads it, its stats.
func (l *queueLister) describeQueue(out *adminv1.Queue, q *meta.Queue, home *homeNames) {
	defineQueue(out, q)
	out.Leader, out.Members, out.Online = home.leader, home.members, home.online
	out.PinnedLeader, out.PinnedMembers, out.Paused = "", q.PinnedMembers, q.Paused
	if q.PinnedLeader != "" && l.broker.State().Node(q.PinnedLeader) != nil {
		out.PinnedLeader = l.broker.Cluster().NodeName(q.PinnedLeader)
	}
	out.State = adminv1.QueueState_QUEUE_STATE_DOWN
	if f, known := l.broker.QueueStats(q.ID); known {
		out.State = adminv1.QueueState_QUEUE_STATE_RUNNING
		out.MessagesReady, out.MessagesUnacknowledged, out.MessagesDlx = uint64(f.Ready), uint64(f.Unacked), uint64(f.DeadLetters)
		out.MessagesDelayed = uint64(f.Delayed)
		out.Consumers, out.MemoryBytes = uint64(f.Consumers), uint64(max(f.Resident, 0))
		out.ExclusiveConsumerTag, out.SingleActiveConsumerTag = text(f.ExclusiveConsumer), text(f.SingleActiveConsumer)
		out.Policy, out.OperatorPolicy, out.IdleSince = text(f.Policy), text(f.OperatorPolicy), timeOf(f.UnusedSince)
		if out.Messages = rates.Show(f.Totals); out.Messages != nil {
			out.Rates = l.meter.OfQueue(q.ID)
		}
		if f.LastActive != 0 || f.Consumers+f.DeadLetters > 0 {
			out.Trend = l.meter.TrendOf(q.ID, f.Consumers)
		}
		out.LastActive, out.LeaderStartedMs, out.Waits = timeOf(f.LastActive), l.started.UnixMilli(), waitsOf(f.Waits, f.Status)
		if q.IsStream() {
			if out.Waits = nil; out.Trend != nil {
				out.Trend.WaitMs = nil
			}
		}
		if out.MessagesCopied = uint64(f.Copied); f.MovingTo != "" {
			out.MovingTo = l.broker.Cluster().NodeName(f.MovingTo)
		}
	}
}

// waitsOf returns nil for an empty queue with nothing to tell.
func waitsOf(w queue.Waits, st queue.Status) *adminv1.QueueWaits {
	if w.Total = 0; w == (queue.Waits{}) && st.Ready+st.Unacked+st.Delayed == 0 {
		return nil
	}
	out := &adminv1.QueueWaits{StandingMs: uint64(w.Standing), HeldBack: uint64(w.HeldBack), Blocking: w.Blocking, Refusing: w.Refusing,
		Delays: w.Delays, RateLimited: w.RateLimited, HeadTimestamp: w.HeadTimestamp, RetryLoop: w.Loop.Fails()}
	if w.Oldest != queue.None {
		out.OldestMs = new(uint64(w.Oldest))
	}
	return out
}

// ledQueues describes the queues that this node leads, but for those that are empty and idle.
func (l *queueLister) ledQueues(yield func(*adminv1.Queue) bool) {
	state := l.broker.State()
	for def, st := range l.broker.LedQueues() {
		q := state.QueueByID(def.ID)
		if q == nil || st.Ready+st.Unacked+st.DeadLetters == 0 && !q.Paused && !l.meter.GivesUp(q.ID) {
			continue
		}
		out := new(adminv1.Queue)
		if l.describeQueue(out, q, &homeNames{}); !yield(out) {
			return
		}
	}
}

// addBytes adds the bytes of messages to a queue that this node leads, and refreshes its waits.
func (l *queueLister) addBytes(q *adminv1.Queue) {
	c := l.broker.QueueContents(q.GetId())
	if q.Waits != nil {
		f, _ := l.broker.QueueStats(q.GetId())
		q.Waits = waitsOf(f.Waits, f.Status)
	}
	q.MessageBytesReady, q.MessageBytesUnacknowledged = uint64(c.ReadyBytes), uint64(c.UnackedBytes)
	q.MessagesPersistent, q.MessageBytesPersistent = uint64(c.Persistent), uint64(c.PersistentBytes)
	q.MessagesInMemory, q.MessageBytesInMemory = uint64(c.Resident), uint64(c.ResidentBytes)
	q.MessageBytesDlx, q.MessagesReadyReturned, q.MessagesReadyHigh = uint64(c.LetterBytes), uint64(c.Returned), uint64(c.High)
	q.MessagesByPriority, q.NextDelayedMs, q.LastDelayedMs = c.ByPriority, c.NextDelayed, c.LastDelayed
}

// gaugeOf returns the gauge of a queue, nil if there is none.
func (l *queueLister) gaugeOf(q *indexed) cluster.Gauge {
	// The leader of a quorum queue changes without a change in the metadata.
	if q.Group != 0 || q.gauge == nil && q.Leader == l.broker.NodeID() {
		return l.broker.Gauge(q.ID)
	}
	return q.gauge
}
