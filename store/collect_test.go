package store

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// Badger logs the versions of an unreadable value while it has an iterator open and the file locked.
// If a collection chose that file then, the read would never end.
func TestCollectionWaitsForADamagedRead(t *testing.T) {
	opt := Options{Dir: t.TempDir(), tick: time.Hour}
	s, op := openAt(t, opt), put(1, 0, 4, 4, 8<<10)
	testmust.Succeed(t, do(t, s, op))
	files, err := numbered(s.values, ".vlog")
	testmust.Succeed(t, err)
	closeStore(t, s)
	testmust.Succeed(t, os.Truncate(files[0], 0))

	var armed atomic.Bool
	var collection sync.WaitGroup
	opt.onLog = func(format string) {
		if format != lineUnreadableVersion || !armed.Swap(false) {
			return
		}
		if s.reading.TryLock() {
			s.reading.Unlock()
			t.Error("the read does not keep collections out")
		}
		var ended, waited atomic.Bool
		defer waited.Store(true)
		collection.Go(func() {
			for i := 0; i < 10_000 && !waited.Load(); i++ { // a compaction or a scan turns it away
				_, _ = (&reclaim{s: s}).collectOne(files)
				time.Sleep(time.Millisecond)
			}
			ended.Store(true)
		})
		for ; s.reading.TryRLock(); time.Sleep(time.Millisecond) { // until the collection waits
			if s.reading.RUnlock(); ended.Load() {
				t.Error("a collection has run during the read")
				return
			}
		}
	}
	s = openAt(t, opt)
	armed.Store(true)
	if _, err := s.Load(1, op.Desc); !errors.Is(err, block.ErrCorrupt) || armed.Load() {
		t.Errorf("load: %v; Badger has logged nothing: %t", err, armed.Load())
	}
	collection.Wait()
	closeStore(t, s)
}
