package admin

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/losses"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (svc *previewService) PreviewRemoval(ctx context.Context, r *adminv1.PreviewRemovalRequest) (*adminv1.PreviewRemovalResponse, error) {
	find := svc.doomedInVHost
	switch r.GetKind() {
	case "vhost", "node":
		find = svc.doomedInCluster
	case "contents":
		find = svc.doomedContents
	case "retained":
		find = svc.doomedRetained
	case "kept":
		find = svc.doomedKept
	}
	list, err := find(ctx, r)
	if err != nil {
		return nil, toStatus(err)
	}
	return &adminv1.PreviewRemovalResponse{Effects: svc.cluster().Removal(list)}, nil
}

// doomedInCluster finds what goes with a virtual host or a node. Undo keeps none of it.
func (svc *previewService) doomedInCluster(ctx context.Context, r *adminv1.PreviewRemovalRequest) ([]preview.Doomed, error) {
	if err := callerOf(ctx).require(administrator, adminv1.PreviewService_PreviewRemoval_FullMethodName); err != nil {
		return nil, err
	}
	s := svc.broker.State()
	if r.GetKind() == "node" {
		n, err := svc.broker.Cluster().FindNode(r.GetName())
		if err != nil {
			return nil, err
		}
		return svc.cluster().Doom(s.OnlyCopies(n.Name), false), nil
	}
	if s.VHost(r.GetName()) == nil {
		return nil, noVHost(r.GetName())
	}
	return svc.cluster().DoomVHost(r.GetName()), nil
}

// doomedInVHost finds what goes with an object of a virtual host.
func (svc *previewService) doomedInVHost(ctx context.Context, r *adminv1.PreviewRemovalRequest) ([]preview.Doomed, error) {
	access, err := act(ctx, svc.broker, r.GetVhost())
	if err != nil {
		return nil, err
	}
	deletions, err := deletionsOf(access, r.GetKind(), r.GetName())
	if err != nil {
		return nil, err
	}
	s := access.State()
	var queues []*meta.Queue
	for _, c := range deletions {
		queues = append(queues, s.QueuesDeletedBy(c)...)
	}
	return svc.cluster().Doom(queues, !r.GetForever()), nil
}

// deletionsOf returns the commands that delete an object.
func deletionsOf(access *cluster.Access, kind, name string) (list []meta.Command, _ error) {
	s, vhost := access.State(), access.VHost()
	add := func(q *meta.Queue) {
		if q != nil {
			list = append(list, meta.DeleteQueue{VHost: vhost, Name: q.Name, ID: q.ID})
		}
	}
	switch kind {
	case "queue", "stream":
		if q := s.Queue(vhost, name); q != nil && (kind == "queue" || q.IsStream()) {
			add(q)
		}
	case "mqtt-session":
		if session := mqttsession.Find(s, vhost, name); session != nil {
			add(session.Queues[0])
			add(session.Queues[1])
		}
	case "exchange":
		if s.Exchange(vhost, name) != nil {
			list = append(list, meta.DeleteExchange{VHost: vhost, Name: name})
		}
	case "super-stream":
		if x := s.Exchange(vhost, name); x != nil && isSuperStream(x) {
			partitions, err := access.Partitions(name)
			for _, p := range partitions {
				add(s.Queue(vhost, p.Stream))
			}
			return list, err
		}
	default:
		return nil, violation("kind", "got %.100q, want queue, stream, contents, exchange, super-stream, vhost, node, mqtt-session, retained or kept", kind)
	}
	if list == nil {
		return nil, status.Errorf(codes.NotFound, "no %s '%s' in vhost '%s'", kind, name, vhost)
	}
	return list, nil
}

func (svc *previewService) undoAge(q *meta.Queue) time.Duration {
	if set := svc.broker.SettingsOf(q); set.Undo && !set.Frozen {
		return cluster.UndoAge(set)
	}
	return 0
}

// doomedContents finds what a purge removes.
func (svc *previewService) doomedContents(ctx context.Context, r *adminv1.PreviewRemovalRequest) ([]preview.Doomed, error) {
	q, err := findQueue(svc.broker, r.GetVhost(), r.GetName())
	if err != nil {
		return nil, err
	}
	if q.IsStream() {
		return nil, notHere("'%s' is a stream, which is trimmed instead of purged", q.Name)
	}
	found, err := svc.queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: q.VHost, Name: q.Name})
	figures := found.GetQueue()
	d := preview.Doomed{VHost: q.VHost, Kind: losses.Queue, Name: q.Name}
	d.Count.Messages = figures.GetMessagesReady() + figures.GetMessagesDelayed()
	if set := svc.broker.SettingsOf(q); set.PurgesLetters && set.AtLeastOnce {
		d.Count.Messages += figures.GetMessagesDlx()
	}
	d.Count.Uncounted = figures.GetState() != adminv1.QueueState_QUEUE_STATE_RUNNING
	if !r.GetForever() {
		d.Undo = svc.undoAge(q)
	}
	return []preview.Doomed{d}, err
}

func (svc *previewService) doomedRetained(ctx context.Context, r *adminv1.PreviewRemovalRequest) (list []preview.Doomed, _ error) {
	_, byExchange, err := deletableRetained(ctx, svc.broker, r.GetVhost(), r.GetName())
	for name, n := range byExchange {
		list = append(list, preview.Doomed{VHost: r.GetVhost(), Kind: losses.Exchange, Name: name, Count: audit.Count{Messages: n}})
	}
	return list, err
}

func (svc *previewService) doomedKept(ctx context.Context, r *adminv1.PreviewRemovalRequest) ([]preview.Doomed, error) {
	access, name, err := svc.undo.open(ctx, r.GetVhost(), r.GetKeptKind(), r.GetName())
	if err != nil {
		return nil, err
	}
	if err := checkKept(access, auth.Read, name.Kind(), name.Object()); err != nil {
		return nil, err
	}
	found, err := svc.undo.ListKept(ctx, &adminv1.ListKeptRequest{Vhost: r.GetVhost(), Name: r.GetName()})
	d := preview.Doomed{VHost: r.GetVhost(), Kind: name.Place().Kind, Name: r.GetName()}
	for _, k := range found.GetKept() {
		if k.GetKind() == name.Kind() {
			d.Count.Messages += k.GetMessages()
		}
	}
	return []preview.Doomed{d}, err
}
