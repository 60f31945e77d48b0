package records

import (
	"encoding/json"
	"slices"
	"time"
)

const (
	// maxBatch is the greatest size in bytes at which a batch is full.
	maxBatch = 512 << 10
	// maxKnown bounds backlog.known.
	maxKnown = 4096
)

// Batch holds entries that are stored together.
type Batch struct {
	Entries []byte
	Encoder any // for the caller of Writer.Add; nil in a new batch

	stream      string
	seq, count  uint64
	first, last time.Time
	loss        loss // after its entries
}

// header precedes the entries of a stored batch, as a line of JSON.
type header struct {
	Node, Name string
	// Start and Seq identify the batch, which a retry may store twice. Start is when its Writer was
	// made.
	Start time.Time
	Seq   uint64
	// Time is that of the last entry. All earlier ones of its stream are in this batch or before it.
	Time      time.Time
	Restarted bool `json:",omitzero"`
	Loss      loss `json:",omitzero"`
}

func (h header) line() []byte {
	line, _ := json.Marshal(h) // no field can fail
	return append(line, '\n')
}

// record is a batch that is ready to be stored. A spool keeps the exported fields.
type record struct {
	Stream          string
	Header, Entries []byte
	Count           uint64

	seq    uint64 // 0 if it is from an earlier run
	stored bool
}

// loss counts entries that found no room.
type loss struct {
	Count    uint64
	From, To time.Time
}

func (l *loss) add(more loss) {
	if l.Count == 0 || more.Count > 0 && more.From.Before(l.From) {
		l.From = more.From
	}
	if more.To.After(l.To) {
		l.To = more.To
	}
	l.Count += more.Count
}

// streamBacklog holds the batches that wait for one stream.
type streamBacklog struct {
	stream    string
	batches   []*Batch // at least one; all but the last are full
	bytes     int
	restarted bool // for the next header
}

// backlog holds the entries that wait in a Writer. When it is full, it drops from the largest
// streamBacklog.
type backlog struct {
	limit, batchLen int // in bytes
	streamOf        func(tenant string) string

	streamBacklogs map[string]*streamBacklog // by stream
	known          map[string]*streamBacklog // by tenant; a cache
	bytes          int
	begun          uint64 // batches
	dropped        uint64 // entries
}

// forTenant returns the backlog of a tenant's stream. The caller must open a batch in a new one.
func (q *backlog) forTenant(tenant string) *streamBacklog {
	if l := q.known[tenant]; l != nil {
		return l
	}
	if q.streamBacklogs == nil {
		q.streamBacklogs = map[string]*streamBacklog{}
	}
	if q.known == nil || len(q.known) == maxKnown {
		q.known = map[string]*streamBacklog{}
	}
	name := q.streamOf(tenant)
	if q.streamBacklogs[name] == nil {
		q.streamBacklogs[name] = &streamBacklog{stream: name}
	}
	q.known[tenant] = q.streamBacklogs[name]
	return q.streamBacklogs[name]
}

// open returns a batch of l with room.
func (q *backlog) open(l *streamBacklog, now time.Time) *Batch {
	if n := len(l.batches); n == 0 || len(l.batches[n-1].Entries) >= q.batchLen {
		q.begun++
		l.batches = append(l.batches, &Batch{stream: l.stream, seq: q.begun, first: now, last: now})
	}
	return l.batches[len(l.batches)-1]
}

// add adds or drops an entry, and reports whether it has filled a batch.
func (q *backlog) add(tenant string, now time.Time, encode func(*Batch)) (filled bool) {
	l := q.forTenant(tenant)
	for q.bytes >= q.limit {
		largest := l
		for _, other := range q.streamBacklogs {
			if other.bytes > largest.bytes {
				largest = other
			}
		}
		if largest == l {
			l.batches[len(l.batches)-1].loss.add(loss{1, now, now})
			q.dropped++
			return false
		}
		q.evict(largest)
	}
	b := q.open(l, now)
	before := len(b.Entries)
	encode(b)
	b.count, b.last = b.count+1, now
	l.bytes, q.bytes = l.bytes+len(b.Entries)-before, q.bytes+len(b.Entries)-before
	return len(b.Entries) >= q.batchLen
}

// evict drops the newest batch of l. An only batch stays without entries, to carry the loss.
func (q *backlog) evict(l *streamBacklog) {
	n := len(l.batches)
	b := l.batches[n-1]
	b.loss.add(loss{b.count, b.first, b.last})
	q.dropped += b.count
	l.bytes, q.bytes = l.bytes-len(b.Entries), q.bytes-len(b.Entries)
	b.Entries, b.Encoder, b.count = nil, nil, 0
	if n > 1 {
		l.batches = l.batches[:n-1]
		l.batches[n-2].loss.add(b.loss)
	}
}

// take removes the oldest batch of each stream, and completes h for it. behind means that a full
// batch still waits.
func (q *backlog) take(h header) (taken []*record, behind bool) {
	q.known = nil
	for name, l := range q.streamBacklogs {
		b := l.batches[0]
		h.Seq, h.Time, h.Restarted, h.Loss = b.seq, b.last, l.restarted, b.loss
		taken = append(taken, &record{Stream: name, Header: h.line(), Entries: b.Entries, Count: b.count, seq: b.seq})
		q.bytes -= len(b.Entries)
		if *l = (streamBacklog{stream: name, batches: slices.Delete(l.batches, 0, 1), bytes: l.bytes - len(b.Entries)}); len(l.batches) == 0 {
			delete(q.streamBacklogs, name)
		}
		behind = behind || l.bytes >= q.batchLen
	}
	return taken, behind
}

// holds reports whether one of the first n batches still waits.
func (q *backlog) holds(n uint64) bool {
	for _, l := range q.streamBacklogs {
		if l.batches[0].seq <= n {
			return true
		}
	}
	return false
}
