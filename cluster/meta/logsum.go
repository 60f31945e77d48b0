package meta

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
)

// raft-boltdb has no checksums, so logStore adds two kinds, both of which earlier releases ignore.
// Each entry carries its checksum in Extensions. And each commit is followed by a digest: the id of
// the commit, and the sum of the checksums of all records, which shows one that is changed or
// missing. The library cannot add the digest to a commit, and a second commit would double the time
// of every change, so the digest has a file of its own.

// digest describes a log as of one commit. It says nothing about the log after any other commit,
// which a crash or an earlier release may have left without a digest.
type digest struct{ txid, sum uint64 }

func digestPath(log string) string { return log + ".sum" }

func (d digest) encode() []byte { return seal(append(bigEndian(d.txid), bigEndian(d.sum)...)) }

func decodeDigest(b []byte) (d digest, ok bool) {
	b, err := unseal(b)
	if err != nil || len(b) != 16 {
		return d, false
	}
	return digest{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}, true
}

// readDigest returns the digest of a log, or the zero value if it has no intact one.
func readDigest(log string) (digest, error) {
	b, err := diskread.File(digestPath(log))
	if diskread.OfDisk(err) { // otherwise the log is usable without
		return digest{}, err
	}
	d, _ := decodeDigest(b)
	return d, nil
}

// digestDelay is how long a digest may stay unsynced. It survives the death of the process at once.
const digestDelay = time.Second

// digestFile writes the digests of one log. The caller serializes its methods.
type digestFile struct {
	file  *os.File
	sync  *time.Timer // nil before the first write
	dirty atomic.Bool // sync is pending
}

// write ignores errors: an outdated or torn digest costs only a check.
func (f *digestFile) write(d digest) {
	_, _ = f.file.WriteAt(d.encode(), 0)
	if !f.dirty.Swap(true) {
		f.sync = time.AfterFunc(digestDelay, func() {
			f.dirty.Store(false)
			_ = f.file.Sync()
		})
	}
}

func (f *digestFile) close() error {
	if f.sync != nil && f.sync.Stop() {
		_ = f.file.Sync() // see write
	}
	return f.file.Close()
}

func bigEndian(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// recordSum is the share of a record in the digest. It uses another polynomial than seal: the CRC
// of bytes that end with their own CRC does not depend on them.
func recordSum(key, value []byte) uint64 {
	return 1<<32 | uint64(crc32.Update(crc32.ChecksumIEEE(key), crc32.IEEETable, value))
}

// entrySum is the checksum of an entry, and its share in the digest. It is never 0.
func entrySum(l *raft.Log) uint64 {
	head := append(make([]byte, 0, 25), byte(l.Type))
	for _, n := range []uint64{l.Index, l.Term, uint64(l.AppendedAt.UnixNano())} {
		head = binary.BigEndian.AppendUint64(head, n)
	}
	return recordSum(head, l.Data)
}

var msgpack = func() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.TimeNotBuiltin = true
	return h
}()

// checkEntry verifies the stored bytes of an entry, and returns its entrySum. The release after 0.2.0
// puts a checksum after the entry. Those before it have one of commands only.
func checkEntry(index uint64, value []byte) (uint64, error) {
	var l raft.Log
	d := codec.NewDecoderBytes(bytes.Clone(value), msgpack)
	err := d.Decode(&l)
	sum := entrySum(&l)
	switch {
	case err != nil:
	case d.NumBytesRead() != len(value):
		_, err = unseal(value)
	case len(l.Extensions) > 0 && !bytes.Equal(l.Extensions, bigEndian(sum)):
		err = ErrDamaged
	case l.Type == raft.LogCommand:
		_, err = unseal(l.Data)
	}
	if err != nil || l.Index != index {
		return 0, errChanged(index)
	}
	return sum, nil
}

func errChanged(index uint64) error { return fmt.Errorf("entry %d is not as it was written", index) }
