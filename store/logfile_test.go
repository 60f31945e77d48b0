package store

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// encodedEntry returns an entry of Badger's logs with the shortest key.
func encodedEntry(version uint64, valueLen int) []byte {
	b := append(binary.AppendUvarint([]byte{0, 0, 9}, uint64(valueLen)), 0, prefixAnchor)
	b = append(binary.BigEndian.AppendUint64(b, ^version), make([]byte, valueLen)...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// Damage to any byte of a log costs only its entry, and a cut only what follows it.
func TestScanFindsEveryIntactEntry(t *testing.T) {
	log, ends := make([]byte, logHeaderLen), []int{logHeaderLen}
	for version, size := range []int{3, 200, 1, 0} {
		log = append(log, encodedEntry(uint64(version), size)...)
		ends = append(ends, len(log))
	}
	check := func(b []byte, want []uint64, wantEnd int, wantHoles ...hole) {
		t.Helper()
		var got []uint64
		end, holes := scanLog(b, func(e logEntry) { got = append(got, e.version) })
		if !slices.Equal(got, want) || end != wantEnd || !slices.Equal(holes, wantHoles) {
			t.Fatalf("entries %v up to %d with holes %v, want %v, %d, %v", got, end, holes, want, wantEnd, wantHoles)
		}
	}
	all := []uint64{0, 1, 2, 3}
	for i := range 3 {
		for at := ends[i]; at < ends[i+1]; at++ {
			check(log[:at:at], all[:i], ends[i])
			log[at] ^= 0xff
			check(log, slices.Concat(all[:i], all[i+1:]), len(log), hole{ends[i], ends[i+1]})
			log[at] ^= 0xff
		}
	}
	for blank := 2*blankRun - 30; blank < 2*blankRun+30; blank++ {
		b := append(make([]byte, blank), encodedEntry(0, 0)...)
		check(b, all[:1], len(b), hole{logHeaderLen, blank})
	}
}

func TestOnlyTheNewestValueLogMayLackValues(t *testing.T) {
	values := encodedEntry(7, 1)
	for _, c := range []struct {
		file, offset uint32
		version      uint64
		want         bool
	}{{1, 500, 7, true}, {2, 0, 7, true}, {2, 0, 8, false}, {2, 500, 7, false}, {3, 0, 7, false}} {
		to, err := binary.Append(nil, binary.NativeEndian, []uint32{c.file, uint32(len(values)), c.offset})
		must(t, err)
		if e := (logEntry{meta: metaPointer, key: anchorKey, version: c.version, value: to}); e.hasValue(2, values) != c.want {
			t.Errorf("wrong result for %+v", c)
		}
	}
}

// Once the next memtable exists, a compaction may have dropped what the sync mark names.
func TestSyncMarkKnowsOfARotation(t *testing.T) {
	s := &Store{opt: Options{Dir: t.TempDir()}}
	must(t, s.mark.open(s.opt.Dir, (*os.File).Sync))
	defer s.mark.close()
	s.mark.keys, s.mark.values, s.mark.nextMemtable = 7, 9, 2
	must(t, s.mark.write())
	for i, name := range []string{"00001.mem", "00002.mem"} {
		must(t, os.WriteFile(filepath.Join(s.opt.Dir, name), nil, filePerm))
		var d damage
		must(t, s.readSyncMark(&d))
		if d.synced != 7 || d.values != 9 || d.rotated != (i == 1) {
			t.Errorf("with %s: %+v", name, d)
		}
	}
}
