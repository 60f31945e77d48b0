package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
)

// faults tracks I/O errors on mapped pages. They can be temporary on network storage, so a block
// counts as damaged only after several attempts.
type faults struct {
	// any is set by the first fault. Badger then never releases the file's lock, so a garbage
	// collection would block forever, and all writers with it.
	any atomic.Bool

	mu       sync.Mutex
	attempts map[blockID]int
	reported map[blockID]bool // blocks already reported as damaged
}

// maxFaults is the number of failed reads after which a block counts as damaged. Queues retry every
// second.
const maxFaults = 10

var (
	errFault = errors.New("the disk does not deliver a page")
	// errHeld reports that reclaiming has stopped after a fault.
	errHeld = errors.New("the disk could not deliver a page: the space of deleted messages comes back after the next start")
)

// errorOf converts the panic of a read from a mapped file into an error.
func (f *faults) errorOf(p any) error {
	if fault, ok := p.(interface{ Addr() uintptr }); ok { // see debug.SetPanicOnFault
		f.any.Store(true)
		return fmt.Errorf("%w: %v", errFault, fault)
	}
	return fmt.Errorf("%w: reading: %v", block.ErrCorrupt, p)
}

// forget notes that a block could be read.
func (f *faults) forget(b blockID) {
	if f.any.Load() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.attempts, b)
	}
}

// shouldRetry counts a failed read and reports whether attempts remain.
func (f *faults) shouldRetry(b blockID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.attempts == nil {
		f.attempts = make(map[blockID]int)
	}
	f.attempts[b]++
	return f.attempts[b] < maxFaults
}

// maxReported bounds the memory of damaged blocks. Those beyond it are reported each time.
const maxReported = 1 << 16

// first reports whether a damaged block is met for the first time.
func (f *faults) first(b blockID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reported == nil {
		f.reported = make(map[blockID]bool)
	}
	known := f.reported[b]
	if len(f.reported) < maxReported {
		f.reported[b] = true
	}
	return !known
}
