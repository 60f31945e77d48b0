package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
)

// faults is what the store knows of pages of its files that the disk could not deliver. On a disk that is reached over a network that may pass, so a block
// counts as damaged only after some attempts.
type faults struct {
	// any says that there was one. Badger still holds the file then, so that a collection would wait for it for ever, and with it everybody who writes.
	any atomic.Bool

	mu       sync.Mutex
	attempts map[blockID]int
	reported map[blockID]bool // as damaged
}

// maxFaults is how often a block may not be delivered until it counts as damaged. Queues ask again every second.
const maxFaults = 10

var (
	errFault = errors.New("the disk does not deliver a page")
	// errHeld is why no space comes back.
	errHeld = errors.New("the disk could not deliver a page: the space of deleted messages comes back after the next start")
)

// errorOf returns the error for what a read of mapped files has panicked with.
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

// passes says that a block is to be asked for again.
func (f *faults) passes(b blockID) bool {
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
