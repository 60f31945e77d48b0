package meta

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/internal/raftlag"
)

// ledger is a file with the last applied entry, which Raft forgets at a restart, and the hashes of
// the state after the latest entries. They outlive the log, so that a member that was away for long
// can compare its state before a snapshot replaces it.
//
// The file is never synced, and write errors are ignored. Each slot has a checksum and describes a
// committed entry, so a slot that is missing or outdated only prevents a comparison.
//
// A slot is written after its entry is synced. The last applied entry is void if the log lacks it, and
// on a disk that stalls, even a write to the page cache may wait.
//
// The apply goroutine records, and any goroutine may read. A nil ledger records nothing.
type ledger struct {
	file      *os.File
	recalled  raftfork.Position // the last applied entry of earlier runs
	latest    atomic.Pointer[StateHash]
	unwritten sync.Map // hashes by index
}

// A slot holds two numbers and a checksum. Slot 0 has the last applied entry, and the others are a
// ring of indexes with their hashes.
const (
	slotLen    = 20
	keptHashes = 1 << 18
)

// StateHash is the hash of the state after the entry at Index.
type StateHash struct{ Index, Hash uint64 }

func ledgerPath(dir string) string { return filepath.Join(dir, fmt.Sprintf("hashes.%d", HashVersion)) }

func slotOf(index uint64) int64 { return int64(1+index%keptHashes) * slotLen }

func openLedger(dir string, log raftfork.Log) (*ledger, error) {
	file, err := os.OpenFile(ledgerPath(dir), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("metadata directory: %w", err)
	}
	l := &ledger{file: file}
	applied, err := l.read(0)
	if err == nil {
		l.recalled, err = raftfork.Recall(applied, log)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	l.latest.Store(new(l.hashAt(l.recalled.Index)))
	return l, nil
}

// read returns nil for a slot that is empty or damaged.
func (l *ledger) read(at int64) ([]byte, error) {
	b := make([]byte, slotLen)
	if _, err := (diskread.Reader{File: l.file}).ReadAt(b, at); diskread.Failed(err) {
		return nil, err
	}
	b, _ = unseal(b)
	return b, nil
}

func (l *ledger) hashAt(index uint64) StateHash {
	if hash, ok := l.unwritten.Load(index); ok {
		return StateHash{index, hash.(uint64)}
	}
	b, _ := l.read(slotOf(index)) // an error only prevents a comparison
	if b != nil && index > 0 && binary.BigEndian.Uint64(b) == index {
		return StateHash{index, binary.BigEndian.Uint64(b[8:])}
	}
	return StateHash{}
}

// noteHash records the hash of the state after each of the entries from first to last.
func (l *ledger) noteHash(log *raftlag.Log, first, last, hash uint64) {
	if l == nil || first > last {
		return
	}
	for index := first; index <= last; index++ {
		l.unwritten.Store(index, hash)
		log.After(index, func() {
			slot := binary.BigEndian.AppendUint64(make([]byte, 0, slotLen), index)
			_, _ = l.file.WriteAt(seal(binary.BigEndian.AppendUint64(slot, hash)), slotOf(index))
			l.unwritten.Delete(index)
		})
	}
	if last >= l.latest.Load().Index {
		l.latest.Store(&StateHash{last, hash})
	}
}

func (l *ledger) noteApplied(log *raftlag.Log, p raftfork.Position) {
	if l != nil && p.Index > l.recalled.Index && p.Term != 0 {
		log.After(p.Index, func() { _, _ = l.file.WriteAt(seal(p.Encode()), 0) })
	}
}

// Hash returns the hash of this member's state at index. If the member has not come so far, in this
// run or an earlier one, it returns the latest. The result is the zero value if it is not known.
func (g *Group) Hash(index uint64) StateHash {
	if latest := *g.fsm.ledger.latest.Load(); index >= latest.Index {
		return latest
	}
	return g.fsm.ledger.hashAt(index)
}
