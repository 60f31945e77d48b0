package meta

import (
	"errors"
	"os"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// writeWithInnerDigest writes a log as the release after 0.2.0 does.
func writeWithInnerDigest(t *testing.T, path string, logs []*raft.Log) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	noError(t, err)
	noError(t, db.Update(func(tx *bbolt.Tx) error {
		entries, err := tx.CreateBucket(logBucket)
		stable, err2 := tx.CreateBucket(stableBucket)
		noError(t, err, err2)
		d := digest{txid: uint64(tx.ID())}
		put := func(b *bbolt.Bucket, key, value []byte) {
			d.sum += recordSum(key, value)
			noError(t, b.Put(key, value))
		}
		for _, l := range logs {
			var value []byte
			noError(t, codec.NewEncoderBytes(&value, msgpack).Encode(l))
			put(entries, bigEndian(l.Index), seal(value))
		}
		put(stable, []byte("LastVoteCand"), []byte("n2"))
		return errors.Join(entries.SetSequence(1), stable.Put(innerDigestKey, d.encode()))
	}), db.Close())
}

func TestLogWithInnerDigest(t *testing.T) {
	t.Parallel()
	path := logPath(t.TempDir())
	writeWithInnerDigest(t, path, entries(1, 3, 10))
	rot(t, path, "LastVoteCandn2", "LastVoteCandn3")
	if _, err := checkFile(path); !errors.Is(err, ErrDamaged) {
		t.Errorf("a changed vote passes with %v", err)
	}
	rot(t, path, "LastVoteCandn3", "LastVoteCandn2")
	c, err := checkFile(path)
	noError(t, err)
	s, err := openLog(path, c)
	noError(t, err)
	defer func() { noError(t, s.Close()) }()
	noError(t, s.StoreLogs(entries(4, 5, 5)), s.DeleteRange(1, 1), s.GetLog(2, new(raft.Log)), s.verify())
	rot(t, path, "xxxxxxxxxx", "xxxxxyxxxx")
	if err := s.GetLog(2, new(raft.Log)); !errors.Is(err, ErrDamaged) {
		t.Errorf("a changed entry of the earlier release is read with %v", err)
	}
}

// TestDigestAfterKill changes a log that was never closed.
func TestDigestAfterKill(t *testing.T) {
	t.Parallel()
	path := logPath(t.TempDir())
	s, err := openLog(path, logContent{})
	noError(t, err)
	defer func() { noError(t, s.Close()) }()
	noError(t, s.Set([]byte("LastVoteCand"), []byte("n2")))
	outdated, err := os.ReadFile(digestPath(path))
	noError(t, err, s.StoreLogs(entries(1, 3, 10)))
	rot(t, path, "LastVoteCandn2", "LastVoteCandn3")
	if _, err := checkFile(path); !errors.Is(err, ErrDamaged) {
		t.Errorf("a changed vote passes with %v", err)
	}
	rot(t, path, "LastVoteCandn3", "LastVoteCandn2")
	for _, left := range [][]byte{outdated, outdated[:7], nil} { // by a power cut
		noError(t, os.WriteFile(digestPath(path), left, 0o600))
		if c, err := checkFile(path); err != nil || len(c.entries) != 3 {
			t.Errorf("with digest %x: %d entries, %v; want 3", left, len(c.entries), err)
		}
	}
}

// TestLibraryReadsLog checks that the file is raft-boltdb's own.
func TestLibraryReadsLog(t *testing.T) {
	t.Parallel()
	o := testOptions(t.TempDir())
	g := open(t, o)
	index := propose(t, g, queue("q")).Index
	closeGroup(t, g)
	db, err := raftboltdb.NewBoltStore(logPath(o.Dir))
	noError(t, err)
	var l raft.Log
	noError(t, db.GetLog(index, &l), db.Close())
	if commands, _, err := decodeBatch(l.Data, CommandVersion); err != nil || len(commands) != 1 {
		t.Errorf("entry %d has the commands %v, %v; want the declaration", index, commands, err)
	}
}
