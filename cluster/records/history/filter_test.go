package history

import (
	"fmt"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
)

func TestFilter(t *testing.T) {
	var c encoder
	var batch []byte
	start := time.Now().UnixMicro()
	add := func(at int64, queue string, kind Kind, user, id string, first, count uint64) {
		batch = c.append(batch, &Source{VHost: "/", Queue: queue, Client: Client{User: user}, queueID: uint64(queue[0]), keep: time.Hour},
			&entry{kind, start + at, first, count, Message{ID: []byte(id)}})
	}
	add(9, "big", Purged, "", "", 0, 1<<40)
	add(5, "q", Acked, "ann", "", 5, 1) // its node has stored it first
	add(1, "q", Enqueued, "", "old", 5, 1)
	add(2, "q", Delivered, "ann", "old", 5, 1)
	add(3, "q", Enqueued, "", "new", 5, 1)
	add(4, "q", Enqueued, "", "next", 6, 1)
	add(6, "q", Purged, "", "", 5, 2)
	find := func(q Query) *search {
		q.VHost = meta.VHostIdentity{Name: "/"}
		s := &search{Query: q}
		_ = s.byFilter(func(_ time.Time, _ []byte, visit func(string, *Source, *entry)) ([]records.Gap, error) {
			decode(batch, func(from *Source, e *entry) { visit("n1", from, e) })
			return nil, nil
		})
		s.attribute()
		return s
	}
	onlyQ := &Reader{Administrator: true, MayRead: func(p Place) bool { return p.Queue == "q" }}
	for q, want := range map[Query]string{
		{Filter: Filter{User: "ann"}}:                                                        "delivered old;acked old;",
		{Filter: Filter{Kind: Acked}}:                                                        "acked old;",
		{Filter: Filter{Queue: "q", Kind: Purged}}:                                           "purged new;purged next;",
		{Filter: Filter{Kind: Purged}, Reader: onlyQ}:                                        "purged new;purged next;",
		{Filter: Filter{Since: time.UnixMicro(start + 4), Until: time.UnixMicro(start + 6)}}: "enqueued next;acked old;",
	} {
		got := ""
		for _, e := range find(q).Events {
			got += fmt.Sprintf("%v %s;", e.Kind, e.ID)
		}
		if got != want {
			t.Errorf("%+v: got %.200s, want %s", q.Filter, got, want)
		}
	}
	if s := find(Query{Filter: Filter{Kind: Purged}}); !s.Truncated || len(s.Events) != maxHits || s.Events[0].Queue != "q" {
		t.Errorf("got %d events, truncated %v, want the first %d", len(s.Events), s.Truncated, maxHits)
	}
}

func TestIDIsFoundWhateverTheTimeOfItsBatch(t *testing.T) {
	var c encoder
	now, from := time.Now(), &Source{VHost: "/", Queue: "q", queueID: 1, keep: time.Hour}
	batch := c.append(nil, from, &entry{Delivered, now.UnixMicro(), 5, 1, Message{ID: []byte("id")}})
	batch = c.append(batch, from, &entry{Acked, now.UnixMicro(), 5, 1, Message{}})
	for behind, wantScans := range map[time.Duration]int{0: 2, time.Hour: 3} {
		s := &search{Query: Query{VHost: meta.VHostIdentity{Name: "/"}, MessageID: "id"}, offsets: map[uint64][]uint64{}}
		scans := 0
		err := s.byID(func(since time.Time, _ []byte, visit func(string, *Source, *entry)) ([]records.Gap, error) {
			scans++
			if !now.Add(-behind).Before(since) {
				decode(batch, func(from *Source, e *entry) { visit("n1", from, e) })
			}
			return nil, nil
		})
		s.attribute()
		if err != nil || len(s.Events) != 2 || scans != wantScans {
			t.Errorf("%v behind: %d events in %d scans, want 2 in %d; %v", behind, len(s.Events), scans, wantScans, err)
		}
	}
}
