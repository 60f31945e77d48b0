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

// Query selects events of a vhost. All fields that are set must match.
type Query struct {
	VHost                    meta.VHostIdentity
	MessageID, CorrelationID string
	Reader                   *Reader // nil shows all
	Filter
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
	clue   bool // it only says which message is at the offset
}

// search is the state of Find.
type search struct {
	Query
	Result
	offsets   map[uint64][]uint64 // of the wanted messages, by queue; ascending
	found     int                 // events with the id
	first     time.Time           // of these
	collected int                 // how many of these the second pass has met
	hits      []hit
	cutoff    time.Time // if Truncated without an id, the time of the last hit
}

// Find searches what all nodes have stored.
func (r *Recorder) Find(ctx context.Context, q Query) (Result, error) {
	s := &search{Query: q, offsets: map[uint64][]uint64{}}
	intact := true
	scan := func(since time.Time, with []byte, visit func(string, *Source, *entry)) (all []records.Gap, _ error) {
		if !since.IsZero() {
			since = since.Add(-records.ClockSkew)
		}
		for _, w := range r.Writers {
			gaps, err := w.Scan(ctx, tenantOf(q.VHost), since, func(node string, batch []byte) {
				if bytes.Contains(batch, with) {
					intact = decode(batch, func(from *Source, e *entry) { visit(node, from, e) }) && intact
				}
			})
			if all = append(all, gaps...); err != nil {
				return nil, err
			}
		}
		return all, nil
	}
	run := s.byID
	if q.MessageID == "" && q.CorrelationID == "" {
		run = s.byFilter
	}
	if err := run(scan); err != nil {
		return Result{}, err
	}
	if !intact {
		s.Gaps = append(s.Gaps, records.Gap{To: time.Now(), Cause: records.Damage})
	}
	s.attribute()
	return s.Result, nil
}

// scanner visits the entries of the batches since a time that contain the bytes with.
type scanner func(since time.Time, with []byte, visit func(node string, from *Source, e *entry)) ([]records.Gap, error)

// byID finds the offsets of the wanted messages, and then the events at those offsets.
func (s *search) byID(scan scanner) (err error) {
	s.Gaps, err = scan(time.Time{}, []byte(cmp.Or(s.MessageID, s.CorrelationID)), func(_ string, from *Source, e *entry) { s.locate(from, e) })
	if err != nil || s.found == 0 {
		return err
	}
	if _, err := scan(s.first, nil, s.collect); err != nil || s.collected >= s.found {
		return err
	}
	// Events have the time of a system clock, and batches that of the cluster, which may be far behind.
	s.hits, s.Truncated = nil, false
	_, err = scan(time.Time{}, nil, s.collect)
	return err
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
		s.collected++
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
	s.hits = append(s.hits, newHit(node, from, e, offset))
}

func newHit(node string, from *Source, e *entry, offset uint64) hit {
	h := hit{Event: Event{time.UnixMicro(e.micros), e.kind, node, *from, e.Message}, offset: offset, placed: e.count > 0}
	for _, t := range h.Message.texts() {
		*t = bytes.Clone(*t)
	}
	return h
}

func earlier(a, b hit) int { return a.Time.Compare(b.Time) }

// position is an offset in a queue or, with a holder, its delivery to a client.
type position struct {
	queue, offset uint64
	holder        Client
}

// attribute finds the message of each event that names only offsets, and keeps the wanted events. A
// client settles what was last delivered to it, even if the queue has reused the offset since.
func (s *search) attribute() {
	slices.SortStableFunc(s.hits, earlier)
	last := map[position]Message{}
	for _, h := range s.hits {
		inQueue, atClient := position{queue: h.queueID, offset: h.offset}, position{h.queueID, h.offset, h.Client}
		if m, held := last[atClient]; h.Kind.locates() {
			last[inQueue], last[atClient] = h.Message, h.Message
		} else if h.placed && held {
			h.Message = m
		} else if h.placed {
			h.Message = last[inQueue]
		}
		if !h.clue && s.matches(&h.Message) && s.current(&h.Source, h.Time) && s.passes(&h.Source, h.Kind, h.Time) {
			s.Events = append(s.Events, h.Event)
		}
	}
}
