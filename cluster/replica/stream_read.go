package replica

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/block"
)

var _ block.StreamLog = (*LeaderLog)(nil)

// StreamBounds implements block.StreamLog.
func (r *LeaderLog) StreamBounds(uint64) block.StreamBounds { return block.StreamBounds{} }

// ReadStream implements block.StreamLog.
func (r *LeaderLog) ReadStream(_, _ uint64, _ int, blocks []block.StreamBlock) ([]block.StreamBlock, *block.Buffer, error) {
	return blocks, nil, errors.ErrUnsupported
}

// SeekOffset implements block.StreamLog.
func (r *LeaderLog) SeekOffset(_, _ uint64) (block.StreamPlace, error) {
	return block.StreamPlace{}, errors.ErrUnsupported
}

// SeekTime implements block.StreamLog.
func (r *LeaderLog) SeekTime(uint64, int64) (block.StreamPlace, error) {
	return block.StreamPlace{}, errors.ErrUnsupported
}

// SeekBytes implements block.StreamLog.
func (r *LeaderLog) SeekBytes(uint64, int64) (block.StreamPlace, error) {
	return block.StreamPlace{}, errors.ErrUnsupported
}
