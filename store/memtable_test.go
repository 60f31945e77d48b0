package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMemtable writes entries of all sizes: Badger must not take another memtable unless the
// committer has it do so, and that must not be long before the memtable is full.
func TestMemtable(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	for _, kind := range []string{"small", "inline", "values", "keys", "one by one"} {
		t.Run(kind, func(t *testing.T) {
			s := openAt(t, Options{Dir: t.TempDir(), Sync: SyncOS, MemTable: 512 << 10, tick: noTick})
			defer closeStore(t, s)
			size, group := map[string]int{"small": 1, "inline": 190, "values": 300}[kind], 50
			if kind == "one by one" {
				group = 1
			}
			base, turns, first := uint64(0), 0, s.memtable.id+1
			next := first
			random := testwait.Rand(t)
			for turns < 3 {
				w := &countdown{t: t}
				w.Add(group)
				for range group {
					op := put(1, base, 1, 1, size)
					if kind == "keys" || kind == "one by one" {
						op = &block.Op{Kind: block.OpDelete, Queue: random.Uint64(), Remove: []block.Desc{op.Desc}}
					}
					op.Owner = w
					base++
					s.Submit(op)
				}
				w.Wait()
				must(t, do(t, s, &block.Op{Kind: block.OpBarrier})) // the committer is done with the memtable
				if s.memtable.id+1 != next {
					next = s.memtable.id + 1
					turns++
				}
				name := filepath.Join(s.opt.Dir, fmt.Sprintf("%05d.mem", next))
				if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
					t.Fatalf("Badger uses %s, which the committer does not expect (%v)", filepath.Base(name), err)
				}
			}
			t.Logf("%d entries a memtable", base/3)
		})
	}
}
