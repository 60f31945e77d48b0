package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"

	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/store/volume"
)

// activeLog follows the log file that Badger appends to, allocates disk space ahead of its end
// (reserve.go), and writes zeros there. It belongs to the committer.
//
// Badger's logs are sparse files that it writes through a memory map. Without the zeros, the sync
// of each new page changes the file's extents, and the kernel chooses the size of the page cache's
// folios by its read-ahead. A folio is written back whole, so a commit of 1 KiB can write 500 KiB.
// A write call creates folios of its own length instead: small ones for small commits, and large
// ones, which take fewer page faults, for large commits.
type activeLog struct {
	dir    string
	format string // of a file's name
	id     uint64 // number of the file
	next   string // path of the file that will follow it

	file     *os.File // nil until it is needed
	end      int64    // an entry ends here
	guess    int64    // the last entry ends here or earlier
	reserved int64    // disk space is allocated up to here
	ready    int64    // zeros were written up to here
	dropped  int64    // from where read-ahead was last dropped
	buf      [4 << 10]byte

	// For a failing disk, see mend.go.
	mapping  *mapping // of the file; nil if it is not known
	coming   int64    // most bytes that the transaction in flight adds
	synced   int64    // an entry ends here, and all before it are durable
	unsynced []byte   // during a repair, the file from the page of synced on
}

const (
	// smallWrite is the largest transaction for which zeros are also written for later ones. Those
	// zeros reach the disk; the zeros for a larger transaction are overwritten before the sync.
	smallWrite = 16 << 10
	// writesAhead is how many small transactions, of at least a page each, one run of zeros covers.
	writesAhead = 32
)

var (
	// zeros bounds the length of a write. Larger folios were slower: they take memory that is cold.
	zeros    [128 << 10]byte
	pageSize = int64(os.Getpagesize())
)

// openActiveLog finds the newest file in dir whose name has the format.
func openActiveLog(dir, format string) (*activeLog, error) {
	names, err := numbered(dir, filepath.Ext(format))
	l := &activeLog{dir: dir, format: format}
	for _, name := range names {
		l.begin(max(l.id, fileID(name)))
	}
	if err != nil {
		return nil, err
	}
	return l, l.open()
}

func (l *activeLog) open() (err error) {
	// On Windows, a file from os.OpenFile would keep Badger from deleting a flushed log.
	if l.file, err = durable.OpenFile(l.path(l.id), os.O_RDWR, 0); err == nil {
		l.advance()
	}
	return err
}

// advance moves end behind what Badger has written.
func (l *activeLog) advance() {
	if prefills && l.file != nil {
		_ = l.findEnd() // it fails at the end of a full file; otherwise the next call catches up
		l.guess = max(l.guess, l.end)
	}
}

func (l *activeLog) path(id uint64) string { return filepath.Join(l.dir, fmt.Sprintf(l.format, id)) }

func (l *activeLog) begin(id uint64) {
	l.close()
	l.id, l.next = id, l.path(id+1)
	l.end, l.guess, l.ready, l.reserved = logHeaderLen, logHeaderLen, 0, 0
	l.mapping, l.synced, l.dropped = nil, logHeaderLen, 0
}

func (l *activeLog) close() {
	if l.file != nil {
		l.file.Close()
		l.file = nil
	}
}

// follow advances to the end of the newest file. It is called after each transaction. An empty file
// is one that the committer has made ahead. newest is Badger's latest map of such a file, or nil if
// that is not known: without a new map there is no new file.
func (l *activeLog) follow(newest *mapping) error {
	for newest == nil || fileID(newest.name) != l.id {
		info, err := os.Lstat(l.next)
		if errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
			break
		}
		if err != nil {
			return err
		}
		l.begin(l.id + 1)
	}
	if l.coming > 0 {
		l.advance()
	}
	l.coming = 0
	return nil
}

// reserve allocates the disk space for a transaction of at most n bytes, and for the header that
// Badger clears behind it. The file is open.
func (l *activeLog) reserve(n int64) error {
	to := roundUp(l.guess+n+maxEntryHeader, maxFolio)
	if to <= l.reserved {
		return nil
	}
	if err := allocate(l.file, max(l.reserved, l.end/maxFolio*maxFolio), to); err != nil {
		// A full XFS also refuses the start of a new log, which is allocated already.
		if info, statErr := l.file.Stat(); statErr != nil || to > maxFolio || volume.Allocated(info) < to {
			return err
		}
	}
	l.reserved = to
	return nil
}

// prepare writes the zeros for a transaction of at most n bytes, and for the header that Badger
// clears behind it. A touch of any page beyond them would start the kernel's read-ahead, which then
// runs ahead of the writes to the end of the file. Nothing may write to Badger meanwhile.
func (l *activeLog) prepare(n int64) {
	l.coming = n
	if l.guess += n; prefills && l.guess+maxEntryHeader > l.ready {
		_ = l.fill(n) // Badger does not depend on it
	}
}

// reach returns up to where the transaction in flight may touch the file.
func (l *activeLog) reach() int64 { return l.end + l.coming + maxEntryHeader }

func (l *activeLog) fill(n int64) error {
	info, err := l.file.Stat()
	if err != nil {
		return err
	}
	if err := l.findEnd(); err != nil {
		return err
	}
	l.guess = l.end + n
	at := max(l.ready, roundUp(l.end, pageSize))
	// Badger has touched a page that was not prepared, or some reader of the file may have.
	if at > l.ready || at >= l.dropped+maxFolio {
		dropReadAhead(l.file, at)
		l.dropped = at
	}
	step := min(max(int64(1)<<bits.Len64(uint64(n))/2, pageSize), int64(len(zeros)))
	// The next commit writes the last folio of this one again, so that is a single page.
	to, lastPage := roundUp(l.guess+maxEntryHeader, pageSize), l.guess/pageSize*pageSize
	if n <= smallWrite {
		to += writesAhead * step
	}
	for to = min(to, info.Size()); at < to; at = l.ready {
		if l.ready = min(roundUp(at+1, step), to); at < lastPage {
			l.ready = min(l.ready, lastPage)
		}
		if _, err := l.file.WriteAt(zeros[:l.ready-at], at); err != nil {
			return err
		}
	}
	return nil
}

// findEnd advances end past the last entry. It reads the file, so that no estimate decides where
// zeros are written.
func (l *activeLog) findEnd() error {
	for b := l.buf[:0]; ; {
		if len(b) < maxEntryHeader {
			// Reading far behind the end would create folios there.
			b = l.buf[:min(max(l.ready-l.end, maxEntryHeader), int64(len(l.buf)))]
			if _, err := l.file.ReadAt(b, l.end); err != nil {
				return err
			}
		}
		if [maxEntryHeader]byte(b) == [maxEntryHeader]byte{} {
			return nil
		}
		h, ok := parseEntryHeader(b)
		if !ok {
			return io.ErrUnexpectedEOF
		}
		l.end += h.entryLen()
		b = b[min(h.entryLen(), int64(len(b))):]
	}
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }
