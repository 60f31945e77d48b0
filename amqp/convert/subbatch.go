package convert

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Compression is the codec of a sub-batch, numbered as in the stream protocol. Snappy and LZ4 use
// their frame formats.
type Compression uint8

// The codecs of the stream protocol.
const (
	Uncompressed Compression = iota
	Gzip
	Snappy
	LZ4
	Zstd
)

func (c Compression) String() string {
	if c > Zstd {
		return fmt.Sprintf("compression %d", uint8(c))
	}
	return [...]string{"uncompressed", "gzip", "snappy", "lz4", "zstd"}[c]
}

// MaxSubBatchLen bounds the uncompressed size of a sub-batch, and the window of zstd, in bytes.
const MaxSubBatchLen = 16 << 20

// unpacker holds the memory for one sub-batch at a time. It creates each decoder on first use; none
// of them runs a goroutine.
type unpacker struct {
	source bytes.Reader
	plain  []byte
	gzip   *gzip.Reader
	snappy *snappy.Reader
	lz4    *lz4.Reader
	zstd   *zstd.Decoder
}

var unpackers = sync.Pool{New: func() any { return new(unpacker) }}

// WalkSubBatch checks that data decompresses to size bytes, which are count messages, each after a
// length of four bytes. It then calls visit, unless that is nil, with each message. A message is
// valid until WalkSubBatch returns. The size of an uncompressed sub-batch is that of data.
func WalkSubBatch(c Compression, data []byte, count, size int, visit func(message []byte)) error {
	if c != Uncompressed {
		u := unpackers.Get().(*unpacker)
		defer unpackers.Put(u)
		if err := u.decompress(c, data, size); err != nil {
			return fmt.Errorf("sub-batch (%v): %w", c, err)
		}
		data = u.plain
	}
	found := 0
	for rest := data; len(rest) > 0; found++ {
		if len(rest) < 4 || uint64(binary.BigEndian.Uint32(rest)) > uint64(len(rest)-4) {
			return fmt.Errorf("sub-batch (%v): message %d is cut off", c, found+1)
		}
		rest = rest[4+binary.BigEndian.Uint32(rest):]
	}
	if found != count {
		return fmt.Errorf("sub-batch (%v): has %d messages but declares %d", c, found, count)
	}
	for visit != nil && len(data) > 0 {
		end := 4 + binary.BigEndian.Uint32(data)
		visit(data[4:end:end])
		data = data[end:]
	}
	return nil
}

// decompress fills u.plain. The buffer grows with the output, so a false size reserves no memory.
func (u *unpacker) decompress(c Compression, data []byte, size int) error {
	if size < 0 || size > MaxSubBatchLen {
		return fmt.Errorf("declares %d bytes, want at most %d", size, MaxSubBatchLen)
	}
	u.source.Reset(data)
	defer u.source.Reset(nil)
	r, err := u.decoder(c)
	for u.plain = u.plain[:0]; err == nil && len(u.plain) <= size; {
		n := len(u.plain)
		step := min(size+1-n, max(n, 64<<10)) // one more byte shows that the output is too long
		u.plain = slices.Grow(u.plain, step)
		step, err = r.Read(u.plain[n : n+step])
		u.plain = u.plain[:n+step]
	}
	switch {
	case len(u.plain) > size:
		return fmt.Errorf("has more than the %d bytes that it declares", size)
	case !errors.Is(err, io.EOF):
		return err
	case len(u.plain) < size:
		return fmt.Errorf("has %d bytes but declares %d", len(u.plain), size)
	}
	return nil
}

// decoder returns a reader of u.source.
func (u *unpacker) decoder(c Compression) (_ io.Reader, err error) {
	switch c {
	case Gzip:
		if u.gzip == nil {
			u.gzip = new(gzip.Reader)
		}
		return u.gzip, u.gzip.Reset(&u.source)
	case Snappy:
		if u.snappy == nil {
			u.snappy = snappy.NewReader(nil)
		}
		u.snappy.Reset(&u.source)
		return u.snappy, nil
	case LZ4:
		if u.lz4 == nil {
			u.lz4 = lz4.NewReader(nil)
		}
		u.lz4.Reset(&u.source)
		return u.lz4, nil
	case Zstd:
		if u.zstd == nil {
			u.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1),
				zstd.WithDecoderMaxWindow(MaxSubBatchLen), zstd.WithDecoderMaxMemory(MaxSubBatchLen))
			if err != nil {
				return nil, err
			}
		}
		return u.zstd, u.zstd.Reset(&u.source)
	}
	return nil, errors.New("unknown codec")
}
