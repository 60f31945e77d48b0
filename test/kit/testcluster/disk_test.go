package testcluster

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/store/segment"
)

// A kill keeps every earlier write and no later one. A power cut keeps only what is synced for sure.
func TestWhatSurvives(t *testing.T) {
	t.Parallel()
	Run(t, func(t *testing.T) {
		const size = 100 * sector
		n := StartOne(t)
		f, err := n.process.Load().Segments(segment.Dir(n.Config.DataDir)).Open("file", true)
		check(t, err)
		defer f.Close()
		write := func(b byte) {
			_, err := f.WriteAt(bytes.Repeat([]byte{b}, size), int64(b)*size)
			check(t, err)
		}
		count := func(b byte) int {
			content, err := os.ReadFile(filepath.Join(n.Config.DataDir, "file"))
			check(t, err)
			return bytes.Count(content, []byte{b})
		}
		const synced, unsynced, late = 1, 2, 3
		write(synced)
		check(t, f.Sync())
		write(unsynced)
		n.Kill()
		write(late)
		if check(t, f.Sync()); count(synced) != size || count(unsynced) != size || count(late) != 0 {
			t.Errorf("after a kill: %d synced, %d unsynced and %d late bytes", count(synced), count(unsynced), count(late))
		}
		if n.PowerCut(); count(synced) != size || count(unsynced) == size {
			t.Errorf("after a power cut: %d synced and %d unsynced bytes", count(synced), count(unsynced))
		}
	})
}
