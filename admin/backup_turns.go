package admin

import (
	"context"

	"google.golang.org/grpc/status"
)

// fifoSemaphore lets a limited number of calls run. The others wait in the order of their arrival.
type fifoSemaphore chan struct{}

// take waits for a turn, which end gives back.
func (t fifoSemaphore) take(ctx context.Context) (end func(), _ error) {
	select {
	case t <- struct{}{}:
		return func() { <-t }, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

const (
	// memoryPerTransfer is the part of the memory limit that allows for saving one queue and restoring
	// another. Each holds a few copies of its largest message, and a restore also restoreBudget.
	memoryPerTransfer = 256 << 20
	maxTransfers      = 8
)

// backupTurns bounds the memory of all backups and restores on a node. Each kind of call has its own
// turns, so that a slow backup does not hold up a restore. A node that only relays a call takes none:
// two nodes would wait for each other.
type backupTurns struct {
	listing, saving, restoring fifoSemaphore
	beginning                  fifoSemaphore // one at a time, because a refused restore thaws the queues
	appending                  fifoSemaphore // one at a time, so that a repeated call waits for the interrupted one
}

func newBackupTurns(memoryLimit int64) backupTurns {
	n := min(max(memoryLimit/memoryPerTransfer, 1), maxTransfers)
	return backupTurns{listing: make(fifoSemaphore, n), saving: make(fifoSemaphore, n), restoring: make(fifoSemaphore, n),
		beginning: make(fifoSemaphore, 1), appending: make(fifoSemaphore, 1)}
}
