package records

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Gap is a time of which entries may be missing.
type Gap struct {
	From, To time.Time // From is zero if it is not known
	Node     string    // its name, or "" for all nodes
	Cause    Cause
	Dropped  uint64 // for Overflow
}

// Cause says why there is a Gap.
type Cause string

// The causes, in the words that users see.
const (
	Overflow Cause = "records came faster than they could be stored"
	Restart  Cause = "the node was restarted"
	Removal  Cause = "the node has left the cluster"
	Trimmed  Cause = "the size limit has removed older records"
	Damage   Cause = "stored records are damaged"
)

// Reason describes the gap without its times.
func (g Gap) Reason() string {
	if g.Dropped > 0 {
		return fmt.Sprintf("%s: %d were dropped", g.Cause, g.Dropped)
	}
	return string(g.Cause)
}

// manyGaps is the number of gaps from which even distant ones are merged.
const manyGaps = 20

// addGap appends g, or extends the last gap of its node and cause.
func addGap(gaps []Gap, g Gap) []Gap {
	for i, old := range slices.Backward(gaps) {
		if old.Node == g.Node && old.Cause == g.Cause && (len(gaps) >= manyGaps || g.From.Sub(old.To) < time.Second) {
			if gaps[i].Dropped += g.Dropped; g.To.After(old.To) {
				gaps[i].To = g.To
			}
			if g.From.Before(old.From) {
				gaps[i].From = g.From
			}
			return gaps
		}
	}
	return append(gaps, g)
}

// Scan calls visit once for each batch that the Writers of all nodes have stored since a time, and
// returns what they may lack. It reads the shares that may have entries of tenant, or all if that is
// empty, one after the other. entries is valid during the call.
func (w *Writer) Scan(ctx context.Context, tenant string, since time.Time, visit func(node string, entries []byte)) ([]Gap, error) {
	s := scan{visit: visit, latest: map[run]header{}, restarts: map[run]bool{}}
	own, pooled := w.opts.namesOf(tenant)
	for _, q := range w.shares(w.store.opts.State()) {
		if tenant != "" && q.Name != w.opts.Name && q.Name != own && q.Name != pooled {
			continue
		}
		s.seen = map[run]uint64{}
		stats, damaged, err := w.store.read(ctx, q.Name, since, s.batch)
		first, trimmed := time.UnixMilli(stats.FirstTime), false
		if err == nil && first.After(since) {
			trimmed, err = w.trimmed(ctx, q, stats)
		}
		if err != nil {
			return nil, err
		}
		if s.damaged = s.damaged || damaged; trimmed {
			s.gaps = addGap(s.gaps, Gap{To: first, Cause: Trimmed})
		}
	}
	return s.allGaps(w.store.opts.State()), nil
}

// run identifies a Writer among those of all nodes and times.
type run struct {
	node  string
	start int64
}

// scan is the state of Scan.
type scan struct {
	visit    func(node string, entries []byte)
	seen     map[run]uint64 // the last Seq in the current stream
	latest   map[run]header // in all streams
	restarts map[run]bool
	gaps     []Gap
	damaged  bool
}

func (s *scan) batch(data []byte) bool {
	var h header
	line, entries, _ := bytes.Cut(data, []byte{'\n'})
	if json.Unmarshal(line, &h) != nil {
		s.damaged = true
		return true
	}
	r := run{h.Node, h.Start.UnixNano()}
	if h.Seq <= s.seen[r] {
		return true
	}
	s.seen[r] = h.Seq
	if !h.Time.Before(s.latest[r].Time) { // the note of Writer.Removed has no time
		s.latest[r] = h
	}
	if h.Restarted {
		s.restarts[r] = true
	}
	if h.Loss.Count > 0 {
		s.gaps = addGap(s.gaps, Gap{h.Loss.From, h.Loss.To, h.Name, Overflow, h.Loss.Count})
	}
	s.visit(h.Name, entries)
	return true
}

// allGaps adds the gaps that are known only after the last stream.
func (s *scan) allGaps(state *meta.State) []Gap {
	last := map[string]header{} // by node
	for _, h := range slices.SortedFunc(maps.Values(s.latest), func(a, b header) int { return a.Start.Compare(b.Start) }) {
		if s.restarts[run{h.Node, h.Start.UnixNano()}] {
			s.gaps = addGap(s.gaps, Gap{From: last[h.Node].Time, To: h.Start, Node: h.Name, Cause: Restart})
		}
		last[h.Node] = h
	}
	for id, h := range last {
		if state.Node(id) == nil {
			s.gaps = append(s.gaps, Gap{From: h.Time, To: time.Now(), Node: h.Name, Cause: Removal})
		}
	}
	if s.damaged {
		s.gaps = append(s.gaps, Gap{To: time.Now(), Cause: Damage})
	}
	return s.gaps
}
