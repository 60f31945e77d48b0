package meta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
)

// A member verifies all its files before it uses them. It must not serve damaged metadata, because
// the node deletes the messages of queues that the metadata does not list.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// seal appends the checksum of an encoded batch.
func seal(batch []byte) []byte {
	return binary.LittleEndian.AppendUint32(batch, crc32.Checksum(batch, castagnoli))
}

// unseal checks and removes the checksum.
func unseal(entry []byte) ([]byte, error) {
	n := len(entry) - 4
	if n < 0 || crc32.Checksum(entry[:n], castagnoli) != binary.LittleEndian.Uint32(entry[n:]) {
		return nil, fmt.Errorf("%w: wrong checksum", ErrDamaged)
	}
	return entry[:n], nil
}

// usedMark names a file that marks a directory as having held metadata. An empty log beside it
// means damage, not a new node.
const usedMark = "in-use"

func markUsed(dir string) error {
	name := filepath.Join(dir, usedMark)
	if _, err := os.Stat(name); err == nil {
		return nil
	}
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		return err
	}
	return syncDirs(dir)
}

// indexRun is a run of log entries without a gap.
type indexRun struct{ first, last uint64 }

// logContent summarizes a verified log file.
type logContent struct {
	runs    []indexRun
	entries map[uint64]uint64 // the entrySum of each index
	stable  map[string][]byte // without innerDigestKey
	sum     uint64
	tail    []*raft.Log // counted only in runs
}

func (c logContent) empty() bool { return len(c.runs) == 0 && c.stable[fetchedKey] == nil }

// checkFile verifies the log at path. One that is missing or has no bytes is empty.
func checkFile(path string) (c logContent, err error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	} else if err != nil {
		return c, readError(path, err)
	}
	defer file.Close()
	d, err := readDigest(path)
	if err != nil {
		return c, err
	}
	info, err := file.Stat()
	if err != nil || info.Size() == 0 {
		return c, err
	}
	f, err := openBoltFile(diskread.Reader{File: file}, info.Size())
	if err == nil {
		err = c.read(f, d)
	}
	if err != nil {
		return c, readError(path, err)
	}
	err = c.readTail(path)
	return c, err
}

// The buckets of raft-boltdb. The release after 0.2.0 keeps a digest of the stored bytes inside the
// file, and sets the sequence number of logBucket once it does.
var (
	logBucket      = []byte("logs") // entries by index
	stableBucket   = []byte("conf") // term, vote, fence, checksum of the snapshot
	innerDigestKey = []byte("Digest")
)

// read reads all records, and compares them with the digest of the last commit, if there is one.
func (c *logContent) read(f *boltFile, d digest) error {
	c.stable, c.entries = map[string][]byte{}, map[uint64]uint64{}
	buckets := map[string][]byte{}
	err := f.each(f.root, true, func(name, bucket []byte) error {
		buckets[string(name)] = bucket
		return nil
	})
	if err != nil || f.txid < 2 { // nothing was committed yet
		return err
	}
	var inner []byte
	err = f.each(buckets[string(stableBucket)], false, func(key, value []byte) error {
		if bytes.Equal(key, innerDigestKey) {
			inner = value
		} else {
			c.stable[string(key)], c.sum = value, c.sum+recordSum(key, value)
		}
		return nil
	})
	if err != nil {
		return err
	}
	logs, stored := buckets[string(logBucket)], c.sum
	err = f.each(logs, false, func(key, value []byte) error {
		if len(key) != 8 {
			return errBadPage
		}
		index := binary.BigEndian.Uint64(key)
		sum, err := checkEntry(index, value)
		c.runs, c.entries[index] = appendRun(c.runs, index), sum
		c.sum, stored = c.sum+sum, stored+recordSum(key, value)
		return err
	})
	if err != nil {
		return err
	}
	intact := d.txid != f.txid || d.sum == c.sum
	if inner != nil || native.Uint64(logs[8:]) != 0 {
		if d, ok := decodeDigest(inner); !ok || d.txid >= f.txid {
			intact = ok && d.sum == stored
		}
	}
	if !intact {
		return errors.New("its records do not match their digest")
	}
	return nil
}

// appendRun adds the next greater index.
func appendRun(runs []indexRun, index uint64) []indexRun {
	if n := len(runs); n > 0 && runs[n-1].last+1 == index {
		runs[n-1].last = index
		return runs
	}
	return append(runs, indexRun{index, index})
}

// checkDir verifies the log and the snapshot in dir, and that no entry is missing between them.
func checkDir(dir string) (c logContent, empty bool, err error) {
	if c, err = checkFile(logPath(dir)); err != nil {
		return c, false, err
	}
	snapshot, _, err := checkSnapshot(dir, c.stable[snapshotKey])
	if err != nil {
		return c, false, err
	}
	for _, r := range c.runs {
		// A member that was far behind got a snapshot, and never had the entries before it.
		if r.first-1 > snapshot.index {
			return c, false, damaged(logPath(dir), fmt.Sprintf("lacks entry %d", r.first-1))
		}
	}
	empty = c.empty() && snapshot.index == 0
	_, unused := os.Stat(filepath.Join(dir, usedMark))
	if diskread.Failed(unused) {
		return c, false, unused
	}
	if empty && unused == nil || !empty && len(c.stable) == 0 {
		return c, false, damaged(logPath(dir), "is missing or holds nothing")
	}
	return c, empty, nil
}

// openFiles verifies and opens the files of a member.
func openFiles(o Options) (*logStore, *snapshotStore, error) {
	c, _, err := checkDir(o.Dir)
	if err != nil {
		return nil, nil, err
	}
	if err := ensureLog(logPath(o.Dir)); err != nil {
		return nil, nil, err
	}
	log, err := openLog(logPath(o.Dir), c)
	if err != nil {
		return nil, nil, err
	}
	// One snapshot is kept: an older one would be of no use, because the log behind it is gone.
	files, err := raft.NewFileSnapshotStoreWithLogger(o.Dir, 1, o.raftConfig().Logger)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("metadata snapshots: %w", err), log.Close())
	}
	return log, &snapshotStore{SnapshotStore: files, dir: o.Dir, log: log}, nil
}

func damaged(path, how string) error { return fmt.Errorf("%w: %s: %s", ErrDamaged, path, how) }

// readError wraps ErrDamaged, unless err is nil or the file could not be read.
func readError(path string, err error) error {
	if err == nil || diskread.Failed(err) {
		return err
	}
	return damaged(path, err.Error())
}

// Gone returns the error for a directory that should hold metadata but is empty. It wraps
// ErrDamaged.
func Gone(dir string) error { return damaged(dir, "is empty, but the node has run with it") }

// Empty verifies the files in dir, and reports whether it has never held metadata. Errors:
// ErrDamaged and file system errors.
func Empty(dir string) (bool, error) {
	_, empty, err := checkDir(dir)
	return empty, err
}
