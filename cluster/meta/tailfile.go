package meta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
)

// The file of a tail (tail.go) has a fixed length, and consists of sectors:
//
//	generation 8 | position of the write 4 | length of its payload 4 | part of the payload | CRC-32C 4
//
// A write covers whole pages, and its payload is a list of entries. Unused sectors have a checksum
// too. A disk writes a sector atomically, so a torn write leaves intact sectors of an earlier
// generation, and a wrong checksum is always damage, even in the last write.
const (
	tailLen       = 512 << 10
	tailPage      = 4 << 10
	sectorLen     = 512
	generationLen = 8
	sectorHead    = generationLen + 8
	sectorPayload = sectorLen - sectorHead - 4
)

func tailPath(log string) string { return log + ".tail" }

// writeLen returns how much of the file a payload of n bytes takes.
func writeLen(n int) int {
	const perPage = tailPage / sectorLen * sectorPayload
	return max((n+perPage-1)/perPage, 1) * tailPage
}

// sectors returns the write of a payload at a position.
func sectors(generation []byte, at int, payload []byte) []byte {
	b, n := make([]byte, writeLen(len(payload))), len(payload)
	for s := range slices.Chunk(b, sectorLen) {
		copy(s, generation)
		binary.BigEndian.PutUint32(s[generationLen:], uint32(at))
		binary.BigEndian.PutUint32(s[generationLen+4:], uint32(n))
		payload = payload[copy(s[sectorHead:][:sectorPayload], payload):]
		seal(s[:sectorHead+sectorPayload]) // in place
	}
	return b
}

// createTail durably fills a file with unused sectors, so that later syncs write no metadata of the
// file system. It writes single pages, which keeps the units of the page cache that small.
func createTail(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	for at, unused := 0, sectors(nil, 0, nil); at < tailLen && err == nil; at += tailPage {
		_, err = f.Write(unused)
	}
	if err == nil {
		err = errors.Join(f.Sync(), syncDirs(filepath.Dir(path)))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(path))
	}
	return f, nil
}

// parseTail verifies the content of a file, and returns the entries of a generation's complete writes.
func parseTail(b, generation []byte) (entries []*raft.Log, err error) {
	if len(b) != tailLen {
		return nil, fmt.Errorf("it has %d bytes instead of %d", len(b), tailLen)
	}
	var payload []byte
	for at, write := 0, 0; at < tailLen; at += sectorLen {
		s, err := unseal(b[at:][:sectorLen])
		if err != nil {
			return nil, fmt.Errorf("the sector at byte %d has a wrong checksum", at)
		}
		if !bytes.HasPrefix(s, generation) {
			continue
		}
		n := int(binary.BigEndian.Uint32(s[generationLen+4:]))
		if int(binary.BigEndian.Uint32(s[generationLen:])) != write { // a write begins after the sync of the last
			return nil, fmt.Errorf("the write at byte %d is lost", write)
		}
		if payload = append(payload, s[sectorHead:]...); len(payload)/sectorPayload == writeLen(n)/sectorLen {
			var more []*raft.Log
			if err := codec.NewDecoderBytes(payload[:n], msgpack).Decode(&more); err != nil {
				return nil, err
			}
			entries, payload, write = append(entries, more...), nil, write+writeLen(n)
		}
	}
	return entries, nil
}

// readTail adds the tail of the log at path, if the log names one.
func (c *logContent) readTail(path string) error {
	generation := c.stable[tailKey]
	if len(generation) == 0 {
		return nil
	}
	b, err := diskread.File(tailPath(path))
	if err == nil {
		c.tail, err = parseTail(b, generation)
	}
	for _, l := range c.tail {
		if _, folded := c.entries[l.Index]; !folded {
			c.runs = appendRun(c.runs, l.Index)
		}
	}
	return readError(tailPath(path), err)
}
