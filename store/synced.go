package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"github.com/brokerd/brokerd/internal/diskread"
)

// A memtable log that has lost its end looks like one to which less was written. The file SYNCED
// tells them apart: it names the last transaction that was synced, and the last whose values were.
// It is written after those syncs and is synced only before the next memtable, so a power cut may
// leave it behind the logs, but never ahead.
//
//	format 2 | version 8 | number of the next memtable 8 | CRC-32C 4 | version of values 8 | CRC-32C 4
//
// Earlier releases know only the first syncedLen bytes, and Close leaves only those.
const (
	syncedName    = "SYNCED"
	syncedLen     = 22
	syncedFullLen = syncedLen + 12
)

// syncMark is the open file. It belongs to the committer while that runs.
type syncMark struct {
	file     *os.File
	datasync func(*os.File) error
	buf      [syncedFullLen]byte

	keys, values, nextMemtable uint64
}

// sealed reports whether b ends with the checksum of the rest.
func sealed(b []byte) bool {
	n := len(b) - crc32.Size
	return binary.BigEndian.Uint32(b[n:]) == crc32.Checksum(b[:n], castagnoli)
}

// readSyncMark notes the mark in d, if it is intact and of this format. Badger is not open yet.
func (s *Store) readSyncMark(d *damage) error {
	be := binary.BigEndian
	b, err := diskread.File(filepath.Join(s.opt.Dir, syncedName))
	if err != nil || len(b) < syncedLen || be.Uint16(b) != formatVersion || !sealed(b[:syncedLen]) {
		return ignoreMissing(err)
	}
	if len(b) == syncedFullLen && sealed(b[syncedLen:]) {
		d.values = be.Uint64(b[syncedLen:])
	}
	mems, err := numbered(s.opt.Dir, ".mem")
	d.synced, d.marked = be.Uint64(b[2:]), true
	d.rotated = slices.ContainsFunc(mems, func(name string) bool { return fileID(name) >= be.Uint64(b[10:]) })
	return err
}

// open opens the file and resets it.
func (m *syncMark) open(dir string, datasync func(*os.File) error) (err error) {
	m.datasync = datasync
	if m.file, err = os.OpenFile(filepath.Join(dir, syncedName), os.O_CREATE|os.O_WRONLY, filePerm); err != nil {
		return err
	}
	if err := m.reset(); err != nil {
		return errors.Join(err, m.file.Close())
	}
	return nil
}

// reset durably withdraws the claim. Badger numbers its memtables anew after a graceful shutdown.
func (m *syncMark) reset() error {
	m.keys, m.values, m.nextMemtable = 0, 0, 0
	return errors.Join(m.write(), m.sync())
}

func (m *syncMark) sync() error { return m.datasync(m.file) }

func (m *syncMark) write() error {
	be := binary.BigEndian
	b := be.AppendUint64(be.AppendUint64(be.AppendUint16(m.buf[:0], formatVersion), m.keys), m.nextMemtable)
	b = be.AppendUint64(be.AppendUint32(b, crc32.Checksum(b, castagnoli)), m.values)
	_, err := m.file.WriteAt(be.AppendUint32(b, crc32.Checksum(b[syncedLen:], castagnoli)), 0)
	return err
}

func (m *syncMark) close() error {
	return errors.Join(m.reset(), m.file.Truncate(syncedLen), m.file.Close())
}

// checkSynced compares what Badger has found with the mark, and starts the mark anew.
func (s *Store) checkSynced(d *damage) error {
	// After a rotation, a compaction may have dropped the whole transaction if it had no anchor.
	if found := s.db.MaxVersion(); found < d.synced && !d.rotated {
		s.lostKeys(d, "the last synced writes are lost; blocks are restored from the value log", s.opt.Dir,
			"transactions", d.synced-found)
		if err := s.beginSalvage(d, found); err != nil {
			return err
		}
	}
	return s.mark.open(s.opt.Dir, s.opt.datasync)
}
