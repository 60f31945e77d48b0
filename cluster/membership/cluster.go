package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Options make a Cluster.
type Options struct {
	// NodeID names this node for ever.
	NodeID string
	// Meta configures the metadata group. OnApplied belongs to the Cluster.
	Meta meta.Options
	// Tasks run in the background until the node closes.
	Tasks *tasks.Tasks
	// Network connects this node with others; nil for a node that stays alone. The Cluster serves and closes it.
	Network *network.Network
	// Formation says how a node without metadata finds its cluster.
	Formation Formation
	// Node is what the other nodes are told of this one: DisplayName, AMQP, Admin, HTTP, Release. See Cluster.Describe.
	Node meta.Node
	// LastRun and NoteRun are as in Options of package cluster.
	LastRun uint64
	NoteRun func(run uint64) error
	// RosterFile and Needed are as in Options of package cluster, ReplicaMark is groups.Options.Mark.
	RosterFile, ReplicaMark string
	Needed                  func(ctx context.Context, node string) string
	// CommitTimeout bounds a change of the metadata.
	CommitTimeout time.Duration
	// NodeTimeout is after how long without a link a node counts as down.
	NodeTimeout time.Duration
	// Removed is told that the cluster has removed this node while it was cut off, with ErrRemoved. It may be called again, and must not wait. May
	// be nil.
	Removed func(error)
	// Alarmed is told what the nodes of the cluster are short of whenever that may have changed: sorted, empty for nothing. It must not wait. May
	// be nil.
	Alarmed func(names []string)
	// Linked is told that a link to another node is up or lost. It must not wait. May be nil.
	Linked func(node string, up bool)
	// Noticed gets what another node says about anything but the membership. It must not wait. May be nil.
	Noticed func(node string, notice *peerv1.Notice)
	// NamesActors says whether anybody wants to know who has changed the metadata. May be nil: nobody.
	NamesActors func() bool
	Logger      *slog.Logger
}

// Links carry notices to the other nodes.
type Links interface {
	// Connect keeps a link to a node until Disconnect, which waits for those who use it.
	Connect(node string)
	Disconnect(node string)
	// Serves says whether a node has a link to this one.
	Serves(node string) bool
	// Notify returns false if the notice cannot be sent now. It does not wait.
	Notify(node string, notice *peerv1.Notice) bool
	Close()
}

// Cluster is the cluster as this node sees it: its members, their metadata, and who can be reached. All methods are safe for concurrent use.
type Cluster struct {
	opts    Options
	log     *slog.Logger
	tasks   *tasks.Tasks
	network *network.Network // nil: there are no other nodes
	links   Links            // nil without network; set by Open
	nodes   *nodes
	id      atomic.Pointer[string]     // of the cluster
	owner   atomic.Pointer[meta.Owner] // this run of this node
	missed  uint64                     // see Missed; set by Open

	onSilent  func(node string) // see OnSilent; may be nil
	recalled  roster            // as Open has found it
	refetched bool              // Open has set the metadata aside
	saving    sync.Mutex        // guards the roster's file and rosterSum
	rosterSum uint32            // checksum of that file

	meta *meta.Group
	// opened is closed once meta is there: the listener must answer before, so that nodes that start together find each other.
	opened chan struct{}

	// current is the state that this node acts on; see SetState.
	current atomic.Pointer[meta.State]

	mu   sync.Mutex // guards self
	self meta.Node  // what the others are told of this node
}

// New returns the Cluster of a node that is not open yet: only ID, State and Reachable may be used, and its services answer UNAVAILABLE.
func New(o Options) *Cluster {
	c := &Cluster{opts: o, log: o.Logger, tasks: o.Tasks, network: o.Network, opened: make(chan struct{}), self: o.Node}
	c.nodes = newNodes(c)
	if o.Meta.ElectionTimeout == 0 {
		c.opts.Meta.ElectionTimeout = c.ElectionTimeout()
	}
	c.opts.Meta.OnApplied = c.nodes.announce
	if c.network != nil {
		peerv1.RegisterMembershipServiceServer(c.network.Server(), &membershipService{cluster: c})
	}
	return c
}

// Open brings up the metadata, makes this node a member, and begins its next run. links are nil for a node that stays alone.
func (c *Cluster) Open(ctx context.Context, links Links) error {
	c.links = links
	if err := c.openMeta(ctx); err != nil {
		return err
	}
	if err := c.register(ctx); err != nil {
		return err
	}
	if err := c.beginRun(ctx, 0); err != nil {
		return fmt.Errorf("cluster: starting node %s: %w", c.opts.NodeID, err)
	}
	return nil
}

// Watch begins to look after the other nodes. State must be set.
func (c *Cluster) Watch() {
	c.Follow(c.State())
	if c.network != nil {
		c.tasks.Spawn((&watcher{c}).watch)
		c.tasks.Spawn(c.nodes.followDetector)
	}
}

// Close ends the metadata group, the links and the listener. The node must have closed everything that uses them. ctx bounds how long that
// may take, and others how long the metadata wait for other nodes: what is cut off then is no error.
func (c *Cluster) Close(ctx, others context.Context) error {
	var err error
	if c.meta != nil {
		if err = c.meta.Shutdown(others); errors.Is(err, meta.ErrTimeout) && ctx.Err() == nil {
			c.log.Warn("the metadata were closed without waiting for the other nodes", "error", err)
			err = nil
		}
	}
	if c.network == nil {
		return err
	}
	if c.links != nil {
		c.links.Close()
	}
	return errors.Join(err, c.network.Close(ctx))
}

// Opened is closed once there is a metadata group.
func (c *Cluster) Opened() <-chan struct{} { return c.opened }

// Meta returns the metadata group, nil before Open has it.
func (c *Cluster) Meta() *meta.Group { return c.meta }

// Network returns what connects this node with others, nil for a node that stays alone.
func (c *Cluster) Network() *network.Network { return c.network }

// State returns the latest state that took effect on this node. It never waits.
func (c *Cluster) State() *meta.State { return c.current.Load() }

// SetState says that s has taken effect on this node.
func (c *Cluster) SetState(s *meta.State) { c.current.Store(s) }

// ID returns the id of the cluster, "" while this node is in none. It never waits.
func (c *Cluster) ID() string {
	if id := c.id.Load(); id != nil {
		return *id
	}
	return ""
}

// NodeID returns the id of this node.
func (c *Cluster) NodeID() string { return c.opts.NodeID }

// NodeName returns what people call a node.
func (c *Cluster) NodeName(id string) string {
	if s := c.State(); s != nil {
		if n := s.Node(id); n != nil && n.DisplayName != "" {
			return n.DisplayName
		}
	}
	return id
}

// describe says what the other nodes are told of this one.
func (c *Cluster) describe() meta.Node {
	c.mu.Lock()
	n := c.self
	c.mu.Unlock()
	n.Name = c.opts.NodeID
	if n.DisplayName == "" {
		n.DisplayName = n.Name
	}
	n.CommandVersion = meta.CommandVersion
	if c.network != nil {
		n.Address = c.network.Advertised()
		n.Protocol = network.Protocol
	}
	return n
}

// Describe tells the other nodes where this one serves clients and administrators; edit changes what was told so far.
func (c *Cluster) Describe(ctx context.Context, edit func(*meta.Node)) error {
	c.mu.Lock()
	edit(&c.self)
	c.mu.Unlock()
	return c.register(ctx)
}

// register puts what this node says of itself into the metadata, unless it is there.
func (c *Cluster) register(ctx context.Context) error {
	self := c.describe()
	if known := c.meta.State().Node(self.Name); known != nil {
		self.Draining = known.Draining
		if known.SameDescription(&self) {
			return nil
		}
	}
	if _, err := c.ProposeWithRetry(ctx, "description of this node", meta.PutNode{Node: self}); err != nil {
		return fmt.Errorf("cluster: registering node %s: %w", self.DisplayName, err)
	}
	return nil
}
