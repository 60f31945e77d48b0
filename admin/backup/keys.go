package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// keysOf returns the exchange whose deduplication keys the named queue keeps, if it is such a one.
func keysOf(queue string) (exchange string, ok bool) {
	q := meta.Queue{Type: meta.TypeStore, Name: queue}
	exchange, _ = q.StoreOf()
	return exchange, q.Role() == meta.RoleDeduplication
}

// keys restores the deduplication keys of a queue that has its messages.
func (r *restoration) keys(ctx context.Context, q *Queue) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := adminv1.NewBackupServiceClient(r.conn).RestoreQueue(ctx)
	if err != nil {
		return err
	}
	part := r.request(q)
	for piece := range slices.Chunk(q.Keys, dedup.KeysPerPiece*dedup.EntryLen) {
		part.Keys = piece
		if err := stream.Send(part); errors.Is(err, io.EOF) { // CloseAndRecv returns the cause
			break
		} else if err != nil {
			return err
		}
		part = &adminv1.RestoreQueueRequest{}
	}
	answer, err := stream.CloseAndRecv()
	if saved := uint64(len(q.Keys) / dedup.EntryLen); err == nil && answer.GetKeys() != saved { // an older release takes none
		r.warn(fmt.Sprintf("queue '%s' in vhost '%s' has taken %d deduplication keys of %d", q.Name, q.VHost, answer.GetKeys(), saved))
	}
	return err
}
