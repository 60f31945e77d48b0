package admin

import (
	"errors"
	"io"
	"slices"

	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/queue"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// ageOf returns the milliseconds since the content of a restore was saved.
func (svc *backupService) ageOf(first *adminv1.RestoreQueueRequest) int64 {
	if m := first.GetMoment(); m != nil {
		return svc.broker.Cluster().Clock().Time().Sub(m.AsTime()).Milliseconds()
	}
	return 0
}

// restoreKeys is RestoreQueue for deduplication keys. It returns how many the queue has taken.
func (svc *backupService) restoreKeys(engine *queue.Queue, first *adminv1.RestoreQueueRequest,
	receive func() (*adminv1.RestoreQueueRequest, error)) (taken uint64, err error) {
	defer keepUsed(engine)()
	shift := svc.ageOf(first)
	for part := first; err == nil; part, err = receive() {
		if n := len(part.GetKeys()); n%dedup.EntryLen != 0 {
			return 0, violation("keys", "got %d bytes, want a multiple of %d", n, dedup.EntryLen)
		}
		for piece := range slices.Chunk(part.GetKeys(), dedup.KeysPerPiece*dedup.EntryLen) {
			n, err := engine.Restorer().AddKeys(piece, shift)
			if err != nil {
				return 0, err
			}
			taken += uint64(n)
		}
	}
	if errors.Is(err, io.EOF) {
		return taken, nil
	}
	return 0, err
}
