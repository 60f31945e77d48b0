package timeline

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// maxPause is the most seconds between two rounds of samples. A longer pause is a gap.
	maxPause = 30
	// maxUnsaved bounds the records that wait for the stream. The oldest are dropped.
	maxUnsaved = 120
	// maxClosed bounds the spans that wait although their series has ended.
	maxClosed = 4096
	// quietShare is the part of a record, as a divisor, that is for objects without a change.
	quietShare = 4
)

// Recorder turns the samples of one node into records. It is safe for concurrent use.
type Recorder struct {
	mu       sync.Mutex
	header         // at is the time of the latest round
	previous int64 // the time of the round before
	series   map[Key]*series
	closed   []span
	unsaved  [][]byte // oldest first
	used     bool
	discard  int // the number of rounds that will leave no spans
}

// series is what has been observed of one object since its last span. Times are Unix seconds.
type series struct {
	key      Key
	id       uint64
	from, to int64
	changed  int64 // when last differed from the sample before
	last     Figures
	dipped   bool    // a counter was below last in the latest sample
	busy     *change // nil while nothing has changed since from
}

// change is the part of a series from its first change on.
type change struct {
	from   int64
	before [published]uint64 // the depths until then
	sum    Figures           // depths are multiplied by seconds
}

// NewRecorder returns a recorder for the node with this id, whose counters are 0 now.
func NewRecorder(node string, now time.Time) *Recorder {
	return &Recorder{header: header{node: keyOf('n', meta.VHostIdentity{}, node), at: now.Unix()}, series: make(map[Key]*series)}
}

// Observer takes the sample of an object. id is that of a queue, or 0.
type Observer func(key Key, id uint64, f Figures)

// Round takes one sample of each object of the node, which sample passes to observe. nodes is the
// size of the cluster. The series of the other objects end.
func (r *Recorder) Round(now time.Time, nodes int, sample func(observe Observer)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.previous, r.at, r.nodes = r.at, now.Unix(), uint64(nodes)
	if r.at < r.previous || r.at > r.previous+maxPause { // the process stood still, or the clock was set
		r.previous = 0
		r.closeUnseen()
	}
	sample(r.observe)
	r.closeUnseen()
	if r.discard > 0 {
		r.discard, r.closed = r.discard-1, nil
		for _, s := range r.series {
			s.from, s.busy = s.to, nil
		}
	}
}

// Discard drops all that has not been cut, up to the round after the next. Steady is not affected.
func (r *Recorder) Discard() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.discard = 2
}

func (r *Recorder) closeUnseen() {
	for _, s := range r.series {
		if s.to != r.at {
			r.close(s)
		}
	}
}

func (r *Recorder) close(s *series) {
	if delete(r.series, s.key); len(r.closed) < maxClosed {
		r.closed = s.appendSpans(r.closed)
	}
}

func (r *Recorder) observe(key Key, id uint64, f Figures) {
	s := r.series[key]
	if s != nil && id < s.id {
		return // a deleted queue that has not stopped yet
	}
	if s != nil && id > s.id {
		r.close(s)
		s = nil
	}
	if s == nil {
		s = &series{key: key, id: id, from: r.at, to: r.at, changed: r.at, last: f}
		if r.series[key] = s; r.previous != 0 { // it has counted from 0 since the previous round
			s.from, s.to, s.last = r.previous, r.previous, Figures{}
		}
	}
	if f != s.last {
		if s.changed, r.used = r.at, true; s.busy == nil {
			s.busy = &change{from: s.to, before: [published]uint64(s.last[:])}
		}
	}
	if s.busy != nil {
		s.add(f, uint64(r.at-s.to))
	}
	s.to = r.at
}

// add counts a sample. A counter dips for a moment while a connection closes. If it stays lower,
// it has started again.
func (s *series) add(f Figures, seconds uint64) {
	dipped := false
	for i, n := range f {
		switch {
		case i < published:
			s.busy.sum[i] += n * seconds
		case n >= s.last[i]:
			s.busy.sum[i] += n - s.last[i]
		case !s.dipped:
			dipped, n = true, s.last[i]
		}
		s.last[i] = n
	}
	s.dipped = dipped
}

// appendSpans adds the time before the first change, and the time from then on.
func (s *series) appendSpans(list []span) []span {
	c := cmp.Or(s.busy, &change{from: s.to, before: [published]uint64(s.last[:])})
	if s.from < c.from {
		list = append(list, span{s.key, s.id, s.from, c.from, Figures{c.before[ready], c.before[unacked]}})
	}
	if seconds, f := uint64(s.to-c.from), c.sum; seconds > 0 {
		f[ready], f[unacked] = (f[ready]+seconds/2)/seconds, (f[unacked]+seconds/2)/seconds
		list = append(list, span{s.key, s.id, c.from, s.to, f})
	}
	return list
}

// Cut adds a record of at most size bytes to those that wait for Save. The cluster's totals come
// first, then the series that have waited longest.
func (r *Recorder) Cut(size int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b, spans := r.encode(), make([]span, 0, 2)
	write := func(limit int, list ...*series) {
		slices.SortFunc(list, func(x, y *series) int { return cmp.Compare(x.from, y.from) })
		for _, s := range list {
			if len(b) > limit {
				return
			}
			if s.busy != nil && s.busy.from == s.to {
				continue // its counts wait for a span that has a length
			}
			for _, one := range s.appendSpans(spans) {
				b = r.appendSpan(b, &one)
			}
			s.from, s.busy = s.to, nil
		}
	}
	var quiet, busy []*series
	for _, s := range r.series {
		switch {
		case s.key == Cluster:
			write(size, s)
		case s.busy == nil:
			quiet = append(quiet, s)
		default:
			busy = append(busy, s)
		}
	}
	write(size/quietShare, quiet...)
	for ; len(r.closed) > 0 && len(b) < size/2; r.closed = r.closed[1:] {
		b = r.appendSpan(b, &r.closed[0])
	}
	write(size-2*maxSpanBytes, busy...)
	r.unsaved = append(r.unsaved[max(len(r.unsaved)+1-maxUnsaved, 0):], b)
}

// Save passes the waiting records to store, until that fails. It must not overlap with itself or
// with Cut.
func (r *Recorder) Save(store func(record []byte) error) error {
	for len(r.unsaved) > 0 {
		if err := store(r.unsaved[0]); err != nil {
			return err
		}
		r.mu.Lock()
		r.unsaved = slices.Delete(r.unsaved, 0, 1)
		r.mu.Unlock()
	}
	return nil
}

// Unsaved returns records with all that Save has not stored yet of these series.
func (r *Recorder) Unsaved(keys []Key) [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	spans := slices.DeleteFunc(slices.Clone(r.closed), func(s span) bool { return !slices.Contains(keys, s.key) })
	for _, key := range keys {
		if s := r.series[key]; s != nil {
			spans = s.appendSpans(spans)
		}
	}
	b := r.encode()
	for i := range spans {
		b = r.appendSpan(b, &spans[i])
	}
	return append(slices.Clone(r.unsaved), b)
}

// Used reports whether any figure has been other than 0.
func (r *Recorder) Used() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.used
}

// Steady returns the time since which an object has had these figures, if it has them still.
func (r *Recorder) Steady(key Key, f Figures) (since time.Time, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.series[key]; s != nil && s.last == f {
		return time.Unix(s.changed, 0), true
	}
	return since, false
}
