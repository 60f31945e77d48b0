package journal

import (
	"bytes"
	"testing"
)

// countedFile counts the reads of its content.
type countedFile struct {
	File
	content []byte
	reads   int
}

func (f *countedFile) ReadAt(b []byte, at int64) (int, error) {
	f.reads++
	return bytes.NewReader(f.content).ReadAt(b, at)
}

// A start reads a file in large pieces, and finds the records that span two of them.
func TestScannerReadsInLargePieces(t *testing.T) {
	const size, step = 5 << 19, 1000
	f := &countedFile{content: bytes.Repeat([]byte("1234567"), size/7+1)[:size]}
	s := &scanner{f: &file{f: f, size: size}}
	for pos := 0; pos < size; pos += step {
		for range 2 {
			if !bytes.Equal(s.peek(int64(pos), step), f.content[pos:min(pos+step, size)]) {
				t.Fatalf("wrong bytes at %d: %v", pos, s.err)
			}
		}
	}
	if f.reads != 3 {
		t.Errorf("%d reads, want 3", f.reads)
	}
}
