package convert

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// pack returns a sub-batch of messages and its uncompressed size.
func pack(t testing.TB, c Compression, messages ...string) ([]byte, int) {
	var plain []byte
	for _, m := range messages {
		plain = append(binary.BigEndian.AppendUint32(plain, uint32(len(m))), m...)
	}
	var out bytes.Buffer
	var w interface {
		io.WriteCloser
		Flush() error
	}
	var err error
	switch c {
	case Gzip:
		w = gzip.NewWriter(&out)
	case Snappy:
		w = snappy.NewBufferedWriter(&out)
	case LZ4: // with the options of the Java client
		z := lz4.NewWriter(&out)
		w, err = z, z.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.SizeOption(uint64(len(plain))), lz4.ChecksumOption(false))
	case Zstd:
		w, err = zstd.NewWriter(&out)
	default:
		return plain, len(plain)
	}
	if err == nil {
		_, err = w.Write(plain)
	}
	if err = errors.Join(err, w.Flush(), w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes(), len(plain)
}

func TestSubBatch(t *testing.T) {
	t.Parallel()
	want := []string{"one", "", strings.Repeat("three", 50_000)}
	for c := range Zstd + 1 {
		data, size := pack(t, c, want...)
		refused := func(data []byte, count, size int, reason string) {
			t.Helper()
			err := WalkSubBatch(c, data, count, size, func([]byte) { t.Error("visited a message of a bad sub-batch") })
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("%v: got %v, want %q", c, err, reason)
			}
		}
		refused(data, 4, size, "has 3 messages but declares 4")
		refused(data[:len(data)/2], 3, size, c.String())
		refused([]byte("not compressed"), 3, size, c.String())
		if c != Uncompressed {
			refused(data, 3, size+1, "bytes but declares")
			refused(data, 3, MaxSubBatchLen+1, "want at most")
			refused(data, 3, size-1, "has more than")
			var u unpacker
			if u.decompress(c, data, 10) == nil || cap(u.plain) > 100 {
				t.Errorf("%v: a sub-batch that declares 10 bytes took %d", c, cap(u.plain))
			}
		}
		var got []string
		err := WalkSubBatch(c, data, 3, size, func(m []byte) { got = append(got, string(m)) })
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%v: got %d messages, %v", c, len(got), err)
		}
	}
	if WalkSubBatch(Zstd+1, nil, 0, 0, nil) == nil {
		t.Error("an unknown codec was accepted")
	}
}

func FuzzSubBatch(f *testing.F) {
	for c := range Zstd + 1 {
		data, size := pack(f, c, "one", "two two two two two")
		f.Add(uint8(c), data, 2, size)
	}
	f.Fuzz(func(t *testing.T, c uint8, data []byte, count, size int) {
		visits := 0
		err := WalkSubBatch(Compression(c), data, count, size, func([]byte) { visits++ })
		if err == nil && visits != count || err != nil && visits != 0 {
			t.Fatalf("%d visits of %d messages, error %v", visits, count, err)
		}
	})
}
