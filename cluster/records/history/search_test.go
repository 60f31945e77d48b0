package history

import (
	"fmt"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// A queue that has crashed gives offset 5 to another message, while a client still holds the first.
func TestReusedOffset(t *testing.T) {
	var c encoder
	var batch []byte
	micros, queueID := time.Now().UnixMicro(), uint64(1)
	add := func(kind Kind, user, id string, first, count uint64) {
		micros++
		batch = c.append(batch, &Source{VHost: "/", Client: Client{User: user}, queueID: queueID, keep: time.Hour},
			&entry{kind, micros, first, count, Message{ID: []byte(id)}})
	}
	add(Enqueued, "", "old", 1, 1)
	vhost := meta.VHostIdentity{Name: "/", ID: 2} // created again
	queueID = 3
	add(Enqueued, "", "old", 5, 1)
	add(Delivered, "ann", "old", 5, 1)
	add(Enqueued, "", "new", 5, 1)
	add(Acked, "ann", "", 3, 3)
	add(Expired, "", "", 2, 3)
	add(Purged, "", "", 5, 100)
	for id, want := range map[string]string{"old": "[enqueued delivered acked]", "new": "[enqueued purged]", "ne": "[]"} {
		s := &search{Query: Query{VHost: vhost, MessageID: id}, offsets: map[uint64][]uint64{}}
		decode(batch, s.locate)
		decode(batch, func(from *Source, e *entry) { s.collect("n1", from, e) })
		s.attribute()
		var got []Kind
		for _, e := range s.Events {
			got = append(got, e.Kind)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", id, got, want)
		}
	}
	whole := 0
	for n := range len(batch) {
		if decode(batch[:n+1], func(*Source, *entry) {}) {
			whole++
		}
	}
	if whole != 10 {
		t.Errorf("%d prefixes are well-formed, want one for each of 7 events and 3 sources", whole)
	}
}
