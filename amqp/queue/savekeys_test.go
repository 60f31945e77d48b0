package queue

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/dedup"
)

// A key keeps the time that it had left, however old the backup is.
func TestRestoredKeysResumeTheirTTL(t *testing.T) {
	hour := time.Hour.Milliseconds()
	q := New(Options{ID: 1, Log: newScriptLog(), Deduplication: &dedup.Options{Header: "message_id", TTL: 2 * hour}})
	defer q.Stop()
	saved := time.Now().UnixMilli() - 24*hour
	young, old := dedup.Entry{Key: dedup.Key{1}, Time: saved - hour}, dedup.Entry{Key: dedup.Key{2}, Time: saved - 3*hour}
	if n, err := q.Restorer().AddKeys(dedup.AppendEntry(dedup.AppendEntry(nil, old), young), 24*hour); n != 2 || err != nil {
		t.Fatalf("%d keys, %v", n, err)
	}
	var known [3]bool
	q.call(func() {
		d := q.deduplicator
		known = [3]bool{d.window.Known(young.Key, d.now()), d.window.Known(old.Key, d.now()), d.window.Known(young.Key, d.now()+3*hour/2)}
	})
	if want := [3]bool{true, false, false}; known != want {
		t.Errorf("the young key, the old one, and the young one later are known: %v, want %v", known, want)
	}
}
