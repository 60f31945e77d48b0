package datadir

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/filelock"
)

// The files of this package inside the directory.
const (
	markerName = "brokerd.json"
	markerTemp = "brokerd.json.tmp"
	markerCopy = "brokerd.copy.json" // stands in for a damaged marker
	lockName   = "LOCK"
)

// format versions the whole directory. Raise it, in both markers, when older releases cannot read
// it.
const format = 1

// Why a directory is refused. Open returns an *Error that wraps one of these.
var (
	ErrInUse    = errors.New("in use")           // another process has it open
	ErrForeign  = errors.New("not a data dir")   // not empty and without our marker
	ErrMarker   = errors.New("bad marker")       // marker damaged, or of a newer format
	ErrNotDir   = errors.New("not a directory")  // the path is something else
	ErrUnusable = errors.New("cannot be opened") // missing rights, full or failing disk
)

// Error says in one line why a data directory was refused.
type Error struct {
	Path  string
	Kind  error // one of the errors above
	text  string
	cause error // from the file system; may be nil
}

// Error returns one line that names the directory.
func (e *Error) Error() string { return fmt.Sprintf("data directory %s %s", e.Path, e.text) }

// Unwrap returns Kind, with the error of the file system if there is one.
func (e *Error) Unwrap() error { return errors.Join(e.Kind, e.cause) }

// Dir is an open data directory.
type Dir struct {
	path   string
	nodeID string
	lock   *os.File
	run    uint64
	mended []string
}

// marker is the content of brokerd.json.
type marker struct {
	Format   int       `json:"format"`
	NodeID   string    `json:"node_id"`
	Created  time.Time `json:"created"`
	Checksum uint32    `json:"checksum,omitempty"` // earlier releases write none
}

func (m marker) sealed() marker {
	m.Checksum = 0
	m.Checksum = durable.Checksum(m)
	return m
}

// Open opens or creates the directory. The error is an *Error; a refused directory is unchanged.
func Open(path string) (*Dir, error) {
	if err := makeDir(path); err != nil {
		return nil, err
	}
	// Look before the lock file is made: a foreign directory must not get one.
	if _, err := readMarker(path); err != nil {
		return nil, err
	}
	lock, run, err := lockFile(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{path: path, lock: lock, run: run}
	if err := d.identify(); err != nil {
		_ = filelock.Close(lock) // nothing was written through it
		return nil, err
	}
	return d, nil
}

// Path returns the path that the directory was opened with.
func (d *Dir) Path() string { return d.path }

// NodeID returns the node's identity: 32 random hexadecimal digits, which only Renew changes.
func (d *Dir) NodeID() string { return d.nodeID }

// Mended returns the files that Open has found damaged, and has restored from their copies.
func (d *Dir) Mended() []string { return d.mended }

// LastRun returns the last number that any process passed to NoteRun, or 0. If the cluster knows of
// a later run, the directory is an old copy.
func (d *Dir) LastRun() uint64 { return d.run }

// NoteRun makes durable that a run of the node is about to begin.
func (d *Dir) NoteRun(run uint64) error {
	if err := errors.Join(writeHolder(d.lock, run), d.lock.Sync()); err != nil {
		return unusable(d.path, "is not writable", err)
	}
	d.run = run
	return nil
}

// Close unlocks the directory. The lock file stays, or two processes could lock different files.
func (d *Dir) Close() error {
	if err := filelock.Close(d.lock); err != nil {
		return fmt.Errorf("data directory %s: %w", d.path, err)
	}
	return nil
}

func makeDir(path string) error {
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.IsDir():
		return &Error{Path: path, Kind: ErrNotDir, text: "is not a directory"}
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, os.ErrNotExist): // Windows has one code for both
		return &Error{Path: path, Kind: ErrNotDir, text: "is below something that is not a directory"}
	case !errors.Is(err, os.ErrNotExist):
		return unusable(path, "cannot be opened", err)
	}
	if err := os.MkdirAll(path, 0o750); err != nil {
		return unusable(path, "cannot be created", err)
	}
	// Higher parents are not synced: they rarely are new, and losing an empty directory is
	// harmless.
	if err := durable.SyncDir(filepath.Dir(filepath.Clean(path))); err != nil {
		return unusable(path, "cannot be created", err)
	}
	return nil
}

// identify reads the marker under the lock, or writes one into a new directory.
func (d *Dir) identify() error {
	m, err := readMarker(d.path)
	if err != nil {
		return err
	}
	if m == nil {
		m = newMarker()
	}
	return d.adopt(m)
}

func newMarker() *marker {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return &marker{Format: format, NodeID: hex.EncodeToString(id[:]), Created: time.Now().UTC().Truncate(time.Second)}
}

// Renew gives the directory the identity of a node that has never run.
func (d *Dir) Renew() error { return errors.Join(d.adopt(newMarker()), d.NoteRun(0)) }

// Twin makes path a data directory with the same node id.
func (d *Dir) Twin(path string) error {
	if err := makeDir(path); err != nil {
		return err
	}
	m := newMarker()
	m.NodeID = d.nodeID
	return (&Dir{path: path}).adopt(m)
}

func (d *Dir) adopt(m *marker) error {
	if err := d.writeMarker(*m); err != nil {
		return unusable(d.path, "is not writable", err)
	}
	d.nodeID = m.NodeID
	return nil
}

// readMarker returns nil for a directory that is new, and an error for one that is not ours.
func readMarker(path string) (*marker, error) {
	m, err := readOriginal(path)
	if err == nil && (m == nil || m.Checksum != 0) {
		return m, nil
	}
	if diskread.OfDisk(err) {
		return nil, err
	}
	b, unread := diskread.File(filepath.Join(path, markerCopy)) // without a copy the original decides
	if diskread.OfDisk(unread) {
		return nil, unusable(path, "is not readable", unread)
	}
	if spare, err := parseMarker(path, b); err == nil && spare.Checksum != 0 {
		return spare, nil
	}
	return m, err
}

func readOriginal(path string) (*marker, error) {
	file := filepath.Join(path, markerName)
	b, err := diskread.File(file)
	if errors.Is(err, os.ErrNotExist) {
		err := checkEmpty(path)
		if err == nil {
			return nil, nil
		}
		// A concurrent first start may have written its marker since we looked for it.
		if b, err2 := diskread.File(file); err2 == nil {
			return parseMarker(path, b)
		}
		return nil, err
	}
	if err != nil {
		return nil, unusable(path, "is not readable", err)
	}
	return parseMarker(path, b)
}

func parseMarker(path string, b []byte) (*marker, error) {
	var m marker
	if err := json.Unmarshal(b, &m); err != nil || m.Format < 1 {
		return nil, &Error{Path: path, Kind: ErrMarker, text: fmt.Sprintf("is damaged: %s cannot be understood", markerName)}
	}
	if m.Format > format {
		return nil, &Error{Path: path, Kind: ErrMarker, text: fmt.Sprintf("was written by a newer brokerd (format %d, this one reads %d)", m.Format, format)}
	}
	if id, err := hex.DecodeString(m.NodeID); err != nil || len(id) != 16 {
		return nil, &Error{Path: path, Kind: ErrMarker, text: fmt.Sprintf("is damaged: %s has no valid node_id", markerName)}
	}
	if m.Checksum != 0 && m.Checksum != m.sealed().Checksum {
		return nil, &Error{Path: path, Kind: ErrMarker, text: fmt.Sprintf("is damaged: %s has a wrong checksum", markerName)}
	}
	return &m, nil
}

// checkEmpty accepts only stray files and the leftovers of an interrupted first start.
func checkEmpty(path string) error {
	entries, err := os.ReadDir(path)
	if err != nil {
		return unusable(path, "is not readable", err)
	}
	for _, entry := range entries {
		if name := entry.Name(); name != lockName && name != markerTemp && !stray(name) {
			return &Error{Path: path, Kind: ErrForeign, text: fmt.Sprintf("is not brokerd's: it holds %s and no %s", entry.Name(), markerName)}
		}
	}
	return nil
}

// writeMarker writes the marker and its copy where they differ from m.
func (d *Dir) writeMarker(m marker) error {
	b, err := json.Marshal(m.sealed())
	if err != nil {
		return err
	}
	b = append(b, '\n')
	for _, name := range []string{markerName, markerCopy} {
		file := filepath.Join(d.path, name)
		found, err := diskread.File(file)
		if diskread.OfDisk(err) {
			return err
		}
		if bytes.Equal(found, b) {
			continue
		}
		if m.Checksum != 0 {
			d.mended = append(d.mended, file)
		}
		if err := durable.Replace(file, b, 0o640); err != nil {
			return err
		}
	}
	return nil
}

// lockFile takes the lock, notes this process as its holder, and returns the recorded run.
func lockFile(path string) (f *os.File, run uint64, err error) {
	if f, err = takeLock(path); err != nil {
		return nil, 0, err
	}
	if _, run, err = readHolder(f); err != nil {
		err = unusable(path, "is not readable", err)
	} else if err = writeHolder(f, run); err != nil {
		err = unusable(path, "is not writable", err)
	}
	if err != nil {
		_ = filelock.Close(f) // the reason to give up is err
		return nil, 0, err
	}
	return f, run, nil
}

// takeLock takes the lock, which the kernel releases at exit.
func takeLock(path string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(path, lockName), os.O_CREATE|os.O_RDWR, 0o640)
	if err != nil {
		return nil, unusable(path, "is not writable", err)
	}
	if err = filelock.Try(f); err == nil {
		return f, nil
	}
	defer f.Close()
	if errors.Is(err, filelock.ErrLocked) {
		holder, _, _ := readHolder(f) // its name is a courtesy
		return nil, &Error{Path: path, Kind: ErrInUse, text: "is in use by " + holder}
	}
	return nil, unusable(path, "cannot be locked", err)
}

// The lock file holds the last owner's process ID and run number. Older releases drop the run.

// readHolder returns the process and run in the lock file, which may not be written yet.
func readHolder(f *os.File) (process string, run uint64, unread error) {
	b, unread := io.ReadAll(io.NewSectionReader(diskread.Reader{File: f}, 0, 64))
	first, second, _ := bytes.Cut(b, []byte("\n"))
	line, _, _ := bytes.Cut(second, []byte("\n"))
	run, _ = strconv.ParseUint(string(line), 10, 64)
	if rest := string(second); rest != runLines(run) && rest != fmt.Sprintln(run) {
		run = 0
	}
	pid, err := strconv.Atoi(string(bytes.TrimSpace(first)))
	if err != nil {
		return "another process", run, unread
	}
	return fmt.Sprintf("process %d", pid), run, unread
}

// runLines has the run, and its complement as a check, which earlier releases do not write.
func runLines(run uint64) string { return fmt.Sprintf("%d\n%x\n", run, ^run) }

func writeHolder(f *os.File, run uint64) error {
	text := strconv.Itoa(os.Getpid()) + "\n"
	if run > 0 {
		text += runLines(run)
	}
	// The write comes first, so that the run stays if a full disk refuses it.
	if _, err := f.WriteAt([]byte(text), 0); err != nil {
		return err
	}
	return f.Truncate(int64(len(text)))
}

func unusable(path, text string, err error) *Error {
	cause := err
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		err = pathErr.Err
		_, missing := os.Lstat(pathErr.Path)
		if errors.Is(err, os.ErrPermission) && missing == nil && filepath.Dir(pathErr.Path) == path {
			err = fmt.Errorf("%w for its file %s; the service's user must own all files there", err, filepath.Base(pathErr.Path))
		}
	}
	return &Error{Path: path, Kind: ErrUnusable, text: fmt.Sprintf("%s: %s", text, err), cause: cause}
}

// Check reports why Open would refuse the content of path. It ignores locks and access errors, and
// changes nothing.
func Check(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return nil // Open makes it, or says why not
	}
	if !info.IsDir() {
		return &Error{Path: path, Kind: ErrNotDir, text: "is not a directory"}
	}
	if _, err := readMarker(path); err != nil && !errors.Is(err, ErrUnusable) {
		return err
	}
	return nil
}

// Used reports whether a node has ever opened path.
func Used(path string) bool {
	return slices.ContainsFunc([]string{markerName, markerCopy}, func(name string) bool {
		_, err := os.Stat(filepath.Join(path, name))
		return err == nil
	})
}

// NodeIDOf returns the id in a data directory without opening it, or "" if it cannot be read.
func NodeIDOf(path string) string {
	m, err := readMarker(path)
	if err != nil || m == nil {
		return ""
	}
	return m.NodeID
}

// strays are what file systems, file managers and editors leave in any directory, and the probe file
// of package diskwatch, which "rm -r DIR/*" leaves.
var strays = []string{
	".disk-check",
	"lost+found", ".snapshot", ".zfs", ".nfs*", ".Trash*", ".fseventsd", ".Spotlight-V100", "System Volume Information", "$RECYCLE.BIN",
	".DS_Store", "._*", "Thumbs.db", "desktop.ini", ".directory", ".keep", ".gitkeep",
	"*~", ".*.sw?", "#*#", ".#*",
}

func stray(name string) bool {
	return slices.ContainsFunc(strays, func(pattern string) bool {
		is, _ := filepath.Match(pattern, name) // the patterns are well-formed
		return is
	})
}
