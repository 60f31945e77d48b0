package leadership

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
	"github.com/brokerd/brokerd/cluster/leadership/peer"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/share"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Log is the durable storage of this node's queues. *store.Store implements it.
type Log interface {
	block.Log
	// Recovered returns the log's content at startup, by queue id.
	Recovered() map[uint64]*block.Recovered
	// DropUnknown deletes, in the background, the recovered queues for which known returns false.
	// It is called once, before the queues are used.
	DropUnknown(known func(queue uint64) bool)
	// Erase deletes one recovered queue at once, so that its id can be used again.
	Erase(queue uint64) error
}

// Engine is the caller's wrapper around a running queue; see Options.NewEngine.
type Engine interface {
	// Running returns a *queue.Queue, unless the queue is a stream.
	Running() groups.Engine
	// Use returns how many messages it has accepted and delivered, and about how many bytes it holds.
	Use() (messages uint64, bytes int64)
}

// Host is the part of cluster.Host that a drain or a leave needs.
type Host interface {
	CloseConnections(match func(id uint64, vhost, user string) bool, reason error)
	Refuse(refuse bool)
	Draining(context.Context)
	Removed(error)
}

// Options configure Leaders. Functions are required unless stated otherwise.
type Options struct {
	Cluster *membership.Cluster
	Tasks   *tasks.Tasks
	Host    Host
	Groups  groups.Settings
	// Store keeps the messages of the queues that this node leads.
	Store Log
	// NewEngine creates the engine of a queue that this node now leads. o describes its storage,
	// and NewEngine fills in the rest. It is called while a metadata change is applied and must not
	// block.
	NewEngine func(q *meta.Queue, o queue.Options) Engine
	// Settled waits until a pending auto-delete of the queue is decided, or ctx ends.
	Settled func(ctx context.Context, queue uint64)
	// ForwardDeadLetters is as in handle.Options. May be nil.
	ForwardDeadLetters func(to queue.Handle, p *queue.Publication)
	// Deletion is as in groups.Options.
	Deletion func(*meta.Queue) meta.DeleteQueue
	// MaxAge is as in peer.Options.
	MaxAge func(stream uint64) (millis int64, ok bool)
	// CommitTimeout bounds a change of the metadata.
	CommitTimeout time.Duration
	// NoMoves refuses the requests of other nodes to move or convert queues.
	NoMoves bool
	// CallTimeout is as in handle.Options.
	CallTimeout time.Duration
	// Budget is as in handle.Options and peer.Options.
	Budget *budget.Budget
	// FixedPublishTimeout keeps an outage from extending Groups.PublishTimeout.
	FixedPublishTimeout bool
	// OnLoss, if set, is told of the messages of a queue that count for Losses. It must not block.
	OnLoss func(q *meta.Queue, messages int, cause string)
	// ReturnTimeout is as in peer.ServiceOptions.
	ReturnTimeout time.Duration
	// Effect is write-locked while a metadata change is applied. Leaders read-locks it to call
	// NewEngine for a quorum queue.
	Effect *sync.RWMutex
	// ReplicaDir and ReplicaMark are Dir and Mark of groups.Options.
	ReplicaDir, ReplicaMark string
	Machine                 machine.Machine
	Logger                  *slog.Logger
}

// Leaders owns the engines and handles of a node and moves queues between nodes. It is safe for
// concurrent use.
type Leaders struct {
	opts    Options
	log     *slog.Logger
	cluster *membership.Cluster
	tasks   *tasks.Tasks
	network *network.Network // nil on a standalone node
	links   *peer.Links      // outgoing links; nil without network
	service *peer.Service    // incoming links; nil without network

	queues   registry
	handles  handles
	arrivals arrivals
	replicas *groups.Groups // quorum queues
	deferred deferredCalls
	// converted maps a queue id to the metadata index at which the queue entered its group, until
	// its engine resumes.
	converted sync.Map

	refused, unreceived lossCounter // see Losses

	// recovered is closed when Recover has finished.
	recovered chan struct{}
	// closing is set by PrepareStop.
	closing atomic.Bool
	// stopping is set before the first engine stops.
	stopping atomic.Bool
	// draining serializes Drain, Resume and depart.
	draining  tasks.Mutex
	balancing balancing
	// stuckTime is the constant of that name, except in tests.
	stuckTime time.Duration

	uncheckedStates int // see checkedPerState; only Review uses it
}

// New returns Leaders without any queues. Requests from other nodes wait or fail until Recover.
func New(o Options) *Leaders {
	l := &Leaders{opts: o, log: o.Logger, cluster: o.Cluster, tasks: o.Tasks, network: o.Cluster.Network(), recovered: make(chan struct{})}
	l.stuckTime = stuckTime
	l.queues = registry{led: make(map[uint64]*ledQueue), leaving: make(map[uint64]*ledQueue)}
	l.handles = handles{all: make(map[uint64]*usedQueue), opts: handle.Options{PublishTimeout: o.Groups.PublishTimeout, ForwardDeadLetters: o.ForwardDeadLetters, Waits: l.tasks.Context(),
		CallTimeout: o.CallTimeout, Logger: o.Logger}}
	l.handles.opts.Recounts = func() bool { return o.Cluster.State().Knows(meta.FeatureRecounts) }
	l.handles.opts.Budget, l.handles.opts.Patience = o.Budget, l.patience
	l.handles.opts.OnRefused = l.counting(&l.refused, "published messages were dropped or nacked: their queue cannot be reached")
	l.handles.opts.Clock = o.Cluster.Clock()
	l.handles.opts.SetDefaults()
	l.arrivals = arrivals{cluster: o.Cluster, store: o.Store, byQueue: make(map[uint64]*arrival)}
	if l.network == nil {
		l.replicas = l.newReplicas()
		return l
	}
	l.service = peer.NewService(peer.ServiceOptions{
		Budget:   o.Budget,
		Clock:    l.cluster.Clock(),
		Queue:    l.Led,
		Await:    l.AwaitLed,
		Handle:   l.handleOf,
		Settled:  o.Settled,
		Closing:  l.closes,
		Applied:  func() uint64 { return l.cluster.State().Index() },
		OnNotice: l.noticed,
		Logger:   l.log,

		Outages:       l.cluster,
		ReturnTimeout: o.ReturnTimeout,
		OnUnreceived:  l.counting(&l.unreceived, "deliveries with automatic acknowledgement may be lost: their consumer has not returned"),
		Share: func(id uint64) share.Holding {
			s := l.cluster.State()
			if q := s.QueueByID(id); q != nil && o.Budget != nil && upgrade.MemoryShares.In(s) {
				return share.Holding{Pool: &o.Budget.Relayed, Tenant: s.TenantOf(q)}
			}
			return share.Holding{}
		},
	})
	l.links = peer.NewLinks(peer.Options{
		Budget: o.Budget,
		Clock:  l.cluster.Clock(),
		Node:   l.cluster.NodeID(),
		Dial:   l.network.Dial,
		MaxAge: o.MaxAge,
		OnLink: func(node string, up bool) {
			if up { // first, so that the node's queues are usable once it counts as reachable
				l.linked(node, up)
			}
			l.cluster.Linked(node, up)
			if !up {
				l.linked(node, up)
			}
			l.replicas.Linked(node, up)
		},
		Logger: l.log,
	})
	l.replicas = l.newReplicas()
	// Serve logs why a link has ended.
	l.network.OnStream(func(node string, c net.Conn) { _ = l.service.Serve(node, c) })
	peerv1.RegisterMoveServiceServer(l.network.Server(), &moveService{leaders: l})
	return l
}

// Links returns the links to and from other nodes, or nil on a standalone node.
func (l *Leaders) Links() membership.Links {
	if l.network == nil {
		return nil
	}
	return links{l.links, l.service}
}

// links implements membership.Links.
type links struct {
	*peer.Links
	service *peer.Service
}

func (l links) Serves(node string) bool { return l.service.Serves(node) }

func (l links) Close() {
	l.Links.Close()
	l.service.Close()
}

// Recover starts the engines of the classic queues that this node leads in s, with their stored
// messages, and returns their number. It also opens the groups. Options.NewEngine must be ready for
// use. Errors: ErrOldMetadata, unless the file consent exists.
func (l *Leaders) Recover(s *meta.State, consent string) (led int, _ error) {
	l.handles.opts.Node, l.handles.opts.Run = numberOf(l.cluster.NodeID()), l.cluster.Run().Incarnation
	recovered := l.opts.Store.Recovered()
	logs := l.arrivals.identify(recovered)
	if err := l.checkKnown(s, recovered, logs, consent); err != nil {
		return 0, err
	}
	// Any other queue in the log was deleted while this node was down, or its deletion was interrupted.
	l.opts.Store.DropUnknown(func(id uint64) bool {
		if queue, ok := groups.QueueOf(id); ok {
			// The group's log decides which data is valid. The queue may be moving into the group. If it
			// was deleted, a member counts a missing block as damage until its log drops the queue.
			return s.QueueOrShelf(queue) != nil || groups.HasMember(s, id, l.cluster.NodeID())
		}
		q := s.QueueOrShelf(logs.queueOf(id))
		return q != nil && q.Leader == l.cluster.NodeID() && logs.of(q.ID) == id
	})
	for q := range s.QueuesWithRecords() {
		if q.Leader == l.cluster.NodeID() {
			log := logs.of(q.ID)
			found := recovered[log]
			if found == nil { // empty but not new: consumers may have received messages
				found = new(block.Recovered)
			}
			l.start(q, source{log: log, recovered: found})
			found.Blocks = nil // the engine keeps them in less memory
			led++
		}
	}
	l.replicas.Open(s)
	close(l.recovered)
	return led, nil
}

// Recovered reports whether Recover has finished.
func (l *Leaders) Recovered() bool { return tasks.Closed(l.recovered) }

// CancelWaits aborts all waits for other nodes and for the metadata, for a forced shutdown. It does
// not block.
func (l *Leaders) CancelWaits() {
	l.tasks.Cancel()
	if l.links != nil {
		l.links.CancelWaits()
		l.service.Stop() // other nodes may have paused queues here
	}
}

// PrepareStop makes the new consumers of this node's classic queues wait as if the node had stopped.
// The caller sends its clients away next, and must call Stop within seconds.
func (l *Leaders) PrepareStop() { l.closing.Store(true) }

// closes implements peer.ServiceOptions.Closing.
func (l *Leaders) closes(id uint64) (closing, forGood bool) {
	if !l.closing.Load() {
		return false, false
	}
	q := l.cluster.State().QueueByID(id)
	closing = q != nil && q.Group == 0 && q.Leader == l.cluster.NodeID()
	return closing, closing && !q.Durable
}

// Stop stops all engines and leaves their messages in the log. No metadata change may be applied
// afterwards.
func (l *Leaders) Stop() {
	l.stopping.Store(true)
	l.stopLeaving() // clients of other nodes may wait for them
	if l.service != nil {
		// Abort calls forwarded to a new leader, which may in turn be waiting for this node.
		l.links.CancelWaits()
		l.service.Close() // requeues the unsettled deliveries of other nodes
	}
	l.replicas.Close()
	l.stopEngines()
	l.deferred.wait()
}

// Stopping reports whether Stop has been called.
func (l *Leaders) Stopping() bool { return l.stopping.Load() }
