package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/node/datadir"
)

// eraseMark exists while a node's data are being deleted. After a crash the next start finishes the
// job, so that no node runs on a part of its data.
func eraseMark(dir string) string { return filepath.Join(dir, "resetting") }

// erase deletes the data of a node that does not run. Other files in the directory stay.
func erase(dir string) error {
	d, err := datadir.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := durable.Replace(eraseMark(dir), nil, 0o640); err != nil {
		return err
	}
	return finishErase(d)
}

// finishErase deletes the data if they are marked. The node gets a new id, because Raft groups may
// count on the logs and votes of the old one.
func finishErase(d *datadir.Dir) error {
	dir := d.Path()
	if _, err := os.Stat(eraseMark(dir)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	for _, path := range []func(string) string{metadataDir, messagesDir, replicasDir, asideDir, asideReplicas, rosterFile, stampFile, bookFile, startsFile} {
		if err := os.RemoveAll(path(dir)); err != nil {
			return err
		}
	}
	if err := d.Renew(); err != nil {
		return err
	}
	return errors.Join(os.Remove(eraseMark(dir)), durable.SyncDir(dir))
}
