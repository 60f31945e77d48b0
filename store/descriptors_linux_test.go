package store

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestNoDescriptors takes all free file descriptors from the process for a while: what is stored
// meanwhile waits at worst, the store says why, and goes on afterwards.
func TestNoDescriptors(t *testing.T) {
	for _, mode := range []SyncMode{SyncAlways, SyncInterval, SyncOS} {
		t.Run(string(mode), func(t *testing.T) {
			s := openAt(t, Options{Dir: t.TempDir(), Sync: mode, Interval: time.Millisecond, MemTable: 512 << 10, tick: 20 * time.Millisecond})
			defer closeStore(t, s)
			must(t, do(t, s, put(1, 0, 1, 1, 300)))
			var limit unix.Rlimit
			must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
			none := limit
			none.Cur = 0
			must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &none))
			restore := func() { must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)) }
			defer restore()
			must(t, do(t, s, put(1, 1, 1, 1, 300))) // nothing has to be opened for that

			// More than a memtable takes: the last ones wait.
			w := &countdown{t: t}
			const n = 20_000
			w.Add(n)
			for i := range uint64(n) {
				op := put(1, 2+i, 1, 1, 30)
				op.Owner = w
				s.Submit(op)
			}
			testwait.Until(t, "the store says nothing", func() bool { return s.Trouble() != nil })
			restore()
			w.Wait()
			must(t, do(t, s, &block.Op{Kind: block.OpBarrier}))
			testwait.Until(t, "the trouble is not over", func() bool { return s.Trouble() == nil })
		})
	}
}
