package records

import (
	"bytes"
	"context"
	"encoding/json"
	"time"
)

// Deletions remembers when virtual hosts were deleted. Records name their virtual host, and the
// users of a later one with that name must not see them.
type Deletions struct{ *Writer }

type deletion struct {
	VHost []byte // a name need not be UTF-8
	Time  time.Time
}

// NewDeletions returns the Deletions for records that are kept for up to maxAge.
func (s *Store) NewDeletions(maxAge time.Duration) Deletions {
	return Deletions{s.NewWriter(WriterOptions{Stream: Stream{Name: "deletions", MaxAge: maxAge, MaxBytes: 16 << 20}, Batches: 4})}
}

// Note records that vhost has just been deleted, unless the cluster has no records.
func (d Deletions) Note(vhost string) {
	if d.store.opts.State().RecordGroup() == nil {
		return
	}
	now := time.Now()
	line, _ := json.Marshal(deletion{[]byte(vhost), now}) // no field can fail
	d.Add(now, func(b []byte) []byte { return append(append(b, line...), '\n') })
}

// Last returns the time of the last deletion of each virtual host that has one.
func (d Deletions) Last(ctx context.Context) (map[string]time.Time, error) {
	last := map[string]time.Time{}
	_, err := d.Scan(ctx, time.Time{}, func(_ string, entries []byte) {
		for line := range bytes.Lines(entries) {
			if e := (deletion{}); json.Unmarshal(line, &e) == nil && e.Time.After(last[string(e.VHost)]) {
				last[string(e.VHost)] = e.Time
			}
		}
	})
	return last, err
}
