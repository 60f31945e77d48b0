package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Filter selects events by the fields that are not zero.
type Filter struct {
	Queue, User  string
	Kind         Kind
	Since, Until time.Time // Until is exclusive
}

func (f *Filter) passes(from *Source, kind Kind, at time.Time) bool {
	return (f.Queue == "" || f.Queue == from.Queue) && (f.User == "" || f.User == from.User) && (f.Kind == 0 || f.Kind == kind) &&
		!at.Before(f.Since) && (f.Until.IsZero() || at.Before(f.Until))
}

// ParseKind is the inverse of Kind.String. It returns 0 for an empty name.
func ParseKind(name string) (Kind, error) {
	i := slices.Index(kindNames[1:], name)
	if i < 0 && name != "" {
		return 0, fmt.Errorf("got %q, want one of %s", name, strings.Join(kindNames[1:], ", "))
	}
	return Kind(i + 1), nil
}

// byFilter finds the first events that pass the filter, and then the ids of their messages.
func (s *search) byFilter(scan scanner) (err error) {
	s.Gaps, err = scan(s.Since, []byte(cmp.Or(s.Queue, s.User)), func(node string, from *Source, e *entry) {
		at := time.UnixMicro(e.micros)
		if !s.passes(from, e.kind, at) || !s.wants(from, e) {
			return
		}
		for i := uint64(0); i < max(e.count, 1) && (!s.Truncated || at.Before(s.cutoff)); i++ {
			if s.hits = append(s.hits, newHit(node, from, e, e.first+i)); len(s.hits) == 2*maxHits {
				s.trim()
			}
		}
	})
	if err != nil {
		return err
	}
	s.trim()
	return s.addClues(scan)
}

// trim sorts the hits, which nodes store out of order, and keeps the first.
func (s *search) trim() {
	if slices.SortStableFunc(s.hits, earlier); len(s.hits) > maxHits {
		s.hits, s.Truncated, s.cutoff = s.hits[:maxHits], true, s.hits[maxHits-1].Time
	}
}

// addClues adds, for each hit that has only an offset, the last events before it that name the
// message there: one in the queue, and one at the hit's client.
func (s *search) addClues(scan scanner) error {
	asked := map[position][]int64{} // ascending times
	for _, h := range s.hits {
		if h.placed && !h.Kind.locates() {
			for _, holder := range []Client{{}, h.Client} {
				p := position{h.queueID, h.offset, holder}
				asked[p] = append(asked[p], h.Time.UnixMicro())
			}
		}
	}
	if len(asked) == 0 {
		return nil
	}
	clues := map[*int64]hit{} // by element of asked
	_, err := scan(time.Time{}, []byte(s.Queue), func(node string, from *Source, e *entry) {
		if !e.kind.locates() {
			return
		}
		for _, holder := range []Client{{}, from.Client} {
			times := asked[position{from.queueID, e.first, holder}]
			if i, _ := slices.BinarySearch(times, e.micros); i < len(times) && clues[&times[i]].Time.UnixMicro() < e.micros {
				h := newHit(node, from, e, e.first)
				h.clue = true
				clues[&times[i]] = h
			}
		}
	})
	s.hits = append(slices.Collect(maps.Values(clues)), s.hits...)
	return err
}
