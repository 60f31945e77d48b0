package records

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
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
			gaps[i].To, gaps[i].Dropped = g.To, old.Dropped+g.Dropped
			return gaps
		}
	}
	return append(gaps, g)
}

// Scan calls visit once for each batch that the Writers of all nodes have stored in w's stream since
// a time, and returns what they may lack. entries is valid during the call.
func (w *Writer) Scan(ctx context.Context, since time.Time, visit func(node string, entries []byte)) (gaps []Gap, _ error) {
	last, unreadable := map[string]header{}, false
	stats, damaged, err := w.store.read(ctx, w.opts.Name, since, func(data []byte) bool {
		var h header
		line, entries, _ := bytes.Cut(data, []byte{'\n'})
		if json.Unmarshal(line, &h) != nil {
			unreadable = true
			return true
		}
		before := last[h.Node]
		if h.Start.Equal(before.Start) && h.Seq <= before.Seq {
			return true
		}
		if last[h.Node] = h; h.Restarted {
			gaps = addGap(gaps, Gap{From: before.Time, To: h.Start, Node: h.Name, Cause: Restart})
		}
		if h.Loss.Count > 0 {
			gaps = addGap(gaps, Gap{h.Loss.From, h.Loss.To, h.Name, Overflow, h.Loss.Count})
		}
		visit(h.Name, entries)
		return true
	})
	for id, h := range last {
		if w.store.opts.State().Node(id) == nil {
			gaps = append(gaps, Gap{From: h.Time, To: time.Now(), Node: h.Name, Cause: Removal})
		}
	}
	if first := time.UnixMilli(stats.FirstTime); stats.First > 0 && stats.Bytes > w.opts.MaxBytes-2*batchLen && first.After(since) {
		gaps = append(gaps, Gap{To: first, Cause: Trimmed})
	}
	if damaged || unreadable {
		gaps = append(gaps, Gap{To: time.Now(), Cause: Damage})
	}
	return gaps, err
}
