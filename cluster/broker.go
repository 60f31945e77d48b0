package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Options make a Broker.
type Options struct {
	// NodeID names this node for ever; Meta.NodeID is set to it.
	NodeID string
	// ClusterName is what [Broker.ClusterName] returns instead of the name of a node, if it is not empty.
	ClusterName string
	// Meta configures the metadata group. OnApply belongs to the Broker.
	Meta meta.Options
	// Store keeps the messages of the queues that this node leads. The Broker does not close it. It must not be nil.
	Store leadership.Log
	// ReplicaDir is where the logs of replicated queues are; a part of Meta.Dir if it is empty.
	ReplicaDir string
	// LastRun is the last number that NoteRun was given for this node's data, 0 if that is not known. NoteRun is called before a run of the
	// node begins, and keeps its number with the data. May be nil.
	LastRun uint64
	NoteRun func(run uint64) error
	// Memory is the node's budget for messages in memory; a default one if nil.
	Memory *queue.Memory
	// LoopbackUsers may only log in from this machine.
	LoopbackUsers []string
	// CommitTimeout bounds how long a client waits for a change of the metadata; 10 s if 0.
	CommitTimeout time.Duration
	// CloseConnections closes the client connections of this node that match, with 320 and the given explanation, because their
	// vhost or user was deleted, or the cluster took the node for dead and has deleted their exclusive queues. id is what the
	// connection was opened with. It is called while that takes effect: it must not wait, nor call the Broker. Connections that are
	// still being opened are seen by Access.Revoked. May be nil.
	CloseConnections func(match func(id uint64, vhost, user string) bool, reason string)
	// Refuse has the server refuse new connections of clients while the node is being drained, or take them again. It must not wait. May
	// be nil.
	Refuse func(refuse bool)
	// Network connects this node with others; nil for a node that stays alone. The Broker registers its services, serves it and
	// closes it.
	Network *network.Network
	// Formation says how a node without metadata finds its cluster.
	Formation membership.Formation
	// Node is what the other nodes are told of this one: DisplayName, AMQP, Admin, HTTP, Release. See membership.Cluster.Describe.
	Node meta.Node
	// NodeTimeout is after how long without a link a node counts as down; 5 s if 0.
	NodeTimeout time.Duration
	// Balanced spreads the leaders of new queues over the nodes, unless they say otherwise.
	Balanced bool
	// DefaultQueueType is that of queues for which neither their declaration nor their vhost names one; empty stands for classic.
	DefaultQueueType string
	// RequeueToBack has quorum queues without a delivery limit requeue behind their ready messages.
	RequeueToBack bool
	// GroupSize is how many nodes have a copy of a quorum queue that does not say it; DefaultGroupSize if 0.
	GroupSize int
	// PublishTimeout is how long a publication waits for a leader of its quorum queue before it is refused; 30 s if 0.
	PublishTimeout time.Duration
	// CallTimeout is how long a call to a queue, such as a purge, waits for a leader; 10 s if 0.
	CallTimeout time.Duration
	// ReplaceAfter is how long a member of quorum queues cannot be reached until another node takes its place, if there is one; 0 stands for never.
	ReplaceAfter time.Duration
	// RosterFile lists the other nodes, so that lost metadata can be fetched from them. It is outside
	// of Meta.Dir; "" stands for none.
	RosterFile string
	// Needed says why a node that is down cannot be removed now, "" if it can. May be nil.
	Needed func(ctx context.Context, node string) string
	// ScrubInterval and RecoveryWait are as in groups.Options.
	ScrubInterval, RecoveryWait time.Duration
	// Opened is called with the Broker before it is open, for those who need ClusterID meanwhile. May be nil.
	Opened func(*Broker)
	// Removed is told that this node is no member of its cluster any more, with nil if it was asked to leave (Leaders.Leave), with ErrRemoved if
	// it was removed while it was cut off. It takes part in nothing any more and must be closed. It may be called again, and must not
	// wait. May be nil.
	Removed func(error)
	// Alarmed is told what the nodes of the cluster are short of whenever that may have changed: sorted, empty for nothing. It must
	// not wait. May be nil.
	Alarmed func(names []string)
	// DeliverReply hands a message from another node to the consumer of direct replies with that name here. record is as
	// block.Parse reads it. It must not wait. May be nil.
	DeliverReply func(vhost string, name, record, tail []byte)
	// HasReply says whether a consumer of direct replies with that name is here. It must not wait. May be nil.
	HasReply func(vhost string, name []byte) bool
	// LogExchange, if not nil, publishes the log as messages. The Broker starts and stops it.
	LogExchange *events.Log
	// Logger is slog.Default() if nil.
	Logger *slog.Logger
}

// Broker is this node's part of the cluster. All methods are safe for concurrent use.
type Broker struct {
	opts     Options
	log      *slog.Logger
	cluster  *membership.Cluster
	leaders  *leadership.Leaders
	engines  engines // of leaders
	finder   finder
	deleter  deleter
	users    *auth.Users
	backends auth.Chain
	usage    *usage
	events   *events.Publisher
	sender   *republish.Sender
	admin    nameLocks
	stats    stats
	owners   sync.Map // has the ids of open connections that may have exclusive queues
	turns    queue.Turns

	// mu is held while a new state takes effect, and read-locked by whoever needs the state and the engines to fit.
	mu      sync.RWMutex
	running bool // states take effect on engines and routes
	// policies changes with the state, under mu.
	policies policies
	routes   routes
	types    *typeReview

	applying atomic.Pointer[meta.State] // State, or the one that takes effect just now
	routing  routing.Table
	// routed is closed once routing shows the state that the node started with.
	routed chan struct{}

	// tasks are what runs in the background.
	tasks *tasks.Tasks
}

// Open starts this node: the metadata, a new run of the node (what its earlier runs owned is dropped), and an engine for
// each queue that it leads, with the messages that the log has. ctx bounds the start only.
func Open(ctx context.Context, o Options) (*Broker, error) {
	if o.NodeID == "" || o.Store == nil {
		return nil, errors.New("cluster: a broker needs a node id and a store")
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.CommitTimeout == 0 {
		o.CommitTimeout = 10 * time.Second
	}
	if o.NodeTimeout == 0 {
		o.NodeTimeout = 5 * time.Second
	}
	if o.GroupSize == 0 {
		o.GroupSize = DefaultGroupSize
	}
	if o.Memory == nil {
		o.Memory = queue.NewMemory(0, 0)
	}
	if o.ReplicaDir == "" {
		o.ReplicaDir = filepath.Join(o.Meta.Dir, "replicas")
	}
	b := &Broker{opts: o, log: o.Logger, types: newTypeReview(), routed: make(chan struct{}),
		tasks: tasks.New()}
	b.policies.log, b.policies.requeueToBack = b.log, b.opts.RequeueToBack
	b.routes.broker = b
	o.Meta.NodeID = o.NodeID
	o.Meta.OnApply = b.apply
	o.Meta.ScrubInterval = o.ScrubInterval
	mark := filepath.Join(o.Meta.Dir, "has-replicas")
	if o.Meta.Logger == nil {
		o.Meta.Logger = o.Logger
	}
	b.cluster = membership.New(membership.Options{
		NodeID: o.NodeID, Meta: o.Meta, Tasks: b.tasks, Network: o.Network, Formation: o.Formation, Node: o.Node,
		RosterFile: o.RosterFile, ReplicaMark: mark, Needed: o.Needed,
		LastRun: o.LastRun, NoteRun: o.NoteRun, CommitTimeout: o.CommitTimeout, NodeTimeout: o.NodeTimeout,
		Removed: o.Removed, Alarmed: o.Alarmed, NamesActors: func() bool { return b.events.Listening() }, Logger: o.Logger,
		Linked:  func(node string, up bool) { b.usage.linked(node, up) },
		Noticed: b.noticed,
	})
	b.users = auth.NewUsers(b.cluster.State, b.readIndex)
	b.backends.Append(b.users)
	b.usage = newUsage(b.cluster)
	b.leaders = leadership.New(leadership.Options{
		Cluster: b.cluster, Tasks: b.tasks, Store: o.Store, NewEngine: b.newEngine, Settled: b.deleter.settled, ForwardDeadLetters: b.forwardDeadLetters,
		CloseConnections: o.CloseConnections, Refuse: o.Refuse, Left: o.Removed, CommitTimeout: o.CommitTimeout, Logger: o.Logger,
		Effect: &b.mu, ReplicaDir: o.ReplicaDir, ReplicaMark: mark, PublishTimeout: o.PublishTimeout, ReplaceAfter: o.ReplaceAfter,
		ScrubInterval: o.ScrubInterval, RecoveryWait: o.RecoveryWait, CallTimeout: o.CallTimeout,
	})
	b.engines = engines{b.leaders}
	b.finder = finder{cluster: b.cluster, engines: b.engines, tasks: b.tasks, timeout: o.CommitTimeout, effect: &b.mu}
	b.deleter = deleter{finder: &b.finder, tasks: b.tasks, log: b.log}
	b.events = b.newEvents()
	b.openExchangeFeatures()
	if o.Network != nil {
		peerv1.RegisterReplyServiceServer(o.Network.Server(), &replyServer{broker: b})
	}
	if o.Opened != nil {
		o.Opened(b)
	}
	if err := b.open(ctx); err != nil {
		b.tasks.Cancel()
		ctx := context.WithoutCancel(ctx)
		return nil, errors.Join(err, b.cluster.Close(ctx, ctx))
	}
	return b, nil
}

// open brings up the metadata, and then everything that the metadata says this node has.
func (b *Broker) open(ctx context.Context) error {
	if err := b.cluster.Open(ctx, b.leaders.Links()); err != nil {
		return err
	}
	if err := b.leaders.EndDraining(ctx); err != nil {
		return fmt.Errorf("cluster: taking node %s back into service: %w", b.opts.NodeID, err)
	}
	b.start()
	b.cluster.Watch()
	if b.opts.Network != nil {
		b.tasks.Spawn(func() { b.usage.reportChanges(b.tasks.Leaving()) })
	}
	b.declareEventExchanges(ctx)
	if l := b.opts.LogExchange; l != nil {
		l.Start(b.events, b.tasks.Leaving())
	}
	b.addSequencers(ctx)
	b.settlePolicies(ctx)
	b.tasks.Spawn(b.followTypes)
	return nil
}

// start brings up everything that the metadata says this node has.
func (b *Broker) start() {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.State()
	b.policies.compileAll(s)
	led := b.leaders.Recover(s)
	b.rebuild(s)
	close(b.routed)
	b.running = true
	b.log.Info("recovered", "node", b.opts.NodeID, "run", b.cluster.Run().Incarnation, "queues", led,
		"exchanges", s.NumExchanges(), "bindings", s.NumBindings())
	if missed := b.cluster.Missed(); missed > 0 {
		queues := durableLed(s, b.opts.NodeID)
		b.log.Error("the data directory is an older copy: messages that its queues have got since are missing, and consumed ones may come again",
			"node", b.opts.NodeID, "missed_runs", missed, "queues", len(queues), "names", queues[:min(len(queues), maxNamed)])
	}
}

// maxNamed bounds the queues that are named in a line of the log.
const maxNamed = 20

// durableLed returns the names of the durable queues that a node leads, with their vhosts.
func durableLed(s *meta.State, node string) (names []string) {
	for q := range s.AllQueues() {
		if q.Leader == node && q.Durable && q.Type != meta.TypeStore {
			names = append(names, q.VHost+" "+q.Name)
		}
	}
	return names
}

// CancelWaits cuts off whoever waits for other nodes, or for what the cluster decides: clients, without whom Close cannot begin, and tasks. They
// get an error. It is for a node that has to go down, and of which only Close is to be called afterwards. It does not wait.
func (b *Broker) CancelWaits() {
	b.leaders.CancelWaits()
}

// Close ends this node's part: no change is proposed any more, what this run owns is given up, and the engines hand what is
// left to do to the log, which the caller closes afterwards. The server must have closed its connections before. ctx bounds how
// long the metadata may take.
func (b *Broker) Close(ctx context.Context) error {
	if !b.tasks.Refuse() {
		return nil // it was called before
	}
	others, cancel := peerDeadline(ctx)
	defer cancel()
	finished := b.finishTasks(others)
	// Other nodes need not wait for the next start of this one to see its queues go. If it fails, that start does it.
	b.cluster.EndRun(others, finished)
	b.mu.Lock()
	b.running = false
	b.mu.Unlock()
	b.leaders.Stop()
	return b.cluster.Close(ctx, others)
}

// peerDeadline returns the part of ctx in which a node that stops may wait for other nodes. Those may hang, one step after the other, and the last third is
// for closing its own files in order.
func peerDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(ctx, deadline.Add(-time.Until(deadline)/3))
	}
	return context.WithCancel(ctx)
}

// finishTasks waits for the tasks under way, such as the deletion of queues that lost their consumers when the server closed
// its connections. Those that cannot get it done in half of the time that ctx leaves are cut off: finished is false then.
func (b *Broker) finishTasks(ctx context.Context) (finished bool) {
	limit := b.opts.CommitTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return b.tasks.Close(ctx, b.CancelWaits)
}

// ClusterName is announced in the server properties. It is the same on all nodes: the global parameter cluster_name, as in RabbitMQ, or the
// first name of a node.
func (b *Broker) ClusterName() string {
	s := b.State()
	if p := s.Parameter("", "", "cluster_name"); p != nil {
		var name string
		if json.Unmarshal(p.Value, &name) == nil && name != "" {
			return name
		}
	}
	if b.opts.ClusterName != "" {
		return b.opts.ClusterName
	}
	first := ""
	for n := range s.Nodes() {
		if first == "" || n.DisplayName < first {
			first = n.DisplayName
		}
	}
	return first
}

// Cluster returns what this node knows of its cluster.
func (b *Broker) Cluster() *membership.Cluster { return b.cluster }

// Leaders returns what says where queues are led, and moves them.
func (b *Broker) Leaders() *leadership.Leaders { return b.leaders }

// NodeID returns the id of this node.
func (b *Broker) NodeID() string { return b.opts.NodeID }

// Meta returns the metadata group, for the admin API and for tests.
func (b *Broker) Meta() *meta.Group { return b.cluster.Meta() }

// State returns the latest state that took effect on this node, for the lists of the admin API. It never waits.
func (b *Broker) State() *meta.State { return b.cluster.State() }
