// Package node assembles a running broker from a configuration. [Start] opens the data directory,
// the message store, the cluster and the listeners, in that order, and [Node.Shutdown] closes them
// gracefully. The package also raises the memory and disk alarms, and carries out an operator's
// commands to stop, reset or join, which replace one Node with another in the same process.
//
// A node learns whether its cluster is a primary or a standby before it acts. Its timers, links
// and configured declarations wait for that (startup.go).
//
// cmd/brokerd and tests call it. No message passes through it.
package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/http/api"
	"github.com/brokerd/brokerd/admin/standby"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/amqp091"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/release"
	"github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/node/datadir"
	"github.com/brokerd/brokerd/node/spans"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/store/volume"
)

// Node is a running node.
type Node struct {
	cfg     *config.Config                // what it was started with
	live    atomic.Pointer[config.Config] // with what was changed since, see Adjust
	began   time.Time
	input   *budget.Budget // shared by the broker and the server
	log     *slog.Logger
	given   *slog.Logger // by the caller of Start
	dir     *datadir.Dir
	store   *store.Store
	volume  volume.Size      // of the store
	links   *network.Network // to other nodes, nil for a node that stays alone
	broker  *cluster.Broker
	jobs    *link.Supervisor
	standby *standby.Service
	startup startup
	server  *frontend.Server
	memory  *queue.Memory
	spans   *spans.Tracer // nil without a collector
	fatal   chan error    // capacity 2, for brokerHost.Removed and watchDisk
	inbox   inbox
	serving atomic.Pointer[frontend.Server] // server, for those who may come before it
	// clustered is broker, for goroutines that may run before it is open.
	clustered atomic.Pointer[cluster.Broker]

	listeners atomic.Pointer[listeners]
	phase     atomic.Int32 // phaseStarting and so on
	step      atomic.Pointer[startStep]
	shortages atomic.Pointer[shortages] // as of the last look; nil before the first

	logs       *admin.Logs
	admin      *admin.Server                // nil before it is open
	adminPeers *admin.PeerServices          // for other nodes
	adminCerts atomic.Pointer[certs.Source] // nil without TLS
	api        atomic.Pointer[api.API]

	// configured is cfg without the address of a join. The next Node starts with it.
	configured *config.Config

	crashes    []time.Time     // see doctor.Usage
	fixedCerts certificateList // see readFixedCertificates
	nextStart  startCheck

	// keysLost is set during the start if the store has lost blocks of unknown queues, which may
	// have had no other copy.
	keysLost bool
	newStore bool // the start has found no file of the store

	totalMemory int64 // the last argument of fitMemory, or 0; guarded by adjusting

	excluded  atomic.Bool   // the node is no member of its cluster any more
	adjusting tasks.Mutex   // held to change live or listeners
	stopWatch chan struct{} // closed when the node is taken down
	checkNow  chan struct{} // see checkResources
	watch     sync.WaitGroup
	stopGuard func(context.Context) error // see guardDisks; may be nil

	lastDiskLimit atomic.Int64 // of diskLimit, for the broker, which runs before that can be called
}

// Release names this program and its version to clients; the command sets it before Start.
var Release = "brokerd"

// Start starts a node, which runs until Shutdown. It waits for a disk that fails. ctx bounds only the
// start.
func Start(ctx context.Context, cfg *config.Config, log *slog.Logger) (*Node, error) {
	return awaitDisk(ctx, log, func() (*Node, error) {
		if err := cmp.Or(checkDefaults(cfg), checkRejoined(cfg.DataDir)); err != nil {
			return nil, err
		}
		return start(ctx, cfg, log, settleMetadata)
	})
}

// start opens a node and starts its links.
func start(ctx context.Context, cfg *config.Config, log *slog.Logger, prepare func(*datadir.Dir) error) (*Node, error) {
	cfg, err := withMachineZone(ctx, cfg)
	if err != nil {
		return nil, err
	}
	n, err := open(ctx, withCurrentPlugins(cfg, log), log, prepare)
	if err != nil {
		return nil, err
	}
	n.startup.open()
	n.logs.Started()
	n.phase.Store(phaseServing)
	return n, nil
}

// open calls prepare after it opens the data directory and before it uses anything in it.
func open(ctx context.Context, cfg *config.Config, log *slog.Logger, prepare func(*datadir.Dir) error) (_ *Node, err error) {
	logs := admin.NewLogs()
	n := &Node{cfg: cfg, began: time.Now(), given: log, logs: logs, fatal: make(chan error, 2), stopWatch: make(chan struct{})}
	n.configured, n.inbox = cfg, inbox{make(chan *Order), n.stopWatch}
	log = slog.New(logs.Handler(log.Handler()))
	logExchange := newLogExchange(cfg, log)
	if logExchange != nil {
		log = logExchange.Logger()
	}
	n.log = log
	n.startup.node = n
	invariant.LogTo(log)
	contain.LogTo(log)
	n.live.Store(cfg)
	n.listeners.Store(newListeners())
	defer func() {
		if err != nil {
			err = errors.Join(err, n.takeDown(context.WithoutCancel(ctx), "shutdown"))
		}
	}()
	if n.dir, err = datadir.Open(cfg.DataDir); err != nil {
		return nil, err
	}
	if err := errors.Join(ctx.Err(), prepare(n.dir)); err != nil {
		return nil, err
	}
	stopAnswering := n.answerWhileStarting()
	defer stopAnswering()
	n.noteStart()
	for _, file := range n.dir.Mended() {
		log.Warn("a damaged file is restored from its copy", "file", file)
	}
	if missing(metadataDir(n.dir.Path())) {
		n.noteStage(true) // in case this start is interrupted
	}
	if err := n.relisten(ctx, n.listenHTTP); err != nil {
		return nil, err
	}
	n.memory = queue.NewMemory(messageMemory(cfg), cfg.Queue.ResidentBytes)
	n.input = budget.New(cfg.Memory.Limit, budget.Patience)
	n.volume = n.volumeOf(messagesDir(n.dir.Path()))
	if err := n.awaitRoom(ctx); err != nil {
		return nil, err
	}
	pprof.SetGoroutineLabels(storeLabels)
	n.store, err = n.openStore(store.Options{
		Replicated:     groups.Replicated,
		Lean:           n.adopts(upgrade.LeanBlocks),
		Redo:           n.adopts(upgrade.RedoRecords),
		ReferenceBytes: referenceMemory(cfg),
		Dir:            messagesDir(n.dir.Path()),
		Sync:           store.SyncMode(cfg.Store.Sync),
		Interval:       cfg.Store.Interval,
		MinFree:        hardFloor(cfg.Store.MinFree, n.volume),
		ValueFile:      n.volume.ValueFile(),
		Machine:        cfg.Machine,
		Logger:         log,
	})
	if err != nil {
		return nil, err
	}
	n.stopGuard = n.guardDisks()
	pprof.SetGoroutineLabels(linkLabels)
	if n.links, err = n.openNetwork(); err != nil {
		return nil, err
	}
	links := n.links
	n.adminPeers = admin.NewPeerServices()
	if links != nil {
		n.adminPeers.Register(links.Server())
		links.OnTool(n.serveTool)
	}
	pprof.SetGoroutineLabels(metadataLabels)
	replicas := cfg.Quorum.Settings
	replicas.ScrubInterval = cfg.Store.ScrubInterval
	replicas.FixedRecoveryWait = cfg.IsExplicit("quorum.recovery_wait")
	replicas.Volume = n.volumeOf(replicasDir(n.dir.Path()))
	n.beginStep(stepCluster)
	n.broker, err = cluster.Open(ctx, cluster.Options{
		NodeID:           n.dir.NodeID(),
		ClusterName:      cfg.Cluster.Name,
		Network:          links,
		Formation:        formation(&cfg.Cluster),
		Node:             meta.Node{DisplayName: cfg.Node.Name, Release: Release, Zone: cfg.Node.EffectiveZone()},
		Rejoining:        cfg.Rejoining,
		SlowMargin:       cfg.Cluster.SlowMargin,
		NodeTimeout:      cfg.Cluster.NodeTimeout,
		SilenceTimeout:   cfg.Cluster.SilenceTimeout,
		Budget:           n.input,
		Balanced:         cfg.Cluster.LeaderLocator == config.Balanced,
		AutoBalance:      cfg.Cluster.AutoBalance,
		DefaultQueueType: string(cfg.Queue.DefaultType), GroupSize: cfg.Quorum.GroupSize, MaxRetainedBytes: cfg.MQTT.MaxRetainedBytes,
		FixedPublishTimeout: cfg.IsExplicit("quorum.publish_timeout"),
		MQTTMemory:          n.mqttMemory, Topics: convert.TopicRules{ByKey: cfg.MQTT.MatchKeys, Sparkplug: cfg.MQTT.Sparkplug},
		Explicit: upgrade.ExplicitOf(cfg.IsExplicit), WaitingSettings: n.waitingSettings,
		StrictPolicies: cfg.Queue.StrictPolicies,
		RequeueToBack:  cfg.Queue.QuorumRequeue == config.RequeueBack,
		TwoPriorities:  cfg.Queue.QuorumPriorities == config.TwoPriorities,
		Rabbit43:       release.Rabbit43(cfg.AMQP.Version),
		LikeRabbitMQ:   cfg.AMQP.LikeRabbitMQ,
		Groups:         replicas,
		RabbitTools:    cfg.Admin.LikeRabbitMQ,
		Opened:         n.clustered.Store, Machine: cfg.Machine,
		BeforeQueues: n.startup.learnRole,
		Meta: meta.Options{
			Dir:             metadataDir(n.dir.Path()),
			HistoryBytes:    cmp.Or(cfg.Machine.ShortLogs.History, cfg.Memory.Limit/64),
			DefaultVHost:    cfg.DefaultVHost,
			DefaultUser:     cfg.DefaultUser,
			DefaultPassword: cfg.DefaultPass,
			PasswordHash:    cfg.Auth.Algorithm(),
			DefaultRights:   defaultRights(cfg),
		},
		Store:          n.store,
		ReplicaDir:     replicasDir(n.dir.Path()),
		DiscardFile:    discardFile(n.dir.Path()),
		RosterFile:     rosterFile(n.dir.Path()),
		StampFile:      stampFile(n.dir.Path()),
		StoreLost:      n.keysLost || n.store.Stats().KeysLost,
		StoreUnsynced:  n.store.Unsynced(),
		StoreWrites:    func() uint64 { return uint64(n.store.Stats().Commits) },
		LastRun:        n.dir.LastRun(),
		NoteRun:        n.dir.NoteRun,
		Memory:         n.memory,
		Bounds:         func() *cluster.Bounds { return (*cluster.Bounds)(&n.inForce().Bounds) },
		VHostDefaults:  func() []policy.VHostDefault { return n.inForce().VHostDefaults },
		OwnVHost:       link.ParkingVHost,
		LoopbackUsers:  cfg.LoopbackUsers,
		ExternalLimits: externalLimits(&cfg.Auth),
		AuditRetention: cfg.Recording.AuditRetention,
		AuditBytes:     cfg.Recording.AuditBytes,
		HistoryBytes:   cfg.Recording.HistoryBytes,
		DefaultUndo:    cfg.Recording.Undo,
		DiskLimit:      n.lastDiskLimit.Load,
		LogExchange:    logExchange,
		Host:           brokerHost{n},
		CommitTimeout:  cfg.Cluster.CommitTimeout,
		Logger:         log,
	})
	if err != nil {
		return nil, err
	}
	pprof.SetGoroutineLabels(context.Background())
	n.heedThrottling()
	n.beginStep(stepDefinitions)
	n.warnOfStrayDirs()
	n.watchDisk()
	imported := n.lendMemory()
	n.watch.Go(n.followStage)
	if err := n.openLogins(); err != nil {
		return nil, err
	}
	if err := n.startup.provision(ctx); err != nil {
		return nil, err
	}
	imported()
	o := serverOptions(n.live.Load())
	o.Budget, o.Outages = n.input, n.broker.Cluster()
	o.Clock = n.broker.Cluster().Clock()
	o.DiskRoom = n.broker.Cluster().DiskRoom()
	o.Rules = n.clientRules
	o.Rabbit43, o.LikeRabbitMQ = n.broker.Rabbit43, n.broker.LikeRabbitMQ
	o.CountsPartners = n.broker.Admin().ToolsLikeRabbitMQ
	o.QueueByID = func(id uint64) *meta.Queue { return n.broker.State().QueueByID(id) }
	o.NodeID, o.History, o.Audit = n.dir.NodeID(), n.broker.Records().History(), n.broker.Records().Audit()
	o.Losses = n.broker.Records().Losses()
	o.Undo = n.broker.Undo().Bins()
	if n.spans = spans.New(ctx, cfg.Node.Name, Release, n.broker.State, o.Clock, log); n.spans != nil {
		o.Spans = n.spans
	}
	n.fixedCerts = n.readFixedCertificates()
	if links != nil {
		o.Currency = n.broker.Cluster()
		o.SendReply, o.FindReplies = n.broker.SendReply, n.broker.FindReplies
	}
	if n.server, err = frontend.New(o, n.broker, log); err != nil {
		return nil, err
	}
	n.serving.Store(n.server)
	n.publishWills()
	n.checkNow = make(chan struct{})
	n.watch.Go(n.watchResources)
	if links != nil {
		n.watch.Go(n.watchCutOff)
	}
	if err := n.relisten(ctx, n.listen); err != nil {
		return nil, err
	}
	stopAnswering()
	if err := n.openAdmin(ctx); err != nil {
		return nil, err
	}
	n.openAPI()
	if err := n.describe(ctx); err != nil {
		return nil, err
	}
	return n, nil
}

// TLSAddrs returns the addresses on which AMQP over TLS is served.
func (n *Node) TLSAddrs() []string { return texts(n.server.Addrs(amqp091.Service, true)) }

func texts(addrs []net.Addr) []string {
	var list []string
	for _, a := range addrs {
		list = append(list, a.String())
	}
	return list
}

// Addrs returns the addresses on which AMQP is served.
func (n *Node) Addrs() []string { return texts(n.server.Addrs(amqp091.Service, false)) }

// Uptime returns the time since the node began to start.
func (n *Node) Uptime() time.Duration { return time.Since(n.began) }

// Broker returns this node's interface to the cluster.
func (n *Node) Broker() *cluster.Broker { return n.broker }

// amqpOptions translates the settings of the 0-9-1 handshake. A heartbeat of 0 means none.
func amqpOptions(cfg *config.Config) amqp091.Options {
	a := &cfg.AMQP
	return amqp091.Options{Product: a.Product, Version: a.Version, Release: Release,
		ChannelMax: a.ChannelMax, FrameMax: a.FrameMax, Heartbeat: cmp.Or(a.Heartbeat, -1)}
}

// serverOptions translates the configuration. In the options 0 means the default and -1 off.
func serverOptions(cfg *config.Config) frontend.Options {
	a := &cfg.AMQP
	o := frontend.Options{
		Explicit:         upgrade.ExplicitOf(cfg.IsExplicit),
		QueueWait:        cfg.Cluster.QueueWait,
		HandshakeTimeout: a.HandshakeTimeout,
		KeepExpired:      !cfg.Auth.CloseExpired,
		ConsumerTimeout:  cmp.Or(a.ConsumerTimeout, -1),
		MaxConnections:   a.MaxConnections,
		Machine:          cfg.Machine,
		SpareDescriptors: socket.Spare(),
		MaxMessageSize:   a.MaxMessageSize,
		OutboxBytes:      int(a.OutboxBytes),
		InflightBytes:    int(a.InflightBytes),
		PublisherShare:   a.PublisherShare,
		Mechanisms:       a.Mechanisms,
		UserFrom:         transport.UserFrom(a.TLS.UserFrom),
		AnonymousUser:    a.AnonymousUser,
		AnonymousPass:    a.AnonymousPass,
		ProxyTrusted:     a.ProxyTrusted,
		TCP: transport.TCPOptions{
			Delay:         !a.TCP.NoDelay,
			ReceiveBuffer: a.TCP.RcvBuf,
			SendBuffer:    a.TCP.SndBuf,
			KeepAlive:     cmp.Or(a.TCP.KeepAlive, -1),
		},
	}
	if cfg.IsDefault("amqp.max_message_size") {
		o.MaxMessageSize = min(o.MaxMessageSize, largestMessage(cfg))
	}
	return o
}

// Fatal delivers an error, or nil after an ordered leave. The receiver must shut the node down.
func (n *Node) Fatal() <-chan error { return n.fatal }

// newLogExchange returns the publisher that the setting log.exchange asks for, or nil for "none".
func newLogExchange(cfg *config.Config, console *slog.Logger) *events.Log {
	o := events.LogOptions{JSON: cfg.Log.Format == config.LogJSON, Node: cfg.Node.Name, Console: console}
	if o.Level.UnmarshalText([]byte(cfg.Log.Exchange)) != nil {
		return nil
	}
	return events.NewLog(o)
}
