package queue

import (
	"errors"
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

// A restore begins again only after ErrUnavailable.
func TestKeysForADeposedLeaderCanBeRestoredAgain(t *testing.T) {
	l := newEpochLog()
	q := leading(l, func(o *Options) { o.Deduplication = byID })
	defer q.Drop()
	q.Begin()
	l.flush(q)
	l.end(0)
	entry := dedup.AppendEntry(nil, dedup.Entry{Key: dedup.Key{1}, Time: time.Now().UnixMilli()})
	if _, err := q.Restorer().AddKeys(entry, 0); !errors.Is(err, ErrUnavailable) {
		t.Errorf("got %v, want %v", err, ErrUnavailable)
	}
}
