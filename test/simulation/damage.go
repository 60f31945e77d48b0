package simulation

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/brokerd/brokerd/test/kit/testcluster"
)

const (
	spareSize  = 64 // a file for later use has only its header
	behindTime = 4 * time.Second
	aloneTime  = 12 * time.Second // enough for an election
)

// damage plays one node's part. The first node falls behind. Then all die, and the second loses what
// it has written to its journal since. These two return first, and must wait for the others.
func (w *world) damage(e event, n *testcluster.Node, rank int) error {
	name, size := journalEnd(n)
	if rank > 0 {
		time.Sleep(behindTime)
	}
	crash := incident(kill, n)
	crash.Name = "crash"
	return w.Record(crash, func() error {
		if n.Kill(); rank == 0 {
			time.Sleep(behindTime)
		}
		return w.restartDamaged(e, n, rank, name, size)
	})
}

// restartDamaged starts a node again. The second loses what follows size in that file of its journal.
func (w *world) restartDamaged(e event, n *testcluster.Node, rank int, name string, size int64) error {
	time.Sleep(time.Millisecond)
	// A second damage could hit the only intact copy.
	first := w.Events[slices.IndexFunc(w.Events, func(e event) bool { return e.Part == damage })] == e
	if newest, _ := journalEnd(n); rank == 1 && first && size > 0 && newest == name {
		if err := os.Truncate(filepath.Join(n.Config.DataDir, name), size); err != nil {
			return err
		}
	}
	if rank > 1 {
		time.Sleep(aloneTime)
	}
	return startNode(n)
}

// journalEnd returns the newest file of a node's journal, and the length of its content.
func journalEnd(n *testcluster.Node) (name string, size int64) {
	dir := os.DirFS(n.Config.DataDir)
	names, _ := fs.Glob(dir, "replicas/*.journal") // the pattern is valid
	for _, name = range slices.Backward(names) {
		b, _ := fs.ReadFile(dir, name) // a running node may have removed it
		if size = int64(len(bytes.TrimRight(b, "\x00"))); size > spareSize {
			break
		}
	}
	return name, size
}
