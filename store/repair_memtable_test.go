package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

// TestMemtableLog kills a store after two large puts, the second of which has moved to queue 3.
func TestMemtableLog(t *testing.T) {
	t.Parallel()
	running := t.TempDir()
	s := openAt(t, Options{Dir: running})
	defer closeStore(t, s)
	source, moved := put(2, 0, 1, 1, 3000), put(3, 0, 1, 1, 20)
	must(t, do(t, s, put(1, 0, 1, 1, 3000)))
	must(t, do(t, s, source))
	mark, err := os.ReadFile(filepath.Join(running, syncedName))
	must(t, err)
	moved.With = []*block.Op{{Kind: block.OpDelete, Queue: 2, Remove: []block.Desc{source.Desc}}}
	must(t, do(t, s, moved))

	puts, end := map[uint64]hole{}, logHeaderLen // by queue
	must(t, withFile(files(t, running, "*.mem")[0], func(b []byte) error {
		scanLog(b, func(e logEntry) {
			if _, queue, _, ok := parseBlockKey(e.key); ok && e.meta&metaDelete == 0 {
				puts[queue] = hole{end, end + len(e.raw)}
			}
			end += len(e.raw)
		})
		return nil
	}))
	zero := func(name string, h hole) error { return overwrite(name, h.from, make([]byte, h.to-h.from)) }
	for name, c := range map[string]struct {
		damage func(name string) error
		holder uint64 // of the second message
		lost   bool
	}{
		"zeroed start":        {func(name string) error { return zero(name, hole{0, puts[2].from}) }, 3, true},
		"truncated by Badger": {func(name string) error { return os.Truncate(name, int64(end)) }, 3, false},
		"damaged move":        {func(name string) error { return zero(name, puts[3]) }, 2, true},
		"torn move": {func(name string) error {
			return errors.Join(zero(name, puts[3]), overwrite(filepath.Join(filepath.Dir(name), syncedName), 0, mark))
		}, 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyDir(t, running)
			must(t, c.damage(files(t, dir, "*.mem")[0]))
			s := openAt(t, Options{Dir: dir})
			defer closeStore(t, s)
			found := s.Recovered()
			for queue := range puts {
				if has := found[queue] != nil && len(found[queue].Blocks) > 0; has != (queue == 1 || queue == c.holder) {
					t.Errorf("queue %d has a block: %v", queue, has)
				}
			}
			if got := s.Stats().KeysLost; got != c.lost {
				t.Errorf("KeysLost = %v", got)
			}
		})
	}
}
