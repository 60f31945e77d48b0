package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/recent"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Options configure a Broker.
type Options struct {
	// NodeID is this node's permanent ID. Open copies it to Meta.NodeID.
	NodeID string
	// ClusterName, if set, is the default for [Broker.ClusterName].
	ClusterName string
	// Meta configures the metadata's Raft group. The Broker sets OnApply.
	Meta meta.Options
	// Store keeps the messages of the queues that this node leads. The Broker does not close it. It
	// must not be nil.
	Store leadership.Log
	// ReplicaDir holds the logs of quorum queues. The default is a subdirectory of Meta.Dir.
	ReplicaDir string
	// DiscardFile, if it exists, lets the start go on despite leadership.ErrOldMetadata.
	DiscardFile string
	// NoteRun, if not nil, stores the number of a new run with the node's data before the run
	// begins. LastRun is the number last stored, or 0 if unknown. They reveal a data directory that
	// is an old copy.
	LastRun uint64
	NoteRun func(run uint64) error
	// Memory is the node's budget for messages in memory; a default one if nil.
	Memory *queue.Memory
	// LoopbackUsers may only log in from this machine.
	LoopbackUsers []string
	// ExternalLimits apply to each user whose rights are not in the metadata.
	ExternalLimits Limits
	// Bounds and VHostDefaults return the settings in force, and must not block. Each may be nil.
	// Neither applies to OwnVHost, which the broker creates for itself.
	Bounds        func() *Bounds
	VHostDefaults func() []policy.VHostDefault
	OwnVHost      string
	// CommitTimeout bounds how long a client waits for a change of the metadata; 10 s if 0.
	CommitTimeout time.Duration
	// Host is NoHost if nil.
	Host Host
	// Network connects this node with others; nil for a node that stays alone. The Broker registers
	// its services, serves it and closes it.
	Network *network.Network
	// Formation says how a node without metadata finds its cluster.
	Formation membership.Formation
	// Node describes this node to the others, see membership.Cluster.Describe.
	Node meta.Node
	// SlowMargin is membership.Options.SlowMargin.
	SlowMargin time.Duration
	// NodeTimeout is how long a node may be unreachable before it counts as down; 5 s if 0.
	NodeTimeout time.Duration
	// SilenceTimeout is how long a node that hangs or is cut off is awaited; 0 for not at all.
	SilenceTimeout time.Duration
	// FixedPublishTimeout and Budget are as in leadership.Options.
	FixedPublishTimeout bool
	Budget              *budget.Budget
	// Rejoining freezes the queues of which this node has the only copy (see queue.Settings.Frozen),
	// and keeps queues from being moved or converted here. Without Network, the node also leads the
	// queues that were on their way to it.
	Rejoining bool
	// Balanced spreads the leaders of new queues over the nodes, unless an argument or policy
	// decides.
	Balanced bool
	// AutoBalance evens out leaders and replicas; see leadership.Leaders.KeepBalance.
	AutoBalance bool
	// DefaultQueueType applies if neither the declaration nor the vhost names a type; classic if
	// empty.
	DefaultQueueType string
	// RequeueToBack makes quorum queues without a delivery limit requeue behind their ready
	// messages.
	RequeueToBack bool
	// Explicit names the changed behaviours that apply before the cluster adopts them.
	Explicit upgrade.Explicit
	// WaitingSettings is upgrade.Survey.Settings. It may be nil.
	WaitingSettings func(upgrade.Change) []upgrade.Setting
	// RabbitTools is the setting behind Admin.ToolsLikeRabbitMQ.
	RabbitTools bool
	// StrictPolicies is policy.Rules.Strict.
	StrictPolicies bool
	// TwoPriorities sets meta.Queue.TwoPriorities for the quorum queues without x-max-priority that
	// are declared through this node.
	TwoPriorities bool
	// Rabbit43 asks for the behaviour of RabbitMQ 4.3; see Broker.Rabbit43.
	Rabbit43 bool
	// LikeRabbitMQ is the setting amqp.like_rabbitmq; see Broker.LikeRabbitMQ.
	LikeRabbitMQ bool
	// GroupSize is the default number of replicas of a quorum queue; DefaultGroupSize if 0.
	GroupSize int
	// Groups configures the Raft groups of queues. Its ScrubInterval applies to the metadata too.
	Groups groups.Settings
	// CallTimeout is how long a call to a queue, such as a purge, waits for a leader; 10 s if 0.
	CallTimeout time.Duration
	// MaxRetainedBytes bounds the retained MQTT messages of a vhost; mqttstore.DefaultLimit if 0.
	MaxRetainedBytes int64
	// MQTTMemory returns the bytes that all MQTT stores may take on this node; no limit if nil.
	MQTTMemory func() int64
	// AuditRetention is how long the audit trail is kept, 0 for not at all. AuditBytes bounds each of
	// its kinds, and HistoryBytes each stream of message history (512 MiB if 0).
	AuditRetention           time.Duration
	AuditBytes, HistoryBytes int64
	// DefaultUndo is the policy key undo for the queues that have it from nowhere else; 0 for off.
	DefaultUndo time.Duration
	// DiskLimit returns the free bytes below which the disk alarm begins. It may be nil.
	DiskLimit func() int64
	// Topics says how MQTT topics and routing keys correspond.
	Topics convert.TopicRules
	// RosterFile, if set, records the other nodes, so that lost metadata can be fetched from them.
	// It must be outside Meta.Dir.
	RosterFile string
	// StampFile is as in membership.Options. StoreWrites counts the writes of Store, and may be nil.
	StampFile   string
	StoreWrites func() uint64
	// StoreLost says that the opening of Store has found messages missing.
	StoreLost bool
	// StoreUnsynced says that Store may lack the last confirmed messages of the previous run.
	StoreUnsynced bool
	// Machine may delay the writes of the metadata and of replicated queues.
	Machine machine.Machine
	// Opened receives the Broker before it joins the cluster, for callers that need the cluster's
	// ID during Open. May be nil.
	Opened func(*Broker)
	// BeforeQueues is called when the metadata is current and can be changed. No queue runs until
	// it returns, and so no timer does. May be nil.
	BeforeQueues func(context.Context, *Broker)
	// LogExchange, if not nil, publishes the log as messages. The Broker starts and stops it.
	LogExchange *events.Log
	// Logger is slog.Default() if nil.
	Logger *slog.Logger
}

// Broker is this node's part of the cluster. All methods are safe for concurrent use.
type Broker struct {
	core

	// Each of these parts owns its state and its operations.
	admin Admin

	sweepingPrunes atomic.Bool // see watchPrunes

	authors Authors
	records Records
	undo    Undo
	mqtt    MQTT

	newQueues, newExchanges creations

	finder   finder
	deleter  deleter
	replies  sync.Map // of *replyLine, by node
	replyRun uint64   // see peerv1.DirectReply.Run
	users    *auth.Users
	backends auth.Chain
	watches  auth.Watches
	logins   recent.Table[string, []RecentLogin] // by auth.Identity.Key
	usage    *usage
	quotas   quotas
	events   *events.Publisher
	sender   *republish.Sender
	stats    stats
	owners   sync.Map // IDs of the open connections that may own exclusive queues
	turns    queue.Turns
	onChange atomic.Pointer[func(*meta.State, []meta.Change)]

	declarers   declarers
	streamCache *stream.Cache // shared by the streams that this node leads

	// mu is held while a new state is applied. Readers hold it to see a state and engines that
	// match.
	mu      sync.RWMutex
	running bool // new states are applied to engines and routes
	// policies changes with the state, under mu.
	policies policies
	routes   routes
	types    *typeReview

	// routed is closed once routing shows the state that the node started with.
	routed chan struct{}
}

// Open starts this node's broker. It opens the metadata, begins a new run, which drops what earlier
// runs owned, and recovers the queues that the node leads from the store. ctx bounds only the
// start.
func Open(ctx context.Context, o Options) (*Broker, error) {
	if o.NodeID == "" || o.Store == nil {
		return nil, errors.New("cluster: a broker needs a node id and a store")
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.Host = cmp.Or[Host](o.Host, NoHost{})
	o.CommitTimeout = cmp.Or(o.CommitTimeout, 10*time.Second)
	o.NodeTimeout = cmp.Or(o.NodeTimeout, 5*time.Second)
	o.GroupSize = cmp.Or(o.GroupSize, DefaultGroupSize)
	if o.MQTTMemory == nil {
		o.MQTTMemory = func() int64 { return 0 }
	}
	if o.Memory == nil {
		o.Memory = queue.NewMemory(0, 0)
	}
	o.ReplicaDir = cmp.Or(o.ReplicaDir, filepath.Join(o.Meta.Dir, "replicas"))
	b := &Broker{
		core:        core{opts: o, log: o.Logger, tasks: tasks.New()},
		types:       newTypeReview(),
		routed:      make(chan struct{}),
		streamCache: stream.NewCache(o.Memory),
	}
	b.policies.log, b.policies.requeueToBack = b.log, b.opts.RequeueToBack
	if o.DefaultUndo > 0 {
		b.policies.defaultUndo = fmt.Sprintf("%ds", o.DefaultUndo/time.Second)
	}
	if o.Rejoining {
		b.policies.freezer = freezer{node: o.NodeID, alone: o.Network == nil}
	}
	b.routes = routes{broker: b, taps: map[pubsub.Exchange]routing.Tap{}}
	o.Meta.NodeID = o.NodeID
	o.Meta.OnApply = b.apply
	o.Meta.ScrubInterval = o.Groups.ScrubInterval
	o.Meta.Machine = o.Machine
	mark := filepath.Join(o.Meta.Dir, "has-replicas")
	o.Meta.Logger = cmp.Or(o.Meta.Logger, o.Logger)
	b.cluster = membership.New(membership.Options{
		NodeID: o.NodeID, Meta: o.Meta, Tasks: b.tasks, Network: o.Network, Formation: o.Formation, Node: o.Node,
		RosterFile: o.RosterFile, ReplicaMark: mark, Needed: o.Host.Needed, StampFile: o.StampFile, Writes: b.writes,
		LastRun: o.LastRun, NoteRun: o.NoteRun, CommitTimeout: o.CommitTimeout, NodeTimeout: o.NodeTimeout, SilenceTimeout: b.silenceTimeout,
		Withdrawn: o.Host.Withdrawn, Removed: o.Host.Removed, Alarmed: o.Host.Alarmed, LoggedActor: b.loggedActor, Logger: o.Logger,
		Linked: func(node string, up bool) {
			b.usage.linked(node, up)
			b.replyLine(node).linked(up)
			if up {
				b.mqtt.hub.Reached(node)
			}
		},
		Noticed: b.noticed, Proposed: b.records.auditProposal, SlowMargin: o.SlowMargin,
	})
	b.users = auth.NewUsers(b.cluster.State, b.readIndex)
	b.backends.Append(b.users)
	b.usage, b.replyRun = newUsage(b.cluster, &o.Memory.Objects), rand.Uint64()
	b.leaders = leadership.New(leadership.Options{
		Cluster: b.cluster, Tasks: b.tasks, Store: o.Store, NewEngine: b.newEngine, Settled: b.deleter.settled, ForwardDeadLetters: b.forwardDeadLetters,
		Host: o.Host, CallTimeout: o.CallTimeout, CommitTimeout: o.CommitTimeout, Logger: o.Logger, MaxAge: b.maxAge, OnLoss: b.records.unreachable,
		Deletion: b.deletionOf,
		Budget:   o.Budget, FixedPublishTimeout: o.FixedPublishTimeout, ReturnTimeout: o.SilenceTimeout + membership.ReturnTime,
		NoMoves: o.Rejoining, Effect: &b.mu, ReplicaDir: o.ReplicaDir, ReplicaMark: mark, Groups: o.Groups, Machine: o.Machine,
	})
	b.engines = engines{b.leaders}
	b.finder = finder{cluster: b.cluster, engines: b.engines, tasks: b.tasks, timeout: o.CommitTimeout, effect: &b.mu}
	b.deleter = deleter{finder: &b.finder, records: &b.records, tasks: b.tasks, log: b.log, command: b.deletionOf}
	b.events = b.newEvents()
	b.openParts()
	b.openExchangeFeatures()
	if o.Network != nil {
		peerv1.RegisterReplyServiceServer(o.Network.Server(), &replyServer{broker: b})
	}
	if o.Opened != nil {
		o.Opened(b)
	}
	if err := b.open(ctx); err != nil {
		b.tasks.Cancel()
		b.mqtt.hub.Close(ctx)
		ctx := context.WithoutCancel(ctx)
		return nil, errors.Join(err, b.cluster.Close(ctx, ctx))
	}
	return b, nil
}

// openParts gives each part what it needs. It fills them in place, because the membership and the
// leaders already hold some of their methods.
func (b *Broker) openParts() {
	b.admin = Admin{broker: b}
	b.authors = Authors{cluster: b.cluster, users: b.users, backends: &b.backends, watches: &b.watches}
	b.quotas = quotas{core: &b.core, usage: b.usage}

	b.records = Records{core: &b.core}
	b.records.open(b.ownerOf, b.hasDeadLetterExchange)

	b.undo = Undo{core: &b.core, quotas: &b.quotas.Ledger, guards: UndoGuards{broker: b}}
	b.undo.open(&b.records, func(vhost string) bool { return hasFullRoom(b, vhost) })

	b.mqtt = MQTT{core: &b.core, users: b.users, act: b.Act, serves: b.serves}
	b.mqtt.open(b.routes.setTap)
}

// open joins the cluster and starts the engines and background tasks.
func (b *Broker) open(ctx context.Context) error {
	if err := b.cluster.Open(ctx, b.leaders.Links()); err != nil {
		return err
	}
	if err := b.records.store.Unread(); err != nil {
		return err
	}
	if b.opts.BeforeQueues != nil {
		b.opts.BeforeQueues(ctx, b)
	}
	if err := b.leaders.EndDraining(ctx); err != nil {
		return fmt.Errorf("cluster: taking node %s back into service: %w", b.opts.NodeID, err)
	}
	if b.opts.Rejoining && b.opts.Network == nil {
		if err := b.leaders.ClaimCopies(ctx); err != nil {
			return err
		}
	}
	b.admitLosses(ctx)
	b.mqtt.startHub(ctx)
	if err := b.start(); err != nil {
		return err
	}
	b.records.audit.Resume()
	b.records.losses.Resume()
	b.undo.bins.Watch()
	b.cluster.Watch()
	if b.opts.Network != nil {
		b.tasks.Spawn(func() { b.usage.reportChanges(b.tasks.Leaving()) })
	}
	if b.opts.Network != nil && !b.opts.Rejoining {
		b.tasks.Spawn(func() { b.leaders.KeepBalance(b.opts.AutoBalance) })
	}
	b.declareEventExchanges(ctx)
	if l := b.opts.LogExchange; l != nil {
		l.Start(b.events, b.tasks.Leaving())
	}
	b.addSequencers(ctx)
	b.settlePolicies(ctx)
	if !b.opts.Rejoining {
		b.tasks.Spawn(b.followTypes)
	}
	return nil
}

// start builds engines and routes from the current state.
func (b *Broker) start() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.State()
	b.policies.compileAll(s)
	b.records.followHistory(s, &b.policies, b.sender)
	if b.cluster.Run().Incarnation > 1 {
		b.records.history.Restarted()
	}
	led, err := b.leaders.Recover(s, b.opts.DiscardFile)
	if err != nil {
		return err
	}
	b.rebuild(s)
	close(b.routed)
	b.running = true
	b.log.Info("recovered", "node", b.opts.NodeID, "run", b.cluster.Run().Incarnation, "queues", led,
		"exchanges", s.NumExchanges(), "bindings", s.NumBindings())
	if missed, r := b.cluster.Missed(), b.cluster.RolledBack(); missed > 0 || r != nil {
		if queues := b.OnlyHere(); missed > 0 || len(queues) > 0 {
			b.log.Error("the data directory is an older copy: messages that its queues have got since are missing, and consumed ones may come again",
				"node", b.opts.NodeID, "missed_runs", missed, "queues", len(queues), "names", queues[:min(len(queues), maxNamed)])
		}
	}
	return nil
}

// writes implements membership.Options.Writes.
func (b *Broker) writes() uint64 {
	n := b.leaders.Replicas().Writes()
	if b.opts.StoreWrites != nil {
		n += b.opts.StoreWrites()
	}
	return n
}

// maxNamed bounds the queues that are named in a line of the log.
const maxNamed = 20

// OnlyHere returns the names of the durable queues of which this node has the only copy, with their
// vhosts.
func (b *Broker) OnlyHere() (names []string) {
	s := b.State()
	for q := range s.AllQueues() {
		if q.Durable && q.Type != meta.TypeStore && s.OnlyOn(q, b.opts.NodeID) {
			names = append(names, q.VHost+" "+q.Name)
		}
	}
	return names
}

// CancelWaits fails every client call and background task that waits for other nodes or for a
// commit. A stopping node uses it to free its connections, which must end before Close. Only Close
// may be called afterwards. It does not block.
func (b *Broker) CancelWaits() {
	b.leaders.CancelWaits()
}

// Close stops proposing changes, releases what this run owns, and flushes the engines to the store,
// which the caller closes afterwards. The server must have closed its connections. ctx bounds the
// wait for the metadata.
func (b *Broker) Close(ctx context.Context) error {
	b.undo.bins.Finish(ctx)
	b.records.finish(ctx)
	if !b.tasks.Refuse() {
		return nil // it was called before
	}
	others, cancel := peerDeadline(ctx)
	defer cancel()
	finished := b.finishTasks(others)
	// End the run now, so that other nodes see its queues go. If this fails, the next start does
	// it.
	b.cluster.EndRun(others, finished)
	b.mu.Lock()
	b.running = false
	b.mu.Unlock()
	b.leaders.Stop()
	b.records.saveLosses()
	b.mqtt.hub.Close(others) // after the last dead letter
	return b.cluster.Close(ctx, others)
}

// peerDeadline limits a stopping node's waits for other nodes, which may all hang, to two thirds of
// ctx. The rest is for closing its own files.
func peerDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(ctx, deadline.Add(-time.Until(deadline)/3))
	}
	return context.WithCancel(ctx)
}

// finishTasks waits for background tasks, such as deleting auto-delete queues whose consumers have
// just been closed. After half of ctx's remaining time it cancels them and returns false.
func (b *Broker) finishTasks(ctx context.Context) (finished bool) {
	limit := b.opts.CommitTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return b.tasks.Close(ctx, b.CancelWaits)
}

// ClusterName returns the name announced in the server properties: the global parameter
// cluster_name, as in RabbitMQ, or else Options.ClusterName, or else the node name that sorts
// first.
func (b *Broker) ClusterName() string {
	if name := b.givenName(); name != "" {
		return name
	}
	first := ""
	for n := range b.State().Nodes() {
		if first == "" || n.DisplayName < first {
			first = n.DisplayName
		}
	}
	return first
}

// givenName returns the name that an operator has given the cluster, or "".
func (b *Broker) givenName() string {
	var name string
	if p := b.State().Parameter("", "", "cluster_name"); p != nil && json.Unmarshal(p.Value, &name) == nil && name != "" {
		return name
	}
	return b.opts.ClusterName
}

// ClusterID returns the ID that the cluster got when it was founded.
func (b *Broker) ClusterID() string { return b.cluster.ID() }

// DefaultVHost returns the vhost of a link's URI that names neither a host nor a vhost.
func (b *Broker) DefaultVHost() string { return b.opts.Meta.DefaultVHost }

// LastingName is ClusterName with a default that is unique and does not change with the nodes.
func (b *Broker) LastingName() string { return cmp.Or(b.givenName(), "brokerd-"+b.LastingID()) }

// Admin returns the operations by which operators change definitions.
func (b *Broker) Admin() *Admin { return &b.admin }

// Authors returns the part that gives shovels and upstreams their rights.
func (b *Broker) Authors() *Authors { return &b.authors }

// Records returns the audit trail, the history of messages and the ledger of losses.
func (b *Broker) Records() *Records { return &b.records }

// Undo returns the part that serves the policy keys undo and replay.
func (b *Broker) Undo() *Undo { return &b.undo }

// MQTT returns MQTT's hub, stores and wills.
func (b *Broker) MQTT() *MQTT { return &b.mqtt }

// Cluster returns this node's view of the membership.
func (b *Broker) Cluster() *membership.Cluster { return b.cluster }

// Leaders returns the component that locates and moves the leaders of queues.
func (b *Broker) Leaders() *leadership.Leaders { return b.leaders }

// NodeID returns the id of this node.
func (b *Broker) NodeID() string { return b.opts.NodeID }

// Meta returns the metadata group, for the admin API and for tests.
func (b *Broker) Meta() *meta.Group { return b.cluster.Meta() }

// State returns the latest metadata applied on this node. It does not block.
func (b *Broker) State() *meta.State { return b.cluster.State() }
