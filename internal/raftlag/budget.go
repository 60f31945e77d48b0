package raftlag

import (
	"sync/atomic"
	"unsafe"

	"github.com/hashicorp/raft"
)

// Budget bounds the buffers of the logs that share it. Each may exceed it by the entries of one call
// of StoreLogs.
type Budget struct {
	// Limit is in bytes. It must not change once the budget is in use.
	Limit int64
	used  atomic.Int64
}

// Used returns the bytes of the entries that wait for the disk.
func (b *Budget) Used() int64 { return b.used.Load() }

func (b *Budget) fits(bytes int64) bool { return b.Used()+bytes <= b.Limit }

// footprint returns the memory that entries take in a buffer.
func footprint(entries ...*raft.Log) (bytes int64) {
	for _, e := range entries {
		bytes += int64(unsafe.Sizeof(buffered{})) + int64(len(e.Data)+len(e.Extensions))
	}
	return bytes
}
