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
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Log is the durable side of this node's queues, with what it knew when it was opened; *store.Store is one.
type Log interface {
	block.Log
	// Recovered returns what was known of each queue when the log was opened, by queue id.
	Recovered() map[uint64]*block.Recovered
	// DropUnknown deletes in the background everything of those recovered queues of which known says false. It is called once,
	// before the queues are used.
	DropUnknown(known func(queue uint64) bool)
}

// Engine is a queue that this node leads, as the caller of this package has made it.
type Engine interface {
	Queue() *queue.Queue
}

// Options make Leaders. Functions must not be nil unless that is said.
type Options struct {
	Cluster *membership.Cluster
	Tasks   *tasks.Tasks
	// Store keeps the messages of the queues that this node leads.
	Store Log
	// NewEngine makes the engine of a queue that this node leads from now on. o says where its messages come from; the rest is for the caller to
	// add. It is called while a state takes effect, and must not wait.
	NewEngine func(q *meta.Queue, o queue.Options) Engine
	// Settled returns when it is clear whether a queue stays that its last consumer has left, or ctx ends.
	Settled func(ctx context.Context, queue uint64)
	// ForwardDeadLetters is as in handle.Options. May be nil.
	ForwardDeadLetters func(to queue.Handle, p *queue.Publication)
	// CloseConnections closes the connections of clients that match, because the node is being drained. It must not wait. May be nil.
	CloseConnections func(match func(id uint64, vhost, user string) bool, reason string)
	// Refuse has the server refuse new connections of clients, or take them again. It must not wait. May be nil.
	Refuse func(refuse bool)
	// Left is told that this node has left its cluster. It must not wait. May be nil.
	Left func(error)
	// CommitTimeout bounds a change of the metadata.
	CommitTimeout time.Duration
	// Effect is held while a state takes effect. NewEngine is called for replicated queues with it locked for reading.
	Effect *sync.RWMutex
	// ReplicaDir is where the logs of replicated queues are, and ReplicaMark the file that says that there are some.
	ReplicaDir, ReplicaMark string
	// PublishTimeout, ReplaceAfter, ScrubInterval and RecoveryWait are as in groups.Options.
	PublishTimeout, ReplaceAfter, ScrubInterval, RecoveryWait time.Duration
	Logger                                                    *slog.Logger
}

// Leaders knows which node leads each queue, has the queues that this node leads, and moves them. All methods are safe for concurrent use.
type Leaders struct {
	opts    Options
	log     *slog.Logger
	cluster *membership.Cluster
	tasks   *tasks.Tasks
	network *network.Network // nil: there are no other nodes
	links   *peer.Links      // to the others; nil without network
	service *peer.Service    // for links from the others; nil without network

	queues   registry
	sessions sessions
	arrivals arrivals
	replicas *groups.Groups // replicated queues
	endings  endings
	// converted has the index of the metadata at which a replicated queue came to its group, until its engine has begun.
	converted sync.Map

	// recovered is closed once this node has the queues that it led when it was stopped.
	recovered chan struct{}
	// stopping is set before the first engine stops.
	stopping atomic.Bool
	// draining keeps Drain and Resume of this node apart.
	draining sync.Mutex
	// rebalancing is held by the rebalance that runs on this node.
	rebalancing sync.Mutex
}

// New returns Leaders that have no queues before Recover. What they serve to the other nodes waits for that, or is refused.
func New(o Options) *Leaders {
	l := &Leaders{opts: o, log: o.Logger, cluster: o.Cluster, tasks: o.Tasks, network: o.Cluster.Network(), recovered: make(chan struct{})}
	l.queues = registry{led: make(map[uint64]*ledQueue), leaving: make(map[uint64]*ledQueue)}
	l.sessions = sessions{all: make(map[uint64]*used), opts: handle.Options{PublishTimeout: o.PublishTimeout, ForwardDeadLetters: o.ForwardDeadLetters, Waits: l.tasks.Context(),
		Logger: o.Logger}}
	l.sessions.opts.SetDefaults()
	l.arrivals = arrivals{cluster: o.Cluster, store: o.Store, byQueue: make(map[uint64]*arrival)}
	if l.network == nil {
		l.replicas = l.newReplicas()
		return l
	}
	l.service = peer.NewService(peer.ServiceOptions{
		Queue:    l.Led,
		Await:    l.AwaitLed,
		Session:  l.sessionOf,
		Settled:  o.Settled,
		Applied:  func() uint64 { return l.cluster.State().Index() },
		OnNotice: l.noticed,
		Logger:   l.log,
	})
	l.links = peer.NewLinks(peer.Options{
		Node: l.cluster.NodeID(),
		Dial: l.network.Dial,
		OnLink: func(node string, up bool) {
			if up { // who waits for the node finds its queues
				l.linked(node, up)
			}
			l.cluster.Linked(node, up)
			if !up {
				l.linked(node, up)
			}
			l.replicas.Linked(node, up)
		},
		OnNotice: l.noticed,
		Logger:   l.log,
	})
	l.replicas = l.newReplicas()
	l.network.OnStream(func(node string, c net.Conn) { _ = l.service.Serve(node, c) }) // it has logged why
	peerv1.RegisterMoveServiceServer(l.network.Server(), &moveService{leaders: l})
	return l
}

// Links returns the links to and from other nodes, for the Cluster; nil if there are no others.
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

// Recover starts the engines of the queues that this node leads by the state s, with the messages that the log has. It returns their number.
// NewEngine and what it needs must be ready.
func (l *Leaders) Recover(s *meta.State) (led int) {
	l.sessions.opts.Node, l.sessions.opts.Run = numberOf(l.cluster.NodeID()), l.cluster.Run().Incarnation
	// The metadata is the authority: what the log holds of other queues was deleted while this node was down, or its deletion
	// was cut off.
	recovered := l.opts.Store.Recovered()
	logs := l.arrivals.identify(recovered)
	l.opts.Store.DropUnknown(func(id uint64) bool {
		if known, ok := groups.Known(s, id); ok {
			return known
		}
		q := s.QueueByID(logs.queueOf(id))
		return q != nil && q.Leader == l.cluster.NodeID() && logs.of(q.ID) == id
	})
	for q := range s.AllQueues() {
		if q.Leader == l.cluster.NodeID() {
			log := logs.of(q.ID)
			found := recovered[log]
			if found == nil { // nothing is left, but consumers may have had messages
				found = new(block.Recovered)
			}
			l.start(q, source{log: log, recovered: found})
			led++
		}
	}
	l.replicas.Open(s)
	close(l.recovered)
	return led
}

// CancelWaits cuts off whoever waits for other nodes, or for what the cluster decides. It is for a node that has to go down, and does not wait.
func (l *Leaders) CancelWaits() {
	l.tasks.Cancel()
	if l.links != nil {
		l.links.CancelWaits()
		l.service.Stop() // others may hold queues of this node still
	}
}

// Stop ends all engines and leaves their messages in the log. No state takes effect any more.
func (l *Leaders) Stop() {
	l.stopping.Store(true)
	l.stopLeaving() // clients of other nodes may wait for them
	if l.service != nil {
		l.links.CancelWaits() // for what other nodes ask of queues that have moved on: the new leader may wait for this node in turn
		l.service.Close()     // what other nodes have and did not settle goes back to the engines
	}
	l.replicas.Close()
	l.stopEngines()
	l.endings.wait()
}

// Stopping says whether the engines are being stopped.
func (l *Leaders) Stopping() bool { return l.stopping.Load() }
