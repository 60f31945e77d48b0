package config

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/node/logsink"
)

// Config is a complete, validated configuration. Treat it as read-only once it is handed to others.
type Config struct {
	DataDir string // directory of everything that survives a restart
	Node    Node
	AMQP    AMQP
	Stream  Stream
	MQTT    MQTT
	STOMP   STOMP
	HTTP    HTTP
	Metrics Metrics
	Admin   Admin
	Store   Store
	Memory  Memory
	Queue   Queue
	Quorum  QuorumQueues
	Cluster Cluster
	// Definitions are imported before clients are served.
	Definitions Definitions
	Links       Links
	Recording   Recording
	Auth        Auth
	Log         Log
	Shutdown    Shutdown

	WebAMQP, WebMQTT, WebSTOMP Web
	// WebOrigins are the pages that WebSocket listeners trust.
	WebOrigins []string
	// Dispensable has the keys of the client listeners that stay closed if they cannot be opened.
	Dispensable []string
	// Closed says why the listeners of enabled plugins were left out, if any were.
	Closed error
	// Plugins is nil unless the node runs in RabbitMQ mode.
	Plugins *Plugins
	// Reread reads the configuration again. It is nil unless the node runs in RabbitMQ mode.
	Reread func() (*Config, error)
	// OnDisk returns the configuration that the next process would get, in any mode. It may be nil.
	OnDisk func() (*Config, error)
	// WebTLS replaces AMQP.TLS for WebSockets, if it has a certificate.
	WebTLS ServerTLS

	OAuth2 OAuth2

	Bounds        Bounds
	VHostDefaults []policy.VHostDefault
	Rules         Rules
	// Stages is nil unless upgrade.RabbitKeys changes a setting.
	Stages *Stages

	// DefaultUser, DefaultPass and DefaultVHost are created at the first start.
	DefaultUser, DefaultPass, DefaultVHost string
	// DefaultUserTags and DefaultPermissions are what DefaultUser is created with.
	DefaultUserTags    []string
	DefaultPermissions Permissions
	// LoopbackUsers may only log in from a loopback address.
	LoopbackUsers []string

	// Rejoining is no setting: node.Rejoin sets it. See cluster.Options.
	Rejoining bool
	// Machine is no setting: only tests replace the operating system.
	Machine machine.Machine

	memoryLimit string            // Memory.Limit as it was written
	preset      []string          // the keys whose values come from Presets
	sources     map[string]Source // by key; where the value comes from
}

// Stages are the meanings of the same sources before and after a cluster adopts upgrade.RabbitKeys.
type Stages struct{ Before, After *Config }

// Permissions are regular expressions for the names of queues and exchanges.
type Permissions struct{ Configure, Write, Read string }

// Metrics configures the endpoints for Prometheus.
type Metrics struct {
	Listen         string // host:port, "" to serve them with the rest of HTTP
	TLSListen      string // host:port, "" for none
	ServerTLS             // for TLSListen
	PerObject      bool   // /metrics answers as /metrics/per-object
	Path           string // another name for /metrics on these listeners
	MaxConnections int
}

// Node says which node this is.
type Node struct {
	KubernetesNode string // the machine whose label has the zone; "" for none

	Name string
	Tags []string // each KEY=VALUE, or KEY
	Zone string   // see EffectiveZone
}

// EffectiveZone returns Zone, or else the value of the tag zone, or else "".
func (n Node) EffectiveZone() string {
	for _, tag := range n.Tags {
		if zone, ok := strings.CutPrefix(tag, "zone="); ok && n.Zone == "" {
			return zone
		}
	}
	return n.Zone
}

// AMQP configures the listeners and the limits of client connections. Sizes are bytes.
type AMQP struct {
	Listen           []string // host:port; may be none if TLS has a listener
	Mechanisms       []string // of SASL, at least one
	Product          string   // server property
	Version          string   // server property
	LikeRabbitMQ     bool
	ChannelMax       uint16 // at least 1
	FrameMax         uint32 // at least 4096
	Heartbeat        time.Duration
	HandshakeTimeout time.Duration
	ConsumerTimeout  time.Duration // 0 switches it off
	AnonymousUser    string        // empty: no SASL ANONYMOUS
	AnonymousPass    string
	MaxConnections   int // of all protocols
	OwnConnections   int // of these listeners; -1: no limit
	MaxMessageSize   int64
	OutboxBytes      int64 // per connection
	InflightBytes    int64 // per publishing connection
	PublisherShare   int   // percent
	TCP              TCP
	TLS              TLS
	ProxyTrusted     []netip.Prefix // peers that send a PROXY protocol header
	Proxied          []string       // the sections whose listeners expect that
}

// TLS configures AMQP over TLS.
type TLS struct {
	ServerTLS
	Listen   []string // host:port, may be none
	UserFrom string   // cn, dn, dns, email or uri
}

// ClientCerts says whether clients show certificates.
type ClientCerts string

// The values of amqp.tls.client_certs.
const (
	ClientCertsNone    ClientCerts = "none"
	ClientCertsRequest ClientCerts = "request" // if they have one; it is verified
	ClientCertsRequire ClientCerts = "require"
)

// TCP tunes client sockets.
type TCP struct {
	NoDelay   bool
	RcvBuf    int           // bytes, 0 leaves the system's default
	SndBuf    int           // bytes, 0 leaves the system's default
	KeepAlive time.Duration // 0 switches it off
}

// Admin configures the admin listener. Cert and Key come together, and ClientCA requires them.
type Admin struct {
	Listen    string // host:port, empty for the Unix socket only
	Cert, Key string // paths of PEM files
	ClientCA  string // path of a PEM file
	Insecure  bool   // beyond loopback without TLS

	LikeRabbitMQ bool
}

// HTTP configures metrics, health, profiles and the management API. Cert and Key come together.
type HTTP struct {
	AdminTool string // path of rabbitmqadmin, or empty

	Listen string // host:port, "" for none
	ServerTLS
	TLSListen      string   // host:port; if set, TLS is served there and Listen is plain
	PathPrefix     string   // "", or a path that does not end in a slash
	Insecure       bool     // the API beyond loopback without TLS
	Origins        []string // of pages that may use the API
	MaxBody        int64    // bytes of a request
	MaxConnections int
	SessionTimeout time.Duration
	Headers        []Header
}

// Header is a header of HTTP responses.
type Header struct{ Name, Value string }

func (h *Header) check() error {
	if !httpguts.ValidHeaderFieldName(h.Name) || !httpguts.ValidHeaderFieldValue(h.Value) {
		return fmt.Errorf("%q is no valid header", h.Name)
	}
	return nil
}

// SyncMode says when a commit counts as durable.
type SyncMode string

// The modes of store.sync.
const (
	SyncAlways   SyncMode = "always"   // every group commit is synced before it is confirmed
	SyncInterval SyncMode = "interval" // a power cut may lose the last Store.Interval
	SyncOS       SyncMode = "os"       // left to the operating system
)

// Store configures the message store.
type Store struct {
	Sync          SyncMode
	Interval      time.Duration // for SyncInterval
	MinFree       int64         // free bytes below which the disk alarm is raised, 0 for never
	ScrubInterval time.Duration // between passes that verify stored data, 0 for none
	StallTimeout  time.Duration // after which a disk counts as hung, 0 for no watch
}

// Memory bounds the process.
type Memory struct {
	Limit int64 // bytes; a percentage is already resolved against the machine or the cgroup
	Total int64 // bytes that replace those of the machine, or 0

	blocking bool // see lowerWatermark
	// Limit is this percentage of basis bytes. Both are 0 if it was given as a size.
	percent float64
	basis   int64
}

// Queue configures every queue of the node.
type Queue struct {
	ResidentBytes    int64     // message memory of one queue before it pages to disk
	DefaultType      QueueType // of queues for which nobody says one
	StrictPolicies   bool
	QuorumRequeue    Requeue    // of quorum queues without a delivery limit
	QuorumPriorities Priorities // of new quorum queues without x-max-priority
}

// Priorities says how the priority of a message affects the order of delivery.
type Priorities string

// The values of queue.quorum_priorities.
const (
	NoPriorities  Priorities = "none" // it has no effect
	TwoPriorities Priorities = "two"  // two messages above priority 4 for each other one
)

// Requeue says where a requeued message goes.
type Requeue string

// The values of queue.quorum_requeue.
const (
	RequeueFront Requeue = "front" // to its old position
	RequeueBack  Requeue = "back"  // behind all ready messages
)

// QueueType is a type of queues, as in x-queue-type.
type QueueType string

// The values of queue.default_type.
const (
	Classic QueueType = "classic" // one copy
	Quorum  QueueType = "quorum"  // copies on several nodes
	// StreamType is a log with copies on several nodes.
	StreamType QueueType = "stream"
)

// QuorumQueues configures the queues that have copies on several nodes.
type QuorumQueues struct {
	GroupSize       int // copies of a queue that does not say it
	groups.Settings     // without ScrubInterval, which is in Store
}

// Cluster configures the links to other nodes and the replicated state.
type Cluster struct {
	Tags           []string // KEY=VALUE
	Name           string   // "" for the name of the first node
	Listen         string   // host:port for other nodes, "" for a standalone node
	Advertise      string   // host:port at which other nodes reach Listen, "" to derive it
	Join           []string // members of the cluster to join, for a node without metadata
	Initial        []string // all first members of a new cluster, this node among them
	Discover       string   // host:port, where host resolves to all nodes; "" for none
	Secret         string   // shared by all nodes, "" for none
	FormerSecret   string   // still used by some nodes; "" if unchanged, or NoSecret
	TLS            ClusterTLS
	LeaderLocator  LeaderLocator // where queues go that do not say it
	FailureTimeout time.Duration // after which a silent node loses the lead of its Raft groups
	TargetSize     int           // running nodes that a health check expects
	InitialWait    time.Duration // until a part of Initial founds the cluster; 0: a majority does
	AutoBalance    bool
	FoundingWait   time.Duration // for a cluster that looks for a member of this name
	QueueWait      time.Duration // of a request, for the failed node of its classic queue
	SlowMargin     time.Duration // 0 if this node never counts as slow
	NodeTimeout    time.Duration // after which an unreachable node counts as down
	SilenceTimeout time.Duration // likewise for one that hangs or is cut off
	CommitTimeout  time.Duration // after which a topology change fails
}

// HasPeers reports whether the settings name other nodes.
func (c *Cluster) HasPeers() bool { return len(c.Join)+len(c.Initial) > 0 || c.Discover != "" }

// ExpectedSize returns the number of running nodes that a complete cluster has at least.
func (c *Cluster) ExpectedSize() int {
	if c.Discover != "" { // some of Initial may not exist
		return c.TargetSize
	}
	return max(len(c.Initial), c.TargetSize)
}

// ClusterTLS names the PEM files for links between nodes; all three are set, or none.
type ClusterTLS struct {
	CA, Cert, Key string
	KeyPassword   string
	Optional      bool
}

// NoSecret as Cluster.FormerSecret says that there was none.
const NoSecret = "none"

// open reports whether unauthenticated nodes may connect.
func (c *Cluster) open() bool {
	return (c.Secret == "" || c.FormerSecret == NoSecret) && (c.TLS == (ClusterTLS{}) || c.TLS.Optional)
}

// LeaderLocator says which node leads a new queue.
type LeaderLocator string

// The ways to place a queue.
const (
	ClientLocal LeaderLocator = "client-local" // the node that the client is connected to
	Balanced    LeaderLocator = "balanced"     // the node that leads the fewest queues
)

// Definitions says which definitions the node imports when it starts.
type Definitions struct {
	Load            string // a file, or a directory with *.json files; empty for none
	OnlyUsers       bool   // a new cluster has no users but those of Load
	URL             string // replaces Load
	SkipIfUnchanged bool   // or else each start imports them; see upgrade.RepeatedImports
	TLS             ProviderTLS
}

// Links configures shovels and federation.
type Links struct {
	SecretsDir  string      // holds the files that their URIs may name; empty for none
	Predeclared bool        // shovels declare no queues unless their definitions say so
	TLS         ProviderTLS // the defaults for amqps URIs
	Shovels     []Shovel
}

// Shovel is a shovel that the configuration defines.
type Shovel struct {
	Name       string
	VHost      string `yaml:",omitempty"` // empty for Config.DefaultVHost
	Definition map[string]any
}

func (s *Shovel) check() error {
	if s.Name == "" || len(s.Definition) == 0 {
		return errors.New("a shovel needs a name and a definition")
	}
	return nil
}

// LogFormat is the form of log lines.
type LogFormat string

// The formats of log.format.
const (
	LogText LogFormat = "text"
	LogJSON LogFormat = "json"
)

// Log configures the log.
type Log struct {
	Level  slog.Level
	Format LogFormat
	// Exchange is the least severe level that is published as messages, or "none".
	Exchange string

	Console                bool
	File                   logsink.File
	Syslog                 logsink.SyslogOptions
	FileStyle, SyslogStyle LogStyle
}

// Shutdown configures how the node goes down.
type Shutdown struct {
	Timeout time.Duration
}

// Source says where a value comes from.
type Source struct {
	Origin Origin
	Name   string // the file path, variable or --flag; empty for a default
}

// Origin is a kind of source. A greater origin overrides a smaller one.
type Origin uint8

// The origins of values.
const (
	FromDefault Origin = iota
	FromFile
	FromEnvironment
	FromFlag
)

// String returns the source as shown to the operator, such as "environment BROKERD_LOG_LEVEL".
func (s Source) String() string {
	switch s.Origin {
	case FromFile:
		return "file " + s.Name
	case FromEnvironment:
		return "environment " + s.Name
	case FromFlag:
		return "flag " + s.Name
	default:
		return "default"
	}
}

// IsDefault reports whether a key is unset and has its built-in default.
func (c *Config) IsDefault(key string) bool {
	k := findKey(key)
	return k != nil && c.Source(key).Origin == FromDefault && k.format(c).String() == k.defaultValue()
}

// IsExplicit reports whether the operator has set a key under its own name, and not by a Preset.
func (c *Config) IsExplicit(key string) bool {
	return c.Source(key).Origin != FromDefault && !slices.Contains(c.preset, key)
}

// Source returns where the value of a key comes from, or the zero Source for an unknown key.
func (c *Config) Source(key string) Source { return c.sources[key] }
