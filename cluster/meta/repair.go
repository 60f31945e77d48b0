package meta

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/raftfence"
)

// fetchedKey is set in a log that SetAside has made. Such a member is not new, even without
// entries.
const fetchedKey = "Fetched"

// SetAside moves the log and the snapshots of a member that is not running to the subdirectory
// "damaged", in place of earlier ones. The member then starts behind a fence and fetches the
// metadata from the others. After a crash in between, the directory counts as damaged again.
func SetAside(dir string) error {
	aside := filepath.Join(dir, "damaged")
	if err := errors.Join(os.MkdirAll(aside, 0o700), markUsed(dir)); err != nil {
		return err
	}
	for _, from := range []string{logPath(dir), tailPath(logPath(dir)), snapshotDir(dir)} {
		if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		to := filepath.Join(aside, filepath.Base(from))
		if err := errors.Join(os.RemoveAll(to), os.Rename(from, to), syncDirs(aside)); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(ledgerPath(dir)); err != nil {
		return err
	}
	log, err := createLog(logPath(dir))
	if err != nil {
		return err
	}
	if err := errors.Join(raftfence.Raise(log, raftfence.Lost), log.SetUint64([]byte(fetchedKey), 1), log.Close()); err != nil {
		return err
	}
	return errors.Join(log.install(logPath(dir)), syncDirs(dir))
}

// Fenced returns why a member that lost its data is still restricted, or nil once it has caught up.
func (g *Group) Fenced() error { return g.fence.Err() }

// Stopped returns a channel that is closed when the member meets metadata that it cannot apply. The
// member then takes no part in the group, and Failure returns the reason.
func (g *Group) Stopped() <-chan struct{} { return g.fsm.stopped }

// Failure is nil until Stopped is closed.
func (g *Group) Failure() error { return g.fsm.failure() }

// Damage returns how often the running member has found its files damaged, and the damage or read
// error that remains.
func (g *Group) Damage() (found int64, left error) {
	if p := g.damage.Load(); p != nil {
		left = *p
	}
	return g.damages.Load(), left
}

// repairPause is the least time between a repair that has failed and the next attempt.
const repairPause = 5 * time.Second

// scrubDue returns when the next pass is due, nil for never.
func (g *Group) scrubDue() <-chan time.Time {
	switch {
	case g.damage.Load() != nil:
		return time.After(repairPause)
	case g.opts.ScrubInterval > 0:
		return time.After(g.opts.ScrubInterval)
	}
	return nil
}

// scrub verifies the files, and writes damaged ones anew from the state in memory. That needs no
// other member.
func (g *Group) scrub() {
	logErr := g.db.verify()
	snapshot, snapshotErr := g.snapshots.verify()
	found := errors.Join(logErr, snapshotErr)
	if diskread.OfDisk(found) && !errors.Is(found, ErrDamaged) {
		g.outlast(found, logErr)
		return
	}
	if !g.db.unreadableSince.IsZero() {
		g.db.unreadableSince = time.Time{}
		g.damage.Store(nil)
	}
	if found == nil {
		g.db.damage.Store(nil)
		g.damage.Store(nil)
		return
	}
	if !errors.Is(found, ErrDamaged) {
		g.opts.Logger.Warn("the files of the metadata could not be verified", "error", found)
		return
	}
	if g.damage.Swap(&found) == nil {
		g.damages.Add(1)
		g.opts.Logger.Error("the disk has damaged the files of the metadata, writing them anew", "error", found)
	}
	var err error
	if errors.Is(snapshotErr, ErrDamaged) { // Raft would keep it if it names a later index
		err = os.RemoveAll(filepath.Join(snapshotDir(g.opts.Dir), snapshot.String()))
	}
	if err = cmp.Or(err, g.rewrite()); err != nil {
		g.opts.Logger.Warn("the files of the metadata could not be written anew, trying again", "error", err)
		return
	}
	g.damage.Store(nil)
	g.opts.Logger.Info("the files of the metadata are repaired")
}

// outlast reports files that the scrub cannot read, which makes it try again soon. If that lasts, it
// writes them anew from memory. logErr is the part of found that concerns the log.
func (g *Group) outlast(found, logErr error) {
	g.damage.Store(&found)
	if g.db.unreadableSince.IsZero() {
		g.db.unreadableSince = time.Now()
		g.opts.Logger.Error("the files of the metadata cannot be read, trying again", "error", found, "remedy", diskread.Remedy)
	}
	if time.Since(g.db.unreadableSince) < diskread.Patience {
		return
	}
	if g.db.retrier.reading.Load() != 0 { // Raft waits for an entry, and can take no snapshot
		return
	}
	g.db.unreadableSince = time.Now()
	if logErr != nil {
		g.db.damage.Store(&logErr)
	}
	g.opts.Logger.Warn("the files of the metadata stay unreadable, and are written anew")
	if err := g.rewrite(); err != nil {
		g.opts.Logger.Warn("the files of the metadata could not be written anew, trying again", "error", err)
	}
}

func (g *Group) rewrite() error {
	taken := g.raft.Snapshot().Error() // with a damaged log it fails after the snapshot is written
	snapshot, err := g.snapshots.verify()
	if err == nil && g.db.damage.Load() != nil {
		if err = g.db.rewrite(snapshot.index); err == nil {
			_, err = g.snapshots.verify() // records it in the new log
		}
	}
	if err != nil {
		return errors.Join(err, taken)
	}
	return nil
}
