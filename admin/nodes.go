package admin

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/memoryuse"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// nodeService implements adminv1.NodeServiceServer.
type nodeService struct {
	adminv1.UnsafeNodeServiceServer
	broker       *cluster.Broker
	amqp         *frontend.Server
	host         Host
	log          *slog.Logger
	started      time.Time
	meter        *rates.Meter
	peers        *peers
	sampler      *sampler
	departures   *departures
	logins       *loginBase
	announced    *atomic.Pointer[time.Time]                      // see stopAnnounced
	control      func(context.Context, adminv1.NodeAction) error // see Options
	applyPlugins func(context.Context) error                     // see Options
}

func (svc *nodeService) GetNodeStatus(ctx context.Context, r *adminv1.GetNodeStatusRequest) (*adminv1.GetNodeStatusResponse, error) {
	if out, done, err := forward(ctx, svc.peers, r.GetNode(), adminv1.NodeServiceClient.GetNodeStatus, r); done {
		return out, err
	}
	out := svc.nodeStatus()
	out.Rates, out.History = svc.meter.OfNode(r.GetWithHistory())
	if r.GetWithHistory() {
		out.LostHistories = svc.meter.LostHistories()
	}
	out.CommandLinesAdopted = new(svc.broker.Adopted(upgrade.CommandLines))
	out.StopAnnounced = svc.stopAnnounced()
	out.MessageSizes = sizesOf(svc.amqp.Sizes())
	return out, nil
}

// sizesOf counts the messages in each bucket of a cumulative histogram.
func sizesOf(sizes *frontend.Sizes) map[uint64]uint64 {
	total, _, below := sizes.Buckets()
	counts, smaller := make(map[uint64]uint64), uint64(0)
	for _, bound := range slices.Sorted(maps.Keys(below)) {
		counts[uint64(bound)], smaller = below[bound]-smaller, below[bound]
	}
	counts[math.MaxUint64] = total - smaller
	return counts
}

func (svc *nodeService) nodeStatus() *adminv1.GetNodeStatusResponse {
	u, st, all := svc.host.Usage(), svc.amqp.Stats(), svc.sampler.census()
	out := &adminv1.GetNodeStatusResponse{
		Uptime: durationpb.New(time.Since(svc.started)), Started: timestamppb.New(svc.started),
		Platform: runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH, Pid: int64(os.Getpid()), DataDir: svc.host.DataDir(),
		Usage: usageOf(&u), Objects: svc.sampler.objects(), Messages: rates.Message(st.Messages), ReceivedBytes: st.BytesRead, SentBytes: st.BytesWritten,
		Time: timestamppb.New(svc.broker.Cluster().Clock().Time()), ClockSkew: durationpb.New(svc.broker.Cluster().Clock().Skew()),
		Churn: churnOf(&st, svc.broker.Stats(), &u), Quorum: quorumCounts(svc.broker),
	}
	out.Objects.Queues, out.MessagesReady, out.MessagesUnacknowledged, out.MessagesDlx = all.queues, all.ready, all.unacked, all.deadLetters
	out.MessagesDelayed, out.ClusterRole = all.delayed, adminv1.StandbyRole(svc.broker.State().Pairing().Role)
	out.Usage.QuorumMessageMemoryBytes = all.quorumMemory
	out.Usage.InputMemoryBytes = svc.amqp.Budget().Stats().Bytes
	out.Usage.StackBytes, out.Usage.UnusedHeapBytes = memoryuse.Runtime()
	out.Logins, out.AuthMechanisms = svc.loginCounts(false, &u), u.Mechanisms
	out.LogFile = text(u.LogFile)
	out.LikeRabbitmq = svc.broker.Admin().ToolsLikeRabbitMQ()
	if out.LikeRabbitmq && u.Plugins != nil {
		out.Plugins = &adminv1.PluginList{File: text(u.Plugins.File)}
		for _, name := range u.Plugins.Names {
			out.Plugins.Names = append(out.Plugins.Names, text(name))
		}
	}
	for _, n := range nodesOf(svc.broker) {
		if n.GetAsked() {
			out.Node = n
		}
	}
	out.Alarms = alarmsOf(svc.broker, out.GetNode().GetName())
	for _, l := range svc.host.Listeners() {
		out.Listeners = append(out.Listeners, &adminv1.Listener{Protocol: l.Protocol, Address: l.Address})
	}
	for _, c := range svc.host.Certificates() {
		out.Certificates = append(out.Certificates, &adminv1.Certificate{Listener: c.Section, Subject: text(c.Subject), Expires: timestamppb.New(c.Expires)})
	}
	return out
}

func usageOf(u *Usage) *adminv1.NodeUsage {
	n := func(v int64) uint64 { return uint64(max(v, 0)) }
	return &adminv1.NodeUsage{
		MemoryUsedBytes: n(u.Memory), MemoryLimitBytes: n(u.MemoryLimit), MessageMemoryBytes: n(u.MessageMemory),
		DiskFreeBytes: n(u.DiskFree), DiskMinFreeBytes: n(u.DiskMin), StoreBytes: n(u.Store), FdsUsed: n(u.FDs), FdsLimit: n(u.MaxFDs),
		Goroutines: uint64(runtime.NumGoroutine()), Processors: uint64(runtime.GOMAXPROCS(0)),
	}
}

func churnOf(st *frontend.Stats, f cluster.Stats, u *Usage) *adminv1.Churn {
	return &adminv1.Churn{ConnectionsOpened: st.ConnectionsOpened, ConnectionsClosed: st.ConnectionsClosed, ChannelsOpened: st.ChannelsOpened,
		ChannelsClosed: st.ChannelsClosed, QueuesDeclared: st.QueuesDeclared, QueuesCreated: f.QueuesCreated, QueuesDeleted: f.QueuesDeleted,
		DiskReads: uint64(u.DiskReads), DiskWrites: uint64(u.DiskWrites)}
}

func (svc *nodeService) GetEnvironment(ctx context.Context, r *adminv1.GetEnvironmentRequest) (*adminv1.GetEnvironmentResponse, error) {
	if out, done, err := forward(ctx, svc.peers, r.GetNode(), adminv1.NodeServiceClient.GetEnvironment, r); done {
		return out, err
	}
	out := &adminv1.GetEnvironmentResponse{}
	for _, s := range svc.host.Settings() {
		out.Settings = append(out.Settings, settingOf(&s))
	}
	return out, nil
}

// DrainNode runs on the node to be drained.
func (svc *nodeService) DrainNode(r *adminv1.DrainNodeRequest, stream grpc.ServerStreamingServer[adminv1.DrainNodeResponse]) error {
	conn, err := svc.peers.find(r.GetNode())
	if err != nil {
		return toStatus(err)
	}
	if conn != nil {
		steps, err := adminv1.NewNodeServiceClient(conn).DrainNode(svc.peers.forPeer(stream.Context()), r)
		if err != nil {
			return err
		}
		if err := paging.Each(steps.Recv, stream.Send); err != nil {
			return err
		}
		for _, warning := range steps.Trailer()[adminv1.WarningTrailer] {
			warn(stream.Context(), warning)
		}
		return nil
	}
	if problem := svc.host.StartProblem(); problem != nil { // a drain usually precedes a restart
		warn(stream.Context(), text(fmt.Sprintf("node '%s' would not start again: %s", ownName(svc.broker), doctor.OneLine(problem))))
	}
	if err := svc.departures.awaitDrainable(actor(stream.Context()), r, stream.Send); err != nil {
		return toStatus(err)
	}
	if err = svc.drain(stream.Context(), r.GetKeepQueues(), stream.Send); err != nil && svc.broker.Cluster().Draining(svc.broker.NodeID()) {
		if err := svc.departures.dropClaim(stream.Context()); err != nil {
			svc.log.Warn("the node counts as drained until it is resumed", "error", err, "remedy", resumeCommand(svc.broker))
		}
	}
	return err
}

// drainTell is the interval between progress reports.
const drainTell = 200 * time.Millisecond

// drain drains this node, and reports how many queues have moved.
func (svc *nodeService) drain(ctx context.Context, keepQueues bool, send func(*adminv1.DrainNodeResponse) error) error {
	led := func() (n uint64) {
		for q := range svc.broker.State().Queues() {
			if q.Leader == svc.broker.NodeID() && !q.Exclusive {
				n++
			}
		}
		return n
	}
	total, drain := led(), svc.broker.Leaders().Drain
	if keepQueues {
		total, drain = 0, svc.broker.Leaders().DrainInPlace
	}
	if err := send(&adminv1.DrainNodeResponse{Step: "the drain begins", Total: total}); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- guard(func() error { return drain(actor(ctx)) }) }()
	moved := func() uint64 { return total - min(total, led()) }
	tick := time.NewTicker(drainTell)
	defer tick.Stop()
	var broken error
	for told := uint64(0); ; {
		select {
		case err := <-ended:
			if err := cmp.Or(broken, toStatus(err)); err != nil {
				return err
			}
			return send(&adminv1.DrainNodeResponse{Step: "the node is drained", Done: moved(), Total: total})
		case <-tick.C:
			if n := moved(); n != told && broken == nil {
				told = n
				broken = send(&adminv1.DrainNodeResponse{Step: "queues move to other nodes", Done: n, Total: total})
			}
		}
	}
}

func (svc *nodeService) ResumeNode(ctx context.Context, r *adminv1.ResumeNodeRequest) (*adminv1.ResumeNodeResponse, error) {
	if out, done, err := forward(ctx, svc.peers, r.GetNode(), adminv1.NodeServiceClient.ResumeNode, r); done {
		return out, err
	}
	return &adminv1.ResumeNodeResponse{}, toStatus(svc.broker.Leaders().Resume(actor(ctx)))
}

func (svc *nodeService) AdjustNode(ctx context.Context, r *adminv1.AdjustNodeRequest) (*adminv1.AdjustNodeResponse, error) {
	if out, done, err := forward(ctx, svc.peers, r.GetNode(), adminv1.NodeServiceClient.AdjustNode, r); done {
		return out, err
	}
	if len(r.GetSettings()) > 0 {
		if err := svc.host.Adjust(r.GetSettings()); err != nil {
			return nil, violation("settings", "%v", err)
		}
	}
	if r.RefuseClients != nil {
		svc.amqp.Refuse(r.GetRefuseClients())
	}
	out := &adminv1.AdjustNodeResponse{RefuseClients: svc.amqp.Refusing()}
	for _, s := range svc.host.Settings() {
		if s.Live {
			out.Settings = append(out.Settings, settingOf(&s))
		}
	}
	return out, nil
}

func settingOf(s *Setting) *adminv1.Setting {
	return &adminv1.Setting{Key: s.Key, Value: text(s.Value), DefaultValue: s.Default, Help: s.Help}
}

// resumeCommand names this node, because the operator may be connected to another.
func resumeCommand(b *cluster.Broker) shell.Command {
	return shell.Offer(b.ClusterID(), "nodes resume", b.Cluster().NodeName(b.NodeID()))
}
