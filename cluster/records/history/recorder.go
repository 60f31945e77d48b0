package history

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
)

// An event goes to the first of these streams that keeps it long enough. So a busy queue with a
// short history does not push out a long one.
var streams = [...]records.Stream{
	{Name: "history.hour", MaxAge: time.Hour},
	{Name: "history.day", MaxAge: 24 * time.Hour},
	{Name: "history.month", MaxAge: policy.MaxHistory},
}

func streamFor(keep time.Duration) int {
	return slices.IndexFunc(streams[:], func(s records.Stream) bool { return keep <= s.MaxAge })
}

// Recorder is a node's access to the history of messages.
type Recorder struct {
	rules atomic.Pointer[rules] // nil unless a policy asks for history
	state func() *meta.State
	owner func(*meta.Queue) string

	records.Writers // by stream
}

// New returns a Recorder without policies. maxBytes bounds each stream. owner returns the
// auth.Identity.Key of the user of an exclusive queue, or "" if this node does not know it.
func New(s *records.Store, state func() *meta.State, owner func(*meta.Queue) string, maxBytes int64) *Recorder {
	r := &Recorder{state: state, owner: owner}
	for _, stream := range streams {
		stream.MaxBytes = maxBytes
		r.Writers = append(r.Writers, s.NewWriter(records.WriterOptions{Stream: stream, Pause: 250 * time.Millisecond, Buffer: 16 << 20, Tenants: tenants}))
	}
	return r
}

// Follow applies the policies of s, which compiled holds by vhost.
func (r *Recorder) Follow(s *meta.State, compiled map[string]*policy.Live) {
	next := &rules{policies: map[string]*policy.Live{}, tenants: map[string]string{}, cache: map[object]time.Duration{}}
	for p := range s.Policies() {
		if next.policies[p.VHost] == nil && Asked(p) > 0 {
			next.policies[p.VHost], next.tenants[p.VHost] = compiled[p.VHost], tenantOf(s.VHostIdentity(p.VHost))
		}
	}
	if len(next.policies) == 0 {
		next = nil
	}
	r.rules.Store(next)
}

// Restarted notes a gap in each stream that the node's previous run may have had events for.
func (r *Recorder) Restarted() {
	for _, w := range r.inUse() {
		w.Restarted()
	}
}

// Removed notes a gap in each stream that a node that has left the cluster may have had events for.
func (r *Recorder) Removed(n *meta.Node) {
	for _, w := range r.inUse() {
		w.Removed(n.Name, cmp.Or(n.DisplayName, n.Name))
	}
}

// inUse returns the Writers whose streams have events, or get them under the current policies.
func (r *Recorder) inUse() (list records.Writers) {
	for i, w := range r.Writers {
		used := w.Used()
		for p := range r.state().Policies() {
			used = used || r.OnIn(p.VHost) && Asked(p) > 0 && streamFor(Asked(p)) == i
		}
		if used {
			list = append(list, w)
		}
	}
	return list
}

// On reports whether any policy asks for history. r may be nil.
func (r *Recorder) On() bool { return r != nil && r.rules.Load() != nil }

// OnIn is On for one vhost.
func (r *Recorder) OnIn(vhost string) bool {
	rules := r.rules.Load()
	return rules != nil && rules.policies[vhost] != nil
}

// Stats counts this node's events.
func (r *Recorder) Stats() records.Stats {
	s := r.Writers.Stats()
	s.Enabled = r.On()
	return s
}

// source returns the Source for q, which may be nil. Its keep is 0 if q has no history.
func (r *Recorder) source(q *meta.Queue, by Client, detail string) Source {
	if q == nil || q.ID == 0 || q.Type == meta.TypeStore {
		return Source{}
	}
	s := Source{q.VHost, q.Name, by, detail, q.ID, r.rules.Load().keep(object{q.VHost, q.Name, q.Type}), q.Exclusive, ""}
	if q.Exclusive {
		s.owner = r.owner(q)
	}
	return s
}

// add records an event unless its source has no history.
func (r *Recorder) add(now time.Time, s *Source, e entry) {
	rules := r.rules.Load()
	if s.keep == 0 || rules == nil {
		return
	}
	e.micros = now.UnixMicro()
	r.Writers[streamFor(s.keep)].Add(rules.tenants[s.VHost], now, func(b *records.Batch) {
		if b.Encoder == nil {
			b.Encoder = new(encoder)
		}
		b.Entries = b.Encoder.(*encoder).append(b.Entries, s, &e)
	})
}

// addRange records an event of the messages at some offsets.
func (r *Recorder) addRange(s Source, kind Kind, offsets queue.Range) {
	r.add(time.Now(), &s, entry{kind: kind, first: offsets.First, count: offsets.Last - offsets.First + 1})
}

// addEach records an event for each message of p. One without ids counts too: it ends the time of
// an earlier message at its offset.
func (r *Recorder) addEach(s *Source, kind Kind, p *queue.Piece) {
	if s.keep == 0 {
		return
	}
	now := time.Now()
	for offset, m := range p.All {
		r.add(now, s, entry{kind: kind, first: offset, count: 1, Message: idsIn(m.Properties)})
	}
}

func idsIn(properties []byte) Message {
	var v wire.PropertyView
	if wire.ScanProperties(properties, &v) != nil {
		return Message{}
	}
	return Message{ID: v.MessageID, CorrelationID: v.CorrelationID}
}

// Published records a publish once for each target, or as unroutable. returned says that the
// publisher gets the message back.
func (r *Recorder) Published(by Client, vhost meta.VHostIdentity, exchange string, m Message, targets []*routing.Queue, returned bool) {
	if len(m.ID)+len(m.CorrelationID) == 0 || !r.OnIn(vhost.Name) {
		return
	}
	now, routed := time.Now(), false
	at := Source{VHost: vhost.Name, Client: by, queueID: vhost.ID, keep: r.rules.Load().keep(object{vhost: vhost.Name, name: exchange})}
	for _, t := range targets {
		s := at
		switch {
		case t.History():
			continue
		case t.Delays():
			s.Detail = "delayed by the exchange"
		case t.Def.ID == 0 || t.Def.Type == meta.TypeStore:
			s.Detail = "to a receiver without a queue"
		default:
			s = r.source(t.Def, by, "")
			s.keep = max(s.keep, at.keep)
		}
		routed = true
		r.add(now, &s, entry{kind: Published, Message: m})
	}
	if !routed {
		if at.Detail = "dropped"; returned {
			at.Detail = "returned to the publisher"
		}
		r.add(now, &at, entry{kind: Unroutable, Message: m})
	}
}

// Delivered records that a queue's messages are sent to a client.
func (r *Recorder) Delivered(to Client, queueID uint64, noAck bool, p queue.Piece) {
	s := r.source(r.state().QueueByID(queueID), to, "")
	if p.Redelivered {
		s.Detail = "redelivered"
	}
	if r.addEach(&s, Delivered, &p); noAck {
		s.Detail = "automatically"
		r.addRange(s, Acked, queue.Range{First: p.First, Last: p.First + uint64(p.Count) - 1})
	}
}

// KindOf returns the event for an outcome.
func KindOf(o queue.Outcome) Kind {
	switch o {
	case queue.Ack:
		return Acked
	case queue.Drop:
		return Rejected
	}
	return Requeued
}

// Offsets records what a client or an operator has done with the messages at some offsets.
func (r *Recorder) Offsets(by Client, queueID uint64, offsets queue.Range, kind Kind, detail string) {
	r.addRange(r.source(r.state().QueueByID(queueID), by, detail), kind, offsets)
}

// DeadLettered records where a dead letter goes.
func (r *Recorder) DeadLettered(l *republish.Letter) {
	s := r.source(r.state().Queue(l.VHost, l.Queue), Client{}, "")
	if s.keep == 0 {
		return
	}
	var names []string
	for _, t := range l.Targets {
		names = append(names, t.Def.Name)
	}
	kind := DeadLettered
	if s.Detail = l.Reason + ", to " + strings.Join(names, ", "); names == nil {
		kind, s.Detail = Dropped, l.Reason+", and the dead-letter exchange leads to no queue"
	}
	r.add(time.Now(), &s, entry{kind: kind, Message: idsIn(l.Properties)})
}

// Changed records what an operator has done with one message of a queue or of a delayed exchange.
func (r *Recorder) Changed(by Client, q *meta.Queue, kind Kind, detail string, properties []byte) {
	s, m := r.source(q, by, detail), idsIn(properties)
	if exchange, store := q.StoreOf(); store {
		s = Source{VHost: q.VHost, Client: by, Detail: detail, queueID: q.ID, keep: r.rules.Load().keep(object{vhost: q.VHost, name: exchange})}
		m.Exchange = []byte(exchange)
	}
	r.add(time.Now(), &s, entry{kind: kind, Message: m})
}
