package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/backup/history"
	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/standby"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// backupService implements adminv1.BackupServiceServer.
type backupService struct {
	adminv1.UnsafeBackupServiceServer
	broker      *cluster.Broker
	peers       *peers
	definitions *definitionService
	pair        *standby.Service
	turns       backupTurns
}

const (
	backupChunk  = 256 << 10 // bytes of one part of a backup
	backupQueues = 1000      // queues in one part of the list
)

func (svc *backupService) ListBackup(r *adminv1.ListBackupRequest, stream grpc.ServerStreamingServer[adminv1.ListBackupResponse]) error {
	end, err := svc.turns.listing.take(stream.Context())
	if err != nil {
		return err
	}
	defer end()
	s := svc.broker.State()
	if v := r.GetVhost(); v != "" && s.VHost(v) == nil {
		return toStatus(noVHost(v))
	}
	if svc.broker.RestoresAll() { // a series would replace its good backups with partial ones
		return status.Errorf(codes.FailedPrecondition, "a restore of this cluster is unfinished: see %s",
			shell.Offer(svc.broker.ClusterID(), "doctor"))
	}
	d := definitions.Export(s, r.GetVhost())
	first := &adminv1.ListBackupResponse{ClusterId: svc.broker.LastingID()}
	if restored := history.Restored(s); !restored.IsZero() {
		first.RestoreTime = timestamppb.New(restored)
	}
	if r.GetVhost() == "" {
		first.LoadedDefinitions = definitions.LastLoaded(s)
	}
	for _, u := range cluster.UnfinishedRestores(s) {
		if u.VHost != "" && (r.GetVhost() == "" || r.GetVhost() == u.VHost) {
			first.Warnings = append(first.Warnings, text(fmt.Sprintf("vhost '%s' lacks messages, because its restore is unfinished", u.VHost)))
		}
	}
	for _, w := range d.Warnings {
		if w.Field == string(definitions.Users) {
			continue // RabbitMQ's support for password hashes does not matter to a backup
		}
		first.Warnings = append(first.Warnings, text(w.Error()))
	}
	queues, rank := svc.backupQueues(s, r.GetVhost(), r.GetExchangeKeys())
	first.Warnings = append(first.Warnings, svc.awaitRelays(stream.Context(), queues)...)
	if err := stream.Send(first); err != nil {
		return err
	}
	for part := range slices.Chunk(d.AppendJSON(nil), backupChunk) {
		if err := stream.Send(&adminv1.ListBackupResponse{Definitions: part}); err != nil {
			return err
		}
	}
	for _, saved := range savedFormer(s, r.GetVhost()) { // one by one, because each may be large
		if err := stream.Send(&adminv1.ListBackupResponse{Former: saved}); err != nil {
			return err
		}
	}
	for part := range slices.Chunk(queues, backupQueues) {
		out := &adminv1.ListBackupResponse{}
		for _, q := range part {
			out.Queues = append(out.Queues, &adminv1.BackupQueue{Id: q.ID, Vhost: q.VHost, Name: q.Name, Paused: q.Paused,
				PassesOn: rank[q] == rankStore || rank[q] == rankSource, UndoGuardSeconds: guardSeconds(s, q)})
		}
		if err := stream.Send(out); err != nil {
			return err
		}
	}
	return nil
}

// guardSeconds returns the age of the undo guard of q, or 0.
func guardSeconds(s *meta.State, q *meta.Queue) uint32 {
	guard := s.UndoGuard(q)
	if guard == nil {
		return 0
	}
	millis, _ := policy.ParseAge(guard.Age) // an unreadable one guards nothing
	return uint32(millis / 1000)
}

// The order in which a backup saves queues.
const (
	rankKeys   = iota
	rankStore  // of an exchange
	rankSource // of dead letters
	rankOther
)

// backupQueues returns the queues that the definitions restore, with sources of messages first.
// Each is saved at its own instant, so a message that moves between two may be saved twice. In the
// opposite order it would be lost. The keys of exchanges precede all, so that none lacks its message.
func (svc *backupService) backupQueues(s *meta.State, vhost string, exchangeKeys bool) (list []*meta.Queue, rank map[*meta.Queue]int) {
	rank = make(map[*meta.Queue]int)
	for q := range s.AllQueues() {
		wanted := (vhost == "" || q.VHost == vhost) && (exchangeKeys || q.Role() != meta.RoleDeduplication)
		nameable := utf8.ValidString(q.Name) && utf8.ValidString(q.VHost) // in JSON
		if !wanted || !nameable || !q.Lasts(meta.ThroughBackup) {
			continue
		}
		_, store := q.StoreOf()
		switch {
		case q.Role() == meta.RoleDeduplication:
			rank[q] = rankKeys
		case store:
			rank[q] = rankStore
		case !q.IsStream() && q.Role() != meta.RoleMQTTStore && svc.hasDeadLetterExchange(q):
			rank[q] = rankSource
		default:
			rank[q] = rankOther
		}
		list = append(list, q)
	}
	slices.SortStableFunc(list, func(a, b *meta.Queue) int { return cmp.Compare(rank[a], rank[b]) })
	return list, rank
}

func (svc *backupService) hasDeadLetterExchange(q *meta.Queue) bool {
	settings, _ := svc.broker.EffectiveSettings(q, nil)
	return slices.ContainsFunc(settings, func(s cluster.Setting) bool {
		return s.Key == "dead-letter-exchange" && s.Ignored == ""
	})
}

// SaveQueue runs on the queue's leader.
func (svc *backupService) SaveQueue(r *adminv1.SaveQueueRequest, stream grpc.ServerStreamingServer[adminv1.SaveQueueResponse]) error {
	ctx := stream.Context()
	q := svc.broker.State().QueueByID(r.GetId())
	if q == nil {
		return status.Errorf(codes.NotFound, "no queue %d", r.GetId())
	}
	if q.Role() == meta.RoleMQTTStore {
		return svc.saveRetained(ctx, q, stream.Send)
	}
	if q.IsStream() {
		return svc.saveStream(ctx, q, r, stream.Send)
	}
	engine, conn, err := svc.peers.engineFor(ctx, q)
	if err != nil {
		return err
	}
	if conn != nil {
		answers, err := adminv1.NewBackupServiceClient(conn).SaveQueue(svc.peers.forPeer(ctx), r)
		if err != nil {
			return err
		}
		return paging.Each(answers.Recv, stream.Send)
	}
	return svc.saveEngine(q, engine, r, stream)
}

// saveEngine is SaveQueue for a queue that this node leads.
func (svc *backupService) saveEngine(q *meta.Queue, engine *queue.Queue, r *adminv1.SaveQueueRequest,
	stream grpc.ServerStreamingServer[adminv1.SaveQueueResponse]) error {
	ctx := stream.Context()
	endTurn, err := svc.turns.saving.take(ctx)
	if err != nil {
		return err
	}
	defer endTurn()
	run := svc.broker.Cluster().Run()
	out := blockWriter{send: func(b []byte) error { return stream.Send(&adminv1.SaveQueueResponse{Blocks: b}) }}
	var present backup.Present
	epoch := func(log uint64) string { return fmt.Sprintf("%s.%d.%x", run.Node, run.Incarnation, log) }
	from := r.GetFrom()
	// The next leader of a replicated queue may reuse offsets for other messages.
	partial := len(from) > 0 && r.GetEpoch() == epoch(engine.LogID()) && (q.Group == 0 || r.GetEngine() == engine.Transit().Engine)
	if !partial {
		from = nil
	}
	if err := stream.Send(&adminv1.SaveQueueResponse{Size: uint64(engine.SaveSize(from))}); err != nil {
		return err
	}
	saved, err := engine.Save(ctx, from, func(b *queue.SavedBlock) error {
		return out.add(block.Header{Queue: q.ID, Base: b.Base, Count: b.Count}, b.Records, b.Tail)
	}, func(r queue.SavedRun) { present.Add(backup.Run(r)) })
	if errors.Is(err, queue.ErrGone) {
		if svc.broker.State().QueueByID(q.ID) != nil {
			return errMoving(q)
		}
		return status.Errorf(codes.NotFound, "no queue %d", r.GetId())
	}
	if err != nil {
		return toStatus(err)
	}
	if err := out.flush(); err != nil {
		return err
	}
	for _, part := range stateParts(&present, saved) {
		if err := stream.Send(part); err != nil {
			return err
		}
	}
	return stream.Send(&adminv1.SaveQueueResponse{End: &adminv1.SavedQueue{Moment: timestamppb.New(time.UnixMilli(saved.Moment)),
		Messages: present.Messages, Lost: saved.Lost, Next: saved.Next, Epoch: epoch(saved.Log), Partial: partial, HasKeys: saved.HasKeys,
		Transit: transitOf(saved.Transit)}})
}

// stateParts returns the answers that say which messages were present, and in which state.
func stateParts(present *backup.Present, saved *queue.Saved) (list []*adminv1.SaveQueueResponse) {
	for part := range slices.Chunk(present.Data, backupChunk) {
		list = append(list, &adminv1.SaveQueueResponse{Present: part})
	}
	for part := range slices.Chunk(present.Held, backupChunk) {
		list = append(list, &adminv1.SaveQueueResponse{Held: part})
	}
	for part := range slices.Chunk(present.Corrections, backupChunk) {
		list = append(list, &adminv1.SaveQueueResponse{Corrections: part})
	}
	for _, part := range saved.Keys {
		list = append(list, &adminv1.SaveQueueResponse{Keys: part})
	}
	room := 0
	for offset, encoded := range saved.Annotations {
		if room <= 0 {
			list = append(list, &adminv1.SaveQueueResponse{Annotations: map[uint64][]byte{}})
			room = backupChunk
		}
		list[len(list)-1].Annotations[offset] = encoded
		room -= len(encoded)
	}
	return list
}

// blockWriter batches stored blocks into chunks.
type blockWriter struct {
	buf  []byte
	send func([]byte) error
}

func (w *blockWriter) add(h block.Header, parts ...[]byte) error {
	w.buf = block.AppendExported(w.buf, h, parts...)
	if len(w.buf) < backupChunk {
		return nil
	}
	return w.flush()
}

func (w *blockWriter) flush() error {
	all := w.buf
	w.buf = nil // send takes ownership
	for part := range slices.Chunk(all, 4*backupChunk) {
		if err := w.send(part); err != nil {
			return err
		}
	}
	return nil
}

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
	if len(first.GetKeys()) > 0 {
		answer.Keys, err = svc.restoreKeys(engine, first, stream.Recv)
	} else {
		answer.Messages, err = svc.restoreQueue(ctx, engine, first, stream.Recv)
		answer.OverLimit = engine.Restorer().OverLimit()
	}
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
	engine  *queue.Queue
	shift   int64 // milliseconds since the messages were saved
	began   int64 // Unix milliseconds
	parts   requestReader
	receipt *queue.Receipt
	flow    restoreFlow
	count   uint64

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

func (svc *backupService) restoreQueue(ctx context.Context, engine *queue.Queue, first *adminv1.RestoreQueueRequest,
	receive func() (*adminv1.RestoreQueueRequest, error)) (uint64, error) {
	defer keepUsed(engine)()
	endTurn, err := svc.turns.restoring.take(ctx)
	if err != nil {
		return 0, err
	}
	defer endTurn()
	if err := svc.checkUnfinished(first); err != nil {
		return 0, err
	}
	r := &restoring{engine: engine, shift: svc.ageOf(first), began: svc.broker.Cluster().Clock().Time().UnixMilli(), keysFollow: first.GetKeysFollow(),
		parts: requestReader{next: first, receive: receive}, flow: restoreFlow{freed: make(chan struct{}, 1)}}
	// Like a transaction, the restore counts as one message in the batch, and fails as a whole.
	r.receipt = queue.NewReceipt(1, 1)
	r.receipt.Add() // for End
	engine.Restorer().Begin(&r.receipt.Batch)
	end := sync.OnceFunc(func() {
		engine.Restorer().End(func(err error) {
			if err != nil {
				r.receipt.SetUnstored()
			}
			r.receipt.Done()
		})
	})
	defer end() // the dead letters of a failed restore must leave, too
	for blocks := backup.NewBlocks(&r.parts); ; {
		h, records, err := svc.nextBlock(ctx, blocks)
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = r.restore(ctx, h.Count, bytes.Clone(records)) // the queue keeps them
		}
		if err != nil {
			return 0, err
		}
	}
	end()
	switch r.receipt.WaitAndVerify(ctx.Done(), engine) {
	case queue.Stored:
		return r.count, nil
	case queue.Refused:
		return 0, status.Error(codes.Aborted, "the queue has refused messages")
	}
	return 0, cmp.Or(ctx.Err(), status.Error(codes.Unavailable, "the queue could not store all messages"))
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
	if err := r.flow.take(ctx, p.Block.Size()); err != nil {
		return err
	}
	r.count += uint64(p.Block.Count)
	p.Flow = &r.flow
	r.engine.Restorer().Add(r.receipt.Track(p), r.parts.past, r.keysFollow)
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

// take waits for room in the budget, and reserves n bytes.
func (f *restoreFlow) take(ctx context.Context, n int) error {
	for {
		f.mu.Lock()
		if f.taken < restoreBudget {
			f.taken += n
			f.mu.Unlock()
			return nil
		}
		f.mu.Unlock()
		select {
		case <-f.freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
