package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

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
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// backupService implements adminv1.BackupServiceServer.
type backupService struct {
	adminv1.UnsafeBackupServiceServer
	broker      *cluster.Broker
	peers       *peers
	definitions *definitionService
	pair        *standby.Service
	loss        *lossService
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
	first := &adminv1.ListBackupResponse{ClusterId: svc.broker.LastingID(), Check: leftOutOfBackup(s, r.GetVhost())}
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
		if !wanted || !nameable(q) || !q.Lasts(meta.ThroughBackup) {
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

// SaveQueue runs on the queue's leader. Any node reads a stream or an MQTT store that has replicas.
func (svc *backupService) SaveQueue(r *adminv1.SaveQueueRequest, stream grpc.ServerStreamingServer[adminv1.SaveQueueResponse]) error {
	ctx := stream.Context()
	q := svc.broker.State().QueueByID(r.GetId())
	if q == nil {
		return status.Errorf(codes.NotFound, "no queue %d", r.GetId())
	}
	if svc.broker.Refills(q) {
		return status.Errorf(codes.Unavailable, "node '%s' is rejoining, and has yet to restore the messages", text(ownName(svc.broker)))
	}
	var engine *queue.Queue
	var conn grpc.ClientConnInterface
	var err error
	if q.IsStream() || q.Role() == meta.RoleMQTTStore {
		conn, err = svc.peers.onlyHolder(ctx, q) // no other node knows whether it is rejoining
	} else {
		engine, conn, err = svc.peers.engineFor(ctx, q)
	}
	switch {
	case err != nil:
		return err
	case conn != nil:
		answers, err := adminv1.NewBackupServiceClient(conn).SaveQueue(svc.peers.forPeer(ctx), r)
		if err != nil {
			return err
		}
		return paging.Each(answers.Recv, stream.Send)
	case q.Role() == meta.RoleMQTTStore:
		return svc.saveRetained(ctx, q, stream.Send)
	case q.IsStream():
		return svc.saveStream(ctx, q, r, stream.Send)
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
