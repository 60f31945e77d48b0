package history

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
)

// maxHits bounds the memory of a search: the events that each of its two passes keeps.
const maxHits = 5000

// Query names a vhost and at least one id. With both, both must match.
type Query struct {
	VHost                    meta.VHostIdentity
	MessageID, CorrelationID string
	Reader                   *Reader // nil shows all
}

func (q *Query) matches(m *Message) bool {
	return (q.MessageID == "" || q.MessageID == string(m.ID)) && (q.CorrelationID == "" || q.CorrelationID == string(m.CorrelationID))
}

// Event is one step of a message.
type Event struct {
	Time time.Time
	Kind Kind
	Node string
	Source
	Message
}

// Result is what a search has found.
type Result struct {
	Events    []Event // oldest first
	Gaps      []records.Gap
	Truncated bool
}

// hit is an event that may belong to a wanted message.
type hit struct {
	Event
	offset uint64
	placed bool // offset is set
}

// search is the state of Find.
type search struct {
	Query
	Result
	offsets map[uint64][]uint64 // of the wanted messages, by queue; ascending
	found   int                 // events with the id
	first   time.Time           // of these
	hits    []hit
}

// Find searches what all nodes have stored.
func (r *Recorder) Find(ctx context.Context, q Query) (Result, error) {
	s := &search{Query: q, offsets: map[uint64][]uint64{}}
	id, intact := []byte(cmp.Or(q.MessageID, q.CorrelationID)), true
	for _, w := range r.Writers {
		gaps, err := w.Scan(ctx, tenantOf(q.VHost), time.Time{}, func(_ string, batch []byte) {
			if bytes.Contains(batch, id) {
				intact = decode(batch, s.locate) && intact
			}
		})
		if s.Gaps = append(s.Gaps, gaps...); err != nil {
			return Result{}, err
		}
	}
	for i := 0; i < len(r.Writers) && s.found > 0; i++ {
		_, err := r.Writers[i].Scan(ctx, tenantOf(q.VHost), s.first.Add(-records.ClockSkew), func(node string, batch []byte) {
			intact = decode(batch, func(from *Source, e *entry) { s.collect(node, from, e) }) && intact
		})
		if err != nil {
			return Result{}, err
		}
	}
	if !intact {
		s.Gaps = append(s.Gaps, records.Gap{To: time.Now(), Cause: records.Damage})
	}
	s.attribute()
	return s.Result, nil
}

// wants reports whether e has the id, is not too old, and may be shown.
func (s *search) wants(from *Source, e *entry) bool {
	return s.matches(&e.Message) && from.VHost == s.VHost.Name && s.current(from, time.UnixMicro(e.micros)) &&
		(s.Reader == nil || s.Reader.sees(from, &e.Message))
}

func (s *search) current(from *Source, at time.Time) bool {
	return time.Since(at) <= from.keep && s.VHost.Owns(from.queueID)
}

// locate is the first pass.
func (s *search) locate(from *Source, e *entry) {
	if !s.wants(from, e) || s.found == maxHits {
		return
	}
	if at := time.UnixMicro(e.micros); s.found == 0 || at.Before(s.first) {
		s.first = at
	}
	s.found++
	list := s.offsets[from.queueID]
	if i, known := slices.BinarySearch(list, e.first); !known && e.kind.locates() {
		s.offsets[from.queueID] = slices.Insert(list, i, e.first)
	}
}

// collect is the second pass.
func (s *search) collect(node string, from *Source, e *entry) {
	if s.wants(from, e) {
		s.keep(node, from, e, e.first)
	} else if e.count > 0 {
		list := s.offsets[from.queueID]
		for i, _ := slices.BinarySearch(list, e.first); i < len(list) && list[i]-e.first < e.count; i++ {
			s.keep(node, from, e, list[i])
		}
	}
}

func (s *search) keep(node string, from *Source, e *entry, offset uint64) {
	if len(s.hits) == maxHits {
		s.Truncated = true
		return
	}
	h := hit{Event{time.UnixMicro(e.micros), e.kind, node, *from, e.Message}, offset, e.count > 0}
	for _, t := range h.Message.texts() {
		*t = bytes.Clone(*t)
	}
	s.hits = append(s.hits, h)
}

// attribute finds the message of each event that names only offsets, and keeps the wanted events. A
// client settles what was last delivered to it, even if the queue has reused the offset since.
func (s *search) attribute() {
	slices.SortStableFunc(s.hits, func(a, b hit) int { return a.Time.Compare(b.Time) })
	type place struct {
		queue, offset uint64
		holder        Client
	}
	last := map[place]Message{}
	for _, h := range s.hits {
		inQueue, atClient := place{queue: h.queueID, offset: h.offset}, place{h.queueID, h.offset, h.Client}
		if m, held := last[atClient]; h.Kind.locates() {
			last[inQueue], last[atClient] = h.Message, h.Message
		} else if h.placed && held {
			h.Message = m
		} else if h.placed {
			h.Message = last[inQueue]
		}
		if s.matches(&h.Message) && s.current(&h.Source, h.Time) {
			s.Events = append(s.Events, h.Event)
		}
	}
}
