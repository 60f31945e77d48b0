package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// RestoreQueue runs on the queue's leader.
func (svc *backupService) RestoreQueue(stream grpc.ClientStreamingServer[adminv1.RestoreQueueRequest, adminv1.RestoreQueueResponse]) error {
	ctx := stream.Context()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	q := svc.broker.State().AnyQueue(first.GetVhost(), first.GetName())
	if id := first.GetQueueId(); id != 0 && (q == nil || q.ID != id) {
		return status.Errorf(codes.NotFound, "queue '%s' in vhost '%s' was deleted meanwhile", first.GetName(), first.GetVhost())
	}
	if first.GetName() == meta.MQTTStore {
		return svc.restoreRetained(ctx, &requestReader{next: first, receive: stream.Recv}, stream.SendAndClose)
	}
	if q == nil {
		return status.Errorf(codes.NotFound, "no queue '%s' in vhost '%s'", first.GetName(), first.GetVhost())
	}
	if q.IsStream() {
		n, err := svc.restoreStream(ctx, q, &requestReader{next: first, receive: stream.Recv})
		if err != nil {
			return err
		}
		return stream.SendAndClose(&adminv1.RestoreQueueResponse{Messages: n})
	}
	if first.GetStream() != nil {
		return violation("stream", "want none for a %s queue", q.Type)
	}
	engine, conn, err := svc.peers.engineFor(ctx, q)
	if err != nil {
		return err
	}
	if conn != nil {
		to, err := adminv1.NewBackupServiceClient(conn).RestoreQueue(svc.peers.forPeer(ctx))
		if err != nil {
			return err
		}
		// after io.EOF, CloseAndRecv returns the cause
		if err = to.Send(first); err == nil {
			err = paging.Each(stream.Recv, to.Send)
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		answer, err := to.CloseAndRecv()
		if err != nil {
			return err
		}
		return stream.SendAndClose(answer)
	}
	if age := time.Duration(first.GetUndoGuardSeconds()) * time.Second; age > 0 {
		if err := svc.broker.Undo().Guards().Protect(ctx, q, age); err != nil {
			return toStatus(err)
		}
	}
	answer := &adminv1.RestoreQueueResponse{}
	switch {
	case len(first.GetKeys()) > 0:
		answer.Keys, err = svc.restoreKeys(engine, first, stream.Recv)
	case first.GetSource() != "" && !svc.broker.Frozen(q):
		err = svc.appendOnce(ctx, q, engine, first, stream.Recv, answer)
	default:
		answer.Messages, _, err = svc.restoreQueue(ctx, engine, first, stream.Recv, 0)
	}
	answer.OverLimit = len(first.GetKeys()) == 0 && engine.Restorer().OverLimit()
	if engine.Deleted() || svc.broker.State().QueueByID(q.ID) == nil {
		return status.Errorf(codes.NotFound, "queue '%s' in vhost '%s' was deleted meanwhile", first.GetName(), first.GetVhost())
	}
	if err != nil {
		return toStatus(err)
	}
	return stream.SendAndClose(answer)
}

// restoring is one call of RestoreQueue at the node that leads the queue.
type restoring struct {
	engine *queue.Queue
	// fits returns an error unless the disks have room for so many bytes in flight.
	fits    func(bytes int) error
	shift   int64 // milliseconds since the messages were saved
	began   int64 // Unix milliseconds
	parts   requestReader
	receipt *queue.Receipt
	flow    restoreFlow
	count   uint64 // messages that were passed to the queue
	skip    uint64 // messages that it has already, and that have yet to be read

	keysFollow bool
}

// requestReader reads the blocks of successive requests as one byte stream.
type requestReader struct {
	next    *adminv1.RestoreQueueRequest // not read yet
	receive func() (*adminv1.RestoreQueueRequest, error)
	data    []byte
	past    queue.SavedRun // delivery history of the current block
}

func (r *requestReader) Read(b []byte) (int, error) {
	for len(r.data) == 0 {
		m := r.next
		if r.next = nil; m == nil {
			var err error
			if m, err = r.receive(); err != nil {
				return 0, err
			}
		}
		if p := m.GetPast(); p != nil {
			if p.GetDeathReason() > uint32(deadletter.DeliveryLimit) {
				return 0, status.Errorf(codes.InvalidArgument, "unknown death_reason %d", p.GetDeathReason())
			}
			r.past = queue.SavedRun{Redelivered: p.GetRedelivered(), Failures: p.GetFailures(), Returns: p.GetReturns(), RetryDelay: p.GetRetryDelayMs(),
				Reason: deadletter.Reason(p.GetDeathReason()), Order: p.GetDeathOrder(), Correction: p.GetCorrection()}
		}
		r.data = m.GetBlocks()
	}
	n := copy(b, r.data)
	r.data = r.data[n:]
	return n, nil
}

// restoreQueue adds the messages of a call, but for the first skip. exact says that the queue has stored
// the next added ones and no others, also after an error.
func (svc *backupService) restoreQueue(ctx context.Context, engine *queue.Queue, first *adminv1.RestoreQueueRequest,
	receive func() (*adminv1.RestoreQueueRequest, error), skip uint64) (added uint64, exact bool, _ error) {
	defer keepUsed(engine)()
	endTurn, err := svc.turns.restoring.take(ctx)
	if err != nil {
		return 0, true, err
	}
	defer endTurn()
	if err := svc.checkUnfinished(first); err != nil {
		return 0, true, err
	}
	r := &restoring{engine: engine, shift: svc.ageOf(first), began: svc.broker.Cluster().Clock().Time().UnixMilli(), keysFollow: first.GetKeysFollow(),
		parts: requestReader{next: first, receive: receive}, flow: restoreFlow{freed: make(chan struct{}, 1)}, skip: skip}
	def := svc.broker.State().QueueByID(engine.ID())
	r.fits = func(bytes int) error { return svc.checkRoom(def, bytes) }
	// Like a transaction, the restore counts as one message in the batch, and fails as a whole.
	r.receipt = queue.NewReceipt(1, 1)
	r.receipt.Add() // for End
	engine.Restorer().Begin(&r.receipt.Batch)
	err = svc.restoreBlocks(ctx, r)
	engine.Restorer().End(func(err error) { // the dead letters of a failed restore must leave, too
		if err != nil {
			r.receipt.SetUnstored()
		}
		r.receipt.Done()
	})
	switch {
	case first.GetSource() != "": // a repetition must know how far this call has come
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), storeRestoredTime)
		defer cancel()
	case err != nil:
		return 0, false, err
	}
	switch r.receipt.WaitAndVerify(ctx.Done(), engine) {
	case queue.Stored:
		return r.count, true, err
	case queue.Refused:
		return 0, false, cmp.Or(err, status.Error(codes.Aborted, "the queue has refused messages"))
	}
	return 0, false, cmp.Or(err, ctx.Err(), status.Error(codes.Unavailable, "the queue could not store all messages"))
}

// storeRestoredTime bounds the wait for the last restoreBudget of a call whose client may have left.
const storeRestoredTime = time.Minute

// restoreBlocks passes all blocks of a call to the queue.
func (svc *backupService) restoreBlocks(ctx context.Context, r *restoring) error {
	for blocks := backup.NewBlocks(&r.parts); ; {
		h, records, err := svc.nextBlock(ctx, blocks)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = r.restore(ctx, h.Count, bytes.Clone(records)) // the queue keeps them
		}
		if err != nil {
			return err
		}
	}
}

// nextBlock reads a block to restore, and prepares the cluster for its records.
func (svc *backupService) nextBlock(ctx context.Context, blocks *backup.Blocks) (block.Header, []byte, error) {
	_, h, records, err := blocks.Next()
	if errors.Is(err, backup.ErrDamaged) {
		err = status.Error(codes.InvalidArgument, err.Error())
	}
	if err == nil && block.HasEnvelopes(records) {
		err = svc.broker.EnableEnvelopes(ctx)
	}
	return h, records, err
}

// touchPause is how often a queue that is being filled counts as used.
const touchPause = 100 * time.Millisecond

// keepUsed keeps a queue from expiring until stop is called, however slowly messages come.
func keepUsed(engine *queue.Queue) (stop func()) {
	engine.Touch()
	ctx, cancel := context.WithCancel(context.Background())
	var touching sync.WaitGroup
	touching.Go(func() {
		for tasks.Sleep(ctx, touchPause) {
			engine.Touch()
		}
	})
	return func() {
		cancel()
		touching.Wait()
	}
}

// restore publishes the records of a block to the queue.
func (r *restoring) restore(ctx context.Context, count uint32, records []byte) error {
	p := &queue.Publication{}
	for range count {
		// A backup that a wrong clock has dated too early would put the arrival into the future.
		block.ShiftTimes(records, min(r.shift, r.began-block.ArrivedOf(records)))
		var m block.Record
		n, err := block.Parse(records, nil, &m)
		if err != nil {
			return status.Error(codes.InvalidArgument, err.Error())
		}
		records = records[n:]
		if r.skip > 0 {
			r.skip--
			continue
		}
		if !p.Block.Fits(&m) {
			if err := r.publish(ctx, p); err != nil {
				return err
			}
			p = &queue.Publication{}
		}
		p.Block.Append(&m)
	}
	if p.Block.Count == 0 {
		return nil
	}
	return r.publish(ctx, p)
}

func (r *restoring) publish(ctx context.Context, p *queue.Publication) error {
	taken, err := r.flow.take(ctx, p.Block.Size())
	if err != nil {
		return err
	}
	if err := r.fits(taken); err != nil {
		return err
	}
	r.count += uint64(p.Block.Count)
	p.Flow = &r.flow
	r.engine.Restorer().Add(r.receipt.Track(p), r.parts.past, r.keysFollow)
	return nil
}

// checkRoom ends a restore before it takes the space that a Raft log needs for acknowledgements. The
// store of a classic queue refuses messages by itself.
func (svc *backupService) checkRoom(q *meta.Queue, bytes int) error {
	if svc.broker.Cluster().DiskRoom().Hopeless(diskroom.DemandOf(q, bytes, true)) {
		return status.Error(codes.FailedPrecondition, "a node is low on disk: add space, and restore again")
	}
	return nil
}

// restoreBudget bounds the bytes in flight to a queue. One block may exceed it.
const restoreBudget = 8 << 20

// restoreFlow is the queue.Flow of a restore.
type restoreFlow struct {
	mu    sync.Mutex
	taken int
	freed chan struct{}
}

func (f *restoreFlow) Done(n int) {
	f.mu.Lock()
	f.taken -= n
	f.mu.Unlock()
	tasks.Signal(f.freed)
}

// Behind is a no-op: a restore does not wait for consumers.
func (f *restoreFlow) Behind(bool) {}

// take waits for room in the budget, and reserves n bytes. It returns how many are in flight then.
func (f *restoreFlow) take(ctx context.Context, n int) (taken int, _ error) {
	for {
		f.mu.Lock()
		if f.taken < restoreBudget {
			f.taken += n
			taken = f.taken
			f.mu.Unlock()
			return taken, nil
		}
		f.mu.Unlock()
		select {
		case <-f.freed:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}
