package store

import (
	"os"
	"slices"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
)

// checkLength reports the log of a memtable that was cut off within a transaction. One that ends
// between two is normal: at a start Badger truncates the logs that it finds to their used length.
func (s *Store) checkLength(d *damage, name string) error {
	info, err := os.Stat(name)
	if err != nil || info.Size() >= 2*s.opt.MemTable {
		return ignoreMissing(err)
	}
	return withFile(name, func(b []byte) error {
		open := false
		end, _ := scanLog(b, func(e logEntry) { open = e.meta&metaTxn != 0 })
		if open || int64(end) < info.Size() {
			s.lostKeys(d, "memtable log was cut off, what was written last may be lost", name, "length", info.Size())
		}
		return nil
	})
}

// repairMemtable deals with entries behind a hole in the log of a memtable. mems are all such logs.
// A hole after the last known sync is a torn write, and ends the log (torn.go). After damage the
// log is written anew, without the bounds of its transactions.
//
// A removal may rely on a put in the hole, as when a message moves to another queue. So removals
// are left out of broken transactions, and of the later ones that may not have been synced.
func (s *Store) repairMemtable(d *damage, name string, mems []string) error {
	// A mark without a version says nothing about the logs before the newest.
	older := slices.ContainsFunc(mems, func(other string) bool { return newer(other, name) })
	unknown := !d.marked || d.synced == 0 && older
	var out []byte
	cut := 0
	err := withFile(name, func(b []byte) error {
		_, holes := scanLog(b, func(logEntry) {})
		if len(holes) == 0 {
			return nil
		}
		intact, broken := brokenVersions(b, holes)
		if holes[0].from == logHeaderLen {
			before, err := s.versionBefore(name, mems)
			if err != nil {
				return err
			}
			intact = min(before, broken[0]-1)
		}
		if intact >= d.synced && !unknown {
			cut = logHeaderLen
			scanLog(b[:holes[0].from], func(e logEntry) {
				if e.meta&metaTxn == 0 {
					cut = e.offsetIn(b) + len(e.raw)
				}
			})
			return nil
		}
		s.lostKeys(d, "memtable log is damaged; blocks are restored from the value log", name, "ranges", holes)
		out = append(make([]byte, 0, len(b)), b[:logHeaderLen]...)
		scanLog(b, func(e logEntry) {
			removal := e.meta&metaDelete != 0 || e.key[0] == prefixGone
			unsafe := removal && (e.version > max(intact, d.synced) || slices.Contains(broken, e.version))
			if e.meta&metaTxnEnd == 0 && !unsafe {
				out = appendLogEntry(out, e, e.meta&^metaTxn)
			}
		})
		return s.beginSalvage(d, intact)
	})
	if err == nil && cut > 0 {
		return s.cutLog(name, cut)
	}
	if err != nil || out == nil {
		return err
	}
	return durable.Replace(name, out, filePerm)
}

// brokenVersions returns the last complete version before the first hole of a log, 0 if the log
// begins with that hole, and the versions of the transactions that may reach into a hole.
func brokenVersions(b []byte, holes []hole) (intact uint64, broken []uint64) {
	at, next := logHeaderLen, 0
	last := logEntry{meta: metaTxnEnd}
	scanLog(b, func(e logEntry) {
		if next < len(holes) && at == holes[next].from {
			complete := last.version
			if last.meta&metaTxnEnd == 0 {
				broken, complete = append(broken, last.version), last.version-1
			}
			if next == 0 {
				intact = complete
			}
			broken, at, next = append(broken, e.version), holes[next].to, next+1
		}
		at, last = at+len(e.raw), e
	})
	return intact, broken
}

// versionBefore returns the highest version in the sound tables and in the logs older than name.
func (s *Store) versionBefore(name string, mems []string) (version uint64, err error) {
	for _, other := range mems {
		if !newer(name, other) {
			continue
		}
		if err := withFile(other, func(b []byte) error {
			scanLog(b, func(e logEntry) { version = max(version, e.version) })
			return nil
		}); err != nil {
			return 0, err
		}
	}
	tables, err := s.tableFiles()
	for _, table := range tables {
		v, err := checkTable(table)
		if diskread.Failed(err) { // repairTables deals with damage
			return 0, err
		}
		version = max(version, v)
	}
	return version, err
}
