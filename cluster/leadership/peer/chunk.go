package peer

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/block"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// batchBytes is the target size of a frame, chosen so that most frames fit the read buffer.
	batchBytes = 96 << 10
	// chunkBytes is the size of the chunks that a larger body is split into.
	chunkBytes = 1 << 20
	// maxFrame is the size limit of a frame in bytes. Only records with huge properties approach
	// it.
	maxFrame = 64 << 20
)

// noticeKey is the key of notices in an interleaver. No queue has this id.
const noticeKey = ^uint64(0)

// interleaver sends large bodies in chunks between other items, so that they do not block the link.
// Items with the same key stay in order. Only the goroutine that is writing uses it.
type interleaver[T any] struct {
	// body returns pointers to an item's body and to its flag for a chunked body, or nil if the
	// item cannot have a body.
	body  func(T) (data *[]byte, before *bool)
	chunk func(*peerv1.Chunk) T

	late []largeItem[T] // deferred items in order; the first may be partly sent
	keys map[uint64]int
	sent int // bytes already sent of the body of late[0]
}

type largeItem[T any] struct {
	key  uint64
	item T
	size int
}

// add appends an item to out. It defers the item to round if it is too large or must follow a
// deferred one.
func (s *interleaver[T]) add(out []T, key uint64, item T, size int) []T {
	if len(s.late) == 0 || s.keys[key] == 0 {
		if data, _ := s.body(item); data == nil || len(*data) <= chunkBytes {
			return append(out, item)
		}
	}
	if s.keys == nil {
		s.keys = make(map[uint64]int)
	}
	s.late = append(s.late, largeItem[T]{key, item, size})
	s.keys[key]++
	return out
}

// round appends at most one chunk to out, and the deferred items that this unblocks.
func (s *interleaver[T]) round(out []T) []T {
	chunked := false
	for size := 0; len(s.late) > 0 && size < batchBytes; {
		k := &s.late[0]
		data, before := s.body(k.item)
		if data != nil && len(*data) > chunkBytes {
			if chunked {
				break
			}
			chunked = true
			c := &peerv1.Chunk{Data: (*data)[s.sent:min(len(*data), s.sent+chunkBytes)]}
			if s.sent == 0 {
				c.Total = uint64(len(*data))
			}
			out = append(out, s.chunk(c))
			if s.sent += len(c.Data); s.sent < len(*data) {
				break
			}
			s.sent, *data, *before = 0, nil, true
		} else {
			size += k.size
		}
		out = append(out, k.item)
		if s.keys[k.key]--; s.keys[k.key] == 0 {
			delete(s.keys, k.key)
		}
		*k = largeItem[T]{}
		if s.late = s.late[1:]; len(s.late) == 0 {
			s.late = nil
		}
	}
	return out
}

// assembler reassembles a body from its chunks. The link's reader owns it.
type assembler struct {
	buf   []byte
	total int
}

func (a *assembler) add(c *peerv1.Chunk) error {
	if c.Total != 0 {
		if a.buf != nil || c.Total > block.MaxRecordLen {
			return fmt.Errorf("chunk of a body of %d bytes, want at most %d and none before it complete", c.Total, block.MaxRecordLen)
		}
		a.total = int(c.Total)
		a.buf = make([]byte, 0, a.total)
	}
	if len(a.buf)+len(c.Data) > a.total {
		return fmt.Errorf("chunks of %d bytes for a body of %d", len(a.buf)+len(c.Data), a.total)
	}
	a.buf = append(a.buf, c.Data...)
	return nil
}

// body returns the reassembled body if before is set, and otherwise tail, or nil if tail is empty.
func (a *assembler) body(tail []byte, before bool) ([]byte, error) {
	if !before {
		if len(tail) == 0 {
			return nil, nil
		}
		return tail, nil
	}
	if a.buf == nil || len(a.buf) != a.total {
		return nil, fmt.Errorf("%d of %d bytes of a body came in chunks before it was needed", len(a.buf), a.total)
	}
	b := a.buf
	*a = assembler{}
	return b, nil
}
