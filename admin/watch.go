package admin

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// watchService implements adminv1.WatchServiceServer.
type watchService struct {
	adminv1.UnsafeWatchServiceServer
	broker *cluster.Broker
	peers  *peers
	logs   *Logs // may be nil
	node   *nodeService

	watchers *atomic.Int64 // of the topology
}

// feed is a bounded queue for one reader. lagged is closed when it overflows.
type feed[T any] struct {
	items  chan T
	lagged chan struct{}
	once   sync.Once
	failed chan error // has the first failure
}

func newFeed[T any]() *feed[T] {
	return &feed[T]{items: make(chan T, watchBuffer), lagged: make(chan struct{}), failed: make(chan error, 1)}
}

// fail makes serve return err, unless that is nil.
func (f *feed[T]) fail(err error) {
	if err != nil {
		tasks.Offer(f.failed, err)
	}
}

// guarded returns work, changed so that a panic in it ends the feed.
func (f *feed[T]) guarded(work func()) func() {
	return func() { f.fail(guard(func() error { work(); return nil })) }
}

// put never blocks.
func (f *feed[T]) put(item T) {
	select {
	case f.items <- item:
	default:
		f.once.Do(func() { close(f.lagged) })
	}
}

// serve sends items until ctx ends or the reader lags. Ending the stream releases a blocked send.
func (f *feed[T]) serve(ctx context.Context, send func(T) error) error {
	done := make(chan struct{})
	defer close(done)
	go func() {
		for {
			select {
			case item := <-f.items:
				if err := guard(func() error { return send(item) }); err != nil {
					f.fail(err)
					return
				}
			case <-done:
				return
			}
		}
	}()
	select {
	case err := <-f.failed:
		return err
	case <-f.lagged:
		return status.Errorf(codes.ResourceExhausted, "the reader is too slow: %d items were waiting for it", cap(f.items))
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
}

// follow passes the streams of all other nodes to put, and reopens broken ones until ctx ends. It
// returns at once; done tracks its goroutines.
func follow[T any](ctx context.Context, p *peers, done *sync.WaitGroup,
	open func(context.Context, grpc.ClientConnInterface) (grpc.ServerStreamingClient[T], error), put func(*T)) {
	ctx = p.forPeer(ctx)
	for _, conn := range p.conns() {
		done.Go(func() {
			for ctx.Err() == nil {
				if stream, err := open(ctx, conn); err == nil {
					_ = paging.Each(stream.Recv, func(m *T) error { put(m); return nil })
				}
				tasks.Sleep(ctx, followPause)
			}
		})
	}
}

// followPause is the time between attempts to follow another node.
const followPause = time.Second

func (svc *watchService) WatchEvents(r *adminv1.WatchEventsRequest, stream grpc.ServerStreamingServer[adminv1.WatchEventsResponse]) error {
	if len(r.GetPatterns()) > 100 {
		return violation("patterns", "got %d, want at most 100", len(r.GetPatterns()))
	}
	ctx, cancel := context.WithCancel(stream.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer cancel()
	f := newFeed[*adminv1.WatchEventsResponse]()
	sub := svc.broker.Subscribe(watchBuffer)
	defer sub.Close()
	node := ownName(svc.broker)
	others.Go(f.guarded(func() {
		for {
			select {
			case e := <-sub.Events():
				if wantedEvent(r, &e) {
					f.put(&adminv1.WatchEventsResponse{Time: timestamppb.New(e.Time), Name: e.Name, Node: node, Details: fieldsOf(e.Details)})
				}
			case <-sub.Lagged():
				f.once.Do(func() { close(f.lagged) })
				return
			case <-ctx.Done():
				return
			}
		}
	}))
	if !r.GetLocalOnly() {
		follow(ctx, svc.peers, &others, func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[adminv1.WatchEventsResponse], error) {
			return adminv1.NewWatchServiceClient(conn).WatchEvents(ctx, &adminv1.WatchEventsRequest{Patterns: r.GetPatterns(), Vhost: r.GetVhost(), LocalOnly: true})
		}, f.put)
	}
	if err := begin(stream); err != nil {
		return err
	}
	return f.serve(ctx, stream.Send)
}

// begin sends the header, which tells the client that it will miss nothing from now on.
func begin(stream grpc.ServerStream) error { return stream.SendHeader(nil) }

func wantedEvent(r *adminv1.WatchEventsRequest, e *events.Event) bool {
	if v := r.GetVhost(); v != "" {
		if in, ok := e.Details.Get("vhost"); !ok || in.Str != v {
			return false
		}
	}
	return len(r.GetPatterns()) == 0 || slices.ContainsFunc(r.GetPatterns(), func(p string) bool {
		return topicMatch(strings.Split(p, "."), strings.Split(e.Name, "."))
	})
}

// topicMatch matches words against a pattern of words, * for one and # for any number.
func topicMatch(pattern, words []string) bool {
	for len(pattern) > 0 {
		if pattern[0] == "#" {
			for i := range len(words) + 1 {
				if topicMatch(pattern[1:], words[i:]) {
					return true
				}
			}
			return false
		}
		if len(words) == 0 || pattern[0] != "*" && pattern[0] != words[0] {
			return false
		}
		pattern, words = pattern[1:], words[1:]
	}
	return len(words) == 0
}

// Bounds of the interval of WatchRates.
const (
	defaultInterval = time.Second
	minInterval     = 100 * time.Millisecond
	maxInterval     = time.Hour
)

// WatchRates sends the first stats at once, without rates.
func (svc *watchService) WatchRates(r *adminv1.WatchRatesRequest, stream grpc.ServerStreamingServer[adminv1.WatchRatesResponse]) error {
	interval := defaultInterval
	if r.GetInterval() != nil {
		if interval = r.GetInterval().AsDuration(); interval < minInterval || interval > maxInterval {
			return violation("interval", "got %v, want %v to %v", interval, minInterval, maxInterval)
		}
	}
	ctx, cancel := context.WithCancel(stream.Context())
	var sampling sync.WaitGroup
	defer sampling.Wait()
	defer cancel()
	f := newFeed[*adminv1.WatchRatesResponse]()
	sampling.Go(f.guarded(func() {
		before := map[string]*adminv1.GetNodeStatusResponse{}
		for range tasks.Ticks(ctx.Done(), interval) {
			rates := svc.rates(ctx, r.GetLocalOnly(), before)
			if end, ok := ctx.Deadline(); ctx.Err() != nil || ok && len(rates.GetUnreachableNodes()) > 0 && time.Until(end) < minInterval {
				return // the other nodes had no time to answer
			}
			f.put(rates)
		}
	}))
	return f.serve(ctx, stream.Send)
}

// rates compares the nodes' current stats with before, which it updates.
func (svc *watchService) rates(ctx context.Context, localOnly bool, before map[string]*adminv1.GetNodeStatusResponse) *adminv1.WatchRatesResponse {
	out := &adminv1.WatchRatesResponse{Time: timestamppb.Now()}
	all := []*adminv1.GetNodeStatusResponse{svc.node.nodeStatus()}
	if !localOnly {
		var answers []*adminv1.GetNodeStatusResponse
		answers, out.UnreachableNodes = askPeers(ctx, svc.peers, adminv1.NewNodeServiceClient, adminv1.NodeServiceClient.GetNodeStatus,
			&adminv1.GetNodeStatusRequest{})
		all = append(all, answers...)
	}
	for _, now := range all {
		id := now.GetNode().GetId()
		out.Nodes = append(out.Nodes, ratesOf(before[id], now))
		before[id] = now
	}
	return out
}

// ratesOf computes rates from two samples of a node. before may be nil, or predate a restart.
func ratesOf(before, now *adminv1.GetNodeStatusResponse) *adminv1.NodeRates {
	out := &adminv1.NodeRates{
		Node: now.GetNode().GetName(), MessagesReady: now.GetMessagesReady(), MessagesUnacknowledged: now.GetMessagesUnacknowledged(),
		Objects: now.GetObjects(), MemoryUsedBytes: now.GetUsage().GetMemoryUsedBytes(), DiskFreeBytes: now.GetUsage().GetDiskFreeBytes(),
		Messages: now.GetMessages(),
	}
	var short []string
	for _, alarm := range now.GetAlarms() {
		short = append(short, alarm.GetResource())
	}
	out.Alarm = strings.Join(short, " & ")
	seconds := now.GetTime().AsTime().Sub(before.GetTime().AsTime()).Seconds()
	if before == nil || !before.GetStarted().AsTime().Equal(now.GetStarted().AsTime()) || seconds <= 0 {
		return out
	}
	rate := func(old, new uint64) float64 { return float64(max(new, old)-old) / seconds }
	m, n := before.GetMessages(), now.GetMessages()
	out.PublishRate = rate(m.GetPublished(), n.GetPublished())
	out.ConfirmRate = rate(m.GetConfirmed(), n.GetConfirmed())
	out.DeliverRate = rate(m.GetDelivered()+m.GetGot(), n.GetDelivered()+n.GetGot())
	out.AckRate = rate(m.GetAcknowledged(), n.GetAcknowledged())
	out.UnroutableRate = rate(m.GetDropped()+m.GetReturned(), n.GetDropped()+n.GetReturned())
	out.ReceiveRate = rate(before.GetReceivedBytes(), now.GetReceivedBytes())
	out.SendRate = rate(before.GetSentBytes(), now.GetSentBytes())
	return out
}

// WatchLogs sends the past lines of all nodes in order of time, and new ones as they arrive.
func (svc *watchService) WatchLogs(r *adminv1.WatchLogsRequest, stream grpc.ServerStreamingServer[adminv1.WatchLogsResponse]) error {
	if svc.logs == nil {
		return notHere("this node keeps no log lines")
	}
	level := slog.LevelInfo
	if r.GetLevel() != "" {
		if err := level.UnmarshalText([]byte(r.GetLevel())); err != nil {
			return violation("level", "got %q, want debug, info, warn or error", r.GetLevel())
		}
	}
	if r.GetTail() > keptLines {
		return violation("tail", "got %d, want at most %d", r.GetTail(), keptLines)
	}
	ctx, cancel := context.WithCancel(stream.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer cancel()
	node := ownName(svc.broker)
	send := func(m *adminv1.WatchLogsResponse) error {
		m = proto.CloneOf(m) // all watchers share this node's lines
		m.Node = cmp.Or(m.Node, node)
		return stream.Send(m)
	}
	var f *feed[*adminv1.WatchLogsResponse]
	if !r.GetNoFollow() {
		f = newFeed[*adminv1.WatchLogsResponse]()
		defer svc.logs.unwatch(f)
	}
	past := append(svc.logs.watch(int(r.GetTail()), level, f), svc.pastLogs(ctx, r)...)
	slices.SortStableFunc(past, earlierLine)
	sent := make(map[lineID]bool)
	for _, l := range past {
		sent[idOfLine(l)] = true
		if err := send(l); err != nil {
			return err
		}
	}
	if r.GetNoFollow() {
		return nil
	}
	if r.GetTail() == 0 {
		if err := begin(stream); err != nil {
			return err
		}
	}
	if !r.GetLocalOnly() {
		follow(ctx, svc.peers, &others, func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[adminv1.WatchLogsResponse], error) {
			return adminv1.NewWatchServiceClient(conn).WatchLogs(ctx, &adminv1.WatchLogsRequest{Level: r.GetLevel(), Tail: r.GetTail(), LocalOnly: true})
		}, func(l *adminv1.WatchLogsResponse) {
			if !sent[idOfLine(l)] { // the second tail has what was logged since the first
				f.put(l)
			}
		})
	}
	return f.serve(ctx, send)
}

type lineID struct {
	node, message string
	nanos         int64
}

func idOfLine(l *adminv1.WatchLogsResponse) lineID {
	return lineID{l.GetNode(), l.GetMessage(), l.GetTime().AsTime().UnixNano()}
}

// pastLogs returns the other nodes' past lines.
func (svc *watchService) pastLogs(ctx context.Context, r *adminv1.WatchLogsRequest) []*adminv1.WatchLogsResponse {
	if r.GetLocalOnly() || r.GetTail() == 0 {
		return nil
	}
	answers, _ := gather(ctx, svc.peers, func(ctx context.Context, conn grpc.ClientConnInterface) (list []*adminv1.WatchLogsResponse, err error) {
		lines, err := adminv1.NewWatchServiceClient(conn).WatchLogs(ctx, &adminv1.WatchLogsRequest{Level: r.GetLevel(), Tail: r.GetTail(),
			NoFollow: true, LocalOnly: true})
		if err != nil {
			return nil, err
		}
		return list, paging.Each(lines.Recv, func(m *adminv1.WatchLogsResponse) error { list = append(list, m); return nil })
	})
	return slices.Concat(answers...)
}
