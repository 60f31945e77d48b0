package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"github.com/brokerd/brokerd/internal/durable"
)

// A memtable log that has lost its end looks like one to which less was written. The file SYNCED
// tells them apart: it names the last transaction that was synced. It is written after that sync
// and is synced only before the next memtable, so a power cut may leave it behind the log, but
// never ahead.
//
//	format 2 | version 8 | number of the next memtable 8 | CRC-32C 4
const (
	syncedName = "SYNCED"
	syncedLen  = 22
)

// syncMark is the open file. It belongs to the committer while that runs.
type syncMark struct {
	file *os.File
	buf  [syncedLen]byte
}

// readSyncMark notes the mark in d, if it is intact and of this format. Badger is not open yet.
func (s *Store) readSyncMark(d *damage) error {
	be := binary.BigEndian
	b, err := os.ReadFile(filepath.Join(s.opt.Dir, syncedName))
	if err != nil || len(b) != syncedLen || be.Uint16(b) != formatVersion ||
		be.Uint32(b[18:]) != crc32.Checksum(b[:18], castagnoli) {
		return ignoreMissing(err)
	}
	mems, err := numbered(s.opt.Dir, ".mem")
	d.synced, d.marked = be.Uint64(b[2:]), true
	d.rotated = slices.ContainsFunc(mems, func(name string) bool { return fileID(name) >= be.Uint64(b[10:]) })
	return err
}

// open opens the file and resets it.
func (m *syncMark) open(dir string) (err error) {
	if m.file, err = os.OpenFile(filepath.Join(dir, syncedName), os.O_CREATE|os.O_WRONLY, filePerm); err != nil {
		return err
	}
	if err := m.reset(); err != nil {
		return errors.Join(err, m.file.Close())
	}
	return nil
}

// reset durably withdraws the claim. Badger numbers its memtables anew after a graceful shutdown.
func (m *syncMark) reset() error { return errors.Join(m.write(0, 0), durable.SyncData(m.file)) }

func (m *syncMark) write(version uint64, nextMemtable int) error {
	be := binary.BigEndian
	b := be.AppendUint64(be.AppendUint64(be.AppendUint16(m.buf[:0], formatVersion), version), uint64(nextMemtable))
	_, err := m.file.WriteAt(be.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0)
	return err
}

func (m *syncMark) close() error { return errors.Join(m.reset(), m.file.Close()) }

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
	return s.mark.open(s.opt.Dir)
}
