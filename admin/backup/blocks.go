package backup

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// Blocks reads a sequence of stored blocks.
type Blocks struct {
	from io.Reader
	buf  []byte
}

// NewBlocks returns a Blocks that reads from r.
func NewBlocks(r io.Reader) *Blocks { return &Blocks{from: r} }

// Next returns the next block, stored and parsed. The caller may use and modify the slices until
// the next call. The error is io.EOF at the end, and wraps ErrDamaged for a corrupt block.
func (b *Blocks) Next() (stored []byte, h block.Header, records []byte, err error) {
	b.buf = slices.Grow(b.buf[:0], block.HeaderLen)[:block.HeaderLen]
	if _, err := io.ReadFull(b.from, b.buf); err != nil {
		return nil, h, nil, cutOff(err)
	}
	n, err := block.StoredLen(b.buf)
	if err != nil {
		return nil, h, nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	b.buf = slices.Grow(b.buf, n-block.HeaderLen)[:n]
	if _, err := io.ReadFull(b.from, b.buf[block.HeaderLen:]); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, h, nil, cutOff(err)
	}
	if h, records, err = block.ParseStored(b.buf); err != nil {
		return nil, h, nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return b.buf, h, records, nil
}

func cutOff(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends within a block", ErrDamaged)
	}
	return err
}
