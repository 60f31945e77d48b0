package meta

import (
	"reflect"
	"slices"
	"strings"
)

// Entities of the replicated state. They are immutable once in the state: a change makes a new
// value. Arguments are encoded AMQP field tables (without the length prefix), nil for none, kept
// byte for byte as the client sent them.

// VHost is a virtual host.
type VHost struct {
	Name             string
	Description      string
	Tags             []string
	DefaultQueueType string
	Tracing          bool
	Protected        bool
	Policies         PolicyChoice
	// ID is from the sequence of queue ids: above those of all earlier vhosts and queues, and below
	// those of its own queues. It is 0 if the vhost predates FeatureVHostIDs. Proposers cannot set it.
	ID        uint64
	ManagedBy string // see [ManagedBy]
}

// PolicyChoice says which of the policies that match a queue or an exchange apply to it.
type PolicyChoice uint8

const (
	// PoliciesUnsettled marks vhosts that predate the choice. They merge policies until
	// SettlePolicies decides. In a PutVHost it leaves the choice unchanged.
	PoliciesUnsettled PolicyChoice = iota
	// PoliciesFirst applies only the policy with the highest priority. It is the default.
	PoliciesFirst
	// PoliciesMerged applies all matching policies, merged key by key.
	PoliciesMerged
)

// MergesPolicies reports whether all policies that match apply.
func (v *VHost) MergesPolicies() bool { return v.Policies != PoliciesFirst }

// User is a broker user. PasswordHash is empty when password login is refused.
type User struct {
	Name          string
	PasswordHash  []byte
	HashAlgorithm string // HashArgon2id, HashSHA256, HashSHA512, HashMD5
	Tags          []string
	ManagedBy     string // see [ManagedBy]
}

// Permission holds the three regular expressions of a user in a vhost.
type Permission struct {
	User, VHost            string
	Configure, Write, Read string
	ManagedBy              string // see [ManagedBy]
}

// TopicPermission restricts the routing keys of a topic exchange.
type TopicPermission struct {
	User, VHost, Exchange string
	Write, Read           string
	ManagedBy             string // see [ManagedBy]
}

// Exchange is a declared exchange. The default exchange is not stored.
type Exchange struct {
	VHost, Name string
	Type        string
	Durable     bool
	AutoDelete  bool
	Internal    bool
	Arguments   []byte
	// Former is as in Queue.
	Former [][]byte
	// Owner is the run that owns a transient exchange. It is zero for a durable one.
	Owner Owner
	// Leader is the id of the node that leads the exchange's store (see StoreName), or "" if it has
	// none. For a replicated store, Leader and Sequencer only indicate that it exists; see
	// State.Stores.
	Leader string
	// Sequencer is the id of the node that leads the sequencer of the exchange (see SequencerName),
	// "" for an exchange without one.
	Sequencer string
	// Renewed marks an auto-delete exchange that a client has declared while its bindings were about to
	// go. It outlasts the deletion of their destinations, as if it had been declared afterwards. That
	// deletion clears the mark, and so does the next Bind.
	Renewed bool
	// Creator is the user who declared it, if that is known. It is only shown.
	Creator   string
	ManagedBy string // see [ManagedBy]
}

// Types of queues.
const (
	TypeClassic = "classic" // one leader, which has the only copy
	TypeQuorum  = "quorum"  // copies on the members of a ReplicaGroup
	TypeStream  = "stream"  // an append-only log, in a ReplicaGroup of streams
	// TypeStore marks the internal queues of exchanges and the MQTTStore, which clients do not see.
	TypeStore = "exchange-store"
)

// Name prefixes of the internal queues: for delayed messages, for recent history, and for
// deduplication. Clients cannot declare such names.
const (
	storePrefix     = "amq.delayed."
	historyPrefix   = "amq.history."
	sequencerPrefix = "amq.guard."
)

// typeRecentHistory is the exchange type that replays recent messages to newly bound queues.
const typeRecentHistory = "x-recent-history"

// StoreName returns the name of the store of x: the internal queue that holds its delayed messages
// or its history. The store exists if Leader is set, and shares the exchange's lifetime and
// durability.
func (x *Exchange) StoreName() string {
	if x.Type == typeRecentHistory {
		return historyPrefix + x.Name
	}
	return storePrefix + x.Name
}

// SequencerName returns the name of the sequencer of x: the internal queue that drops duplicates
// before x routes them. It exists if Sequencer is set, and shares the exchange's lifetime and
// durability.
func (x *Exchange) SequencerName() string { return sequencerPrefix + x.Name }

// Queue is a declared queue.
type Queue struct {
	ID          uint64 // unique among all queues that ever existed
	VHost, Name string
	Type        string // TypeClassic, TypeQuorum, TypeStream or TypeStore
	Durable     bool
	AutoDelete  bool
	Exclusive   bool
	Arguments   []byte
	Leader      string // node id; "" if Group is set
	Group       uint64 // id of the ReplicaGroup of a quorum queue, stream or replicated store, or 0
	Attempt     uint64 // increases with each attempt to leave Group; see ReturnQueue
	Generation  uint64 // increases with each RegroupQueue
	Creator     string // the user who declared it, if that is known; it is only shown
	// Former holds the arguments from before each alteration that a redeclare may still have, the
	// latest first.
	Former [][]byte
	// NamedQuorum says that the declaration itself named the type quorum, whereas Arguments also have
	// a default type. It is only a hint for RabbitMQ's copy of the queue: older releases drop it.
	NamedQuorum bool
	// TwoPriorities gives the queue a normal and a high priority. It decides how messages are
	// stored, so it is fixed at the declaration and survives a conversion.
	TwoPriorities bool
	// StrictPriorities gives it 32 priorities instead, and is fixed in the same way.
	StrictPriorities bool
	// Paused says that an operator has stopped the queue's deliveries.
	Paused bool
	// PinnedMembers says that an operator chose the members, and PinnedLeader is the node that one
	// chose to lead, or "". That node may have been removed since. Only balancing reads them.
	PinnedMembers bool
	PinnedLeader  string
	// Owner is the run with which a transient or exclusive queue is deleted. It is zero otherwise.
	Owner Owner
	// Connection identifies the owning connection of an exclusive queue within Owner, 0 for none.
	Connection uint64
	// Shelved is nil unless this is the shelf of a deleted queue.
	Shelved   *Shelved
	ManagedBy string // see [ManagedBy]
}

// returnShift is the bit of Queue.Attempt at which the count of completed returns starts.
const returnShift = 32

// Returns reports how often q was converted from a quorum queue to a classic queue.
func (q *Queue) Returns() uint64 { return q.Attempt >> returnShift }

// StoreOf returns the exchange of which q is the store or the sequencer; ok is false for all other
// queues.
func (q *Queue) StoreOf() (exchange string, ok bool) {
	if q.Type != TypeStore {
		return "", false
	}
	for _, prefix := range []string{historyPrefix, sequencerPrefix, storePrefix} {
		if exchange, ok = strings.CutPrefix(q.Name, prefix); ok {
			return exchange, true
		}
	}
	return "", false
}

// store returns a new store for x, without an id, or nil if x needs none.
func (x *Exchange) store() *Queue {
	if x.Leader == "" {
		return nil
	}
	q := &Queue{VHost: x.VHost, Name: x.StoreName(), Type: TypeStore, Durable: x.Durable, Leader: x.Leader, Owner: x.Owner}
	if x.Type == typeRecentHistory {
		q.Arguments = x.Arguments
	}
	return q
}

// sequencer returns a new sequencer for x, without an id, or nil if x needs none.
func (x *Exchange) sequencer() *Queue {
	if x.Sequencer == "" {
		return nil
	}
	return &Queue{VHost: x.VHost, Name: x.SequencerName(), Type: TypeStore, Durable: x.Durable, Arguments: x.Arguments, Leader: x.Sequencer,
		Owner: x.Owner}
}

// Owner names one run of one node. The zero Owner means none.
type Owner struct {
	Node        string
	Incarnation uint64
}

// Node describes a node's addresses, versions and latest run. A node that was started but never
// registered by PutNode has only a name and a run.
type Node struct {
	Name           string   // the node id: never changes, and is the key
	DisplayName    string   // the name shown to operators; unique unless empty
	Address        string   // of its cluster listener, host:port
	AMQP           []string // addresses of its AMQP listeners
	Admin          string   // address of its admin listener
	HTTP           string   // address of its HTTP listener
	Release        string   // version of the program
	Protocol       uint32   // highest inter-node protocol version that it supports
	CommandVersion uint32   // highest command version that it can apply; 0 if unknown
	Zone           string   // nodes of one zone may fail together; "" for none
	Draining       bool     // it accepts no new queues or clients
	Incarnation    uint64   // number of the latest run, from 1; 0: never started
	Ended          bool     // the latest run has ended
}

// ReplicaGroup is the desired configuration of a Raft group that replicates quorum queues or
// streams. Only the group itself knows its actual members and leader.
type ReplicaGroup struct {
	ID        uint64   // from 1, never used again
	Members   []string // node ids, ascending, at least one
	Preferred string   // the member that should lead when all are healthy
	Size      int      // desired number of members, if there are enough nodes
	Founders  []string // initial members, which bootstrap the log; nil once one has left
	// Streams is set if the group holds streams. It then holds nothing else, so that a member that
	// copies a large stream delays no quorum queue.
	Streams bool
}

// DestinationKind is the type of a binding's destination.
type DestinationKind uint8

// The kinds of destination.
const (
	ToQueue DestinationKind = iota
	ToExchange
)

// Binding routes from a source exchange to a queue or exchange. All fields but ManagedBy identify
// it; the order of the keys in Arguments does not matter.
type Binding struct {
	VHost, Source   string
	Destination     string
	DestinationKind DestinationKind
	RoutingKey      string
	Arguments       []byte
	ManagedBy       string // see [ManagedBy]
}

// Policy is a policy or an operator policy. Package cluster/policy interprets it.
type Policy struct {
	VHost, Name string
	Operator    bool
	Pattern     string
	ApplyTo     string
	Priority    int32
	Definition  []byte // JSON object
	ManagedBy   string // see [ManagedBy]
}

// Parameter is a runtime parameter; VHost is empty for global ones.
type Parameter struct {
	VHost, Component, Name string
	Value                  []byte // JSON
	Author                 Author // zero unless it is an enabled shovel or upstream
	Revision               uint64 // differs each time that an enabled parameter is set
	Moved                  int64  // see CountMoved
	ManagedBy              string // see [ManagedBy]
}

// Hash algorithms of User.HashAlgorithm, by the names that RabbitMQ definitions use where it has
// one.
const (
	HashArgon2id = "brokerd_argon2id"
	HashSHA256   = "rabbit_password_hashing_sha256"
	HashSHA512   = "rabbit_password_hashing_sha512"
	// HashMD5 was used by RabbitMQ before 3.6. It is only for imported users.
	HashMD5 = "rabbit_password_hashing_md5"
)

// SameDescription reports whether n and o agree in everything that PutNode sets.
func (n *Node) SameDescription(o *Node) bool {
	a, b := *n, *o
	a.Incarnation, a.Ended, a.Zone, a.AMQP = 0, false, "", nil
	b.Incarnation, b.Ended, b.Zone, b.AMQP = 0, false, "", nil
	return reflect.DeepEqual(a, b) && slices.Equal(n.AMQP, o.AMQP)
}
