package losses

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
)

// Query selects the entries that match all fields that are set.
type Query struct {
	VHost, Kind, Name string
	Since             time.Time
}

func (q *Query) matches(e *Entry) bool {
	since := q.Since
	if e.Status == Restored { // it may be for the first messages of an entry that matches
		since = since.Add(-entrySpan - creditSkew)
	}
	return (q.VHost == "" || e.VHost.Name == q.VHost) && (q.Name == "" || e.Kind == q.Kind && e.Name == q.Name) && !e.Last.Before(since)
}

// Report holds the latest version of each entry, by ID.
type Report map[uint64]*Entry

// Add adds the entries that are new, or newer.
func (r Report) Add(entries ...Entry) {
	for _, e := range entries {
		if old := r[e.ID]; old == nil || e.newerThan(old) {
			r[e.ID] = &e
		}
	}
}

func (e *Entry) newerThan(old *Entry) bool {
	return cmp.Or(cmp.Compare(e.Messages, old.Messages), cmp.Compare(len(e.Clients), len(old.Clients)), e.Last.Compare(old.Last)) > 0
}

// Stored reads what all nodes have stored. After an error the report has a part of it.
func (l *Ledger) Stored(ctx context.Context, q Query) (r Report, gaps []records.Gap, _ error) {
	r = Report{}
	for _, w := range l.Writers {
		found, err := w.Scan(ctx, q.VHost, q.Since.Add(-records.ClockSkew), func(_ string, entries []byte) {
			r.Add(slices.DeleteFunc(Decode(entries), func(e Entry) bool { return !q.matches(&e) })...)
		})
		if err != nil {
			return r, gaps, err
		}
		gaps = append(gaps, slices.DeleteFunc(found, func(g records.Gap) bool { return g.Cause == records.Removal })...)
	}
	return r, gaps, nil
}

// Judge returns the entries of the existing vhosts that sees accepts, with intents and credits
// applied, latest first.
func (r Report) Judge(s *meta.State, sees func(vhost string) bool) (list []*Entry) {
	marks := intents{state: s}
	for _, e := range r {
		if s.HasVHost(e.VHost) && sees(e.VHost.Name) {
			e.Status, list = marks.statusOf(e), append(list, e)
		}
	}
	slices.SortFunc(list, latestFirst)
	return setOff(list)
}

func latestFirst(a, b *Entry) int {
	return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Reason, b.Reason))
}

// Sum merges the result of Judge into one entry for each source, by status and then latest first.
func Sum(entries []*Entry) []*Entry {
	sums, blamed := map[Source]*Entry{}, map[Source][]*Entry{}
	deed := func(e *Entry) Source { return Source{Place: e.Place, Reason: e.Reason} }
	for _, e := range entries {
		switch sum := sums[e.Source]; {
		case e.Messages == 0:
			blamed[deed(e)] = append(blamed[deed(e)], e)
		case sum == nil:
			sums[e.Source] = new(*e)
		default:
			sum.Messages, sum.Keys, sum.Clients = sum.Messages+e.Messages, sample(sum.Keys, e.Keys...), sample(sum.Clients, e.Clients...)
			sum.Credited += e.Credited
			if e.First.Before(sum.First) {
				sum.First = e.First
			}
		}
	}
	for _, sum := range sums {
		did, skew := deed(sum), records.ClockSkew
		if sum.Reason == queue.ExitNoTarget.String() { // letters die in other ways too, so the times must agree
			did.Reason, skew = queue.ExitRejected.String(), creditSkew
		}
		for _, e := range blamed[did] {
			if e.First.Sub(sum.Last) < skew && sum.First.Sub(e.Last) < skew {
				sum.Clients = sample(sum.Clients, e.Clients...)
			}
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b *Entry) int { return cmp.Or(cmp.Compare(a.Status, b.Status), latestFirst(a, b)) })
}

// Explanation returns the cause of a result of Sum, with what its clients have to do with it.
func (e *Entry) Explanation() string {
	if e.Reason == queue.ExitNoTarget.String() && len(e.Clients) > 0 {
		return e.Cause + "; consumers rejected messages at that time"
	}
	return e.Cause
}
