package meta

import (
	"reflect"
	"slices"
	"strings"
)

// Entities of the replicated state. They are immutable once in the state: a change makes a new value. Arguments are encoded
// AMQP field tables (without the length prefix), nil for none, kept byte for byte as the client sent them.

// VHost is a virtual host.
type VHost struct {
	Name             string
	Description      string
	Tags             []string
	DefaultQueueType string
	Tracing          bool
	Protected        bool
	Policies         PolicyChoice
}

// PolicyChoice says which of the policies that match a queue or an exchange apply to it.
type PolicyChoice uint8

const (
	// PoliciesUnsettled is that of vhosts from before there was a choice. They merge until SettlePolicies decides. A PutVHost that has it
	// leaves the choice as it is.
	PoliciesUnsettled PolicyChoice = iota
	// PoliciesFirst lets the one with the highest priority apply. New vhosts have it.
	PoliciesFirst
	// PoliciesMerged lets all of them apply, merged key by key.
	PoliciesMerged
)

// MergesPolicies says whether all policies that match apply.
func (v *VHost) MergesPolicies() bool { return v.Policies != PoliciesFirst }

// User is a broker user. PasswordHash is empty when password login is refused.
type User struct {
	Name          string
	PasswordHash  []byte
	HashAlgorithm string // HashArgon2id, HashSHA256, HashSHA512, HashMD5
	Tags          []string
}

// Permission holds the three regular expressions of a user in a vhost.
type Permission struct {
	User, VHost            string
	Configure, Write, Read string
}

// TopicPermission restricts the routing keys of a topic exchange.
type TopicPermission struct {
	User, VHost, Exchange string
	Write, Read           string
}

// Exchange is a declared exchange. The default exchange is not stored.
type Exchange struct {
	VHost, Name string
	Type        string
	Durable     bool
	AutoDelete  bool
	Internal    bool
	Arguments   []byte
	// Owner is set for exchanges that go when a node's incarnation ends (not durable).
	Owner Owner
	// Leader is the id of the node that leads the store of the exchange (see StoreName), "" for an exchange without one.
	// While a store is replicated, Leader and Sequencer only say that it exists: see State.Stores.
	Leader string
	// Sequencer is the id of the node that leads the sequencer of the exchange (see SequencerName), "" for an exchange without one.
	Sequencer string
}

// Types of queues.
const (
	TypeClassic = "classic" // one leader, which has the only copy
	TypeQuorum  = "quorum"  // copies on the members of a ReplicaGroup
	// TypeStore is that of the queues that belong to exchanges. Clients do not see them.
	TypeStore = "exchange-store"
)

// Prefixes of the names of those queues: storePrefix if messages wait there until they are due, historyPrefix if they are kept for
// queues to come, sequencerPrefix if they only go through, so that repetitions are dropped. Clients cannot give such names.
const (
	storePrefix     = "amq.delayed."
	historyPrefix   = "amq.history."
	sequencerPrefix = "amq.guard."
)

// typeRecentHistory is the type of the exchanges that keep messages for queues to come.
const typeRecentHistory = "x-recent-history"

// StoreName returns the name of the queue in which x keeps messages, if it has a Leader. It is made and deleted together with the
// exchange, and as durable.
func (x *Exchange) StoreName() string {
	if x.Type == typeRecentHistory {
		return historyPrefix + x.Name
	}
	return storePrefix + x.Name
}

// SequencerName returns the name of the queue by way of which messages reach x, if it has a Sequencer. It is made and deleted together with
// the exchange, and as durable.
func (x *Exchange) SequencerName() string { return sequencerPrefix + x.Name }

// Queue is a declared queue.
type Queue struct {
	ID          uint64 // unique among all queues that ever existed
	VHost, Name string
	Type        string // TypeClassic, TypeQuorum or TypeStore
	Durable     bool
	AutoDelete  bool
	Exclusive   bool
	Arguments   []byte
	Leader      string // node id; "" if Group says who leads
	Group       uint64 // id of the ReplicaGroup of a quorum queue or a replicated store, otherwise 0
	Attempt     uint64 // goes up with each attempt to take a quorum queue out of its group, see ReturnQueue and Returns
	Generation  uint64 // goes up with each RegroupQueue
	// Owner is set for queues that go when a node's incarnation ends (not durable, or exclusive).
	Owner Owner
	// Connection identifies the owning connection of an exclusive queue within Owner, 0 for none.
	Connection uint64
}

// returnShift is where in Queue.Attempt the number of attempts begins that have succeeded.
const returnShift = 32

// Returns is how often a quorum queue has become a classic one.
func (q *Queue) Returns() uint64 { return q.Attempt >> returnShift }

// StoreOf returns the exchange of which q is the store or the sequencer; ok is false for all other queues.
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

// Sequences reports whether q is the sequencer of an exchange. Its Arguments are those of the exchange.
func (q *Queue) Sequences() bool {
	return q.Type == TypeStore && strings.HasPrefix(q.Name, sequencerPrefix)
}

// KeepsHistory reports whether q is the store of an exchange that keeps messages for queues to come. Its Arguments are those of
// the exchange.
func (q *Queue) KeepsHistory() bool {
	return q.Type == TypeStore && strings.HasPrefix(q.Name, historyPrefix)
}

// store returns the queue in which x keeps messages, without an id, nil if it needs none.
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

// sequencer returns the queue by way of which messages reach x, without an id, nil if it needs none.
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

// Node is a node of the cluster: how to reach it, what it can do, and its latest run. A node that was started but never
// announced by PutNode has only a name and a run.
type Node struct {
	Name           string   // the node id: never changes, and is the key
	DisplayName    string   // what people call it; unique unless empty
	Address        string   // of its cluster listener, host:port
	AMQP           []string // addresses of its AMQP listeners
	Admin          string   // address of its admin listener
	HTTP           string   // address of its HTTP listener
	Release        string   // version of the program
	Protocol       uint32   // greatest version of the protocol between nodes that it speaks
	CommandVersion uint32   // greatest version of commands that it can apply; 0 if it is not known
	Draining       bool     // it is to get no new queues and clients
	Incarnation    uint64   // number of the latest run, from 1; 0: never started
	Ended          bool     // that run is over
}

// ReplicaGroup is a number of nodes that have the same quorum queues, with the same content. Members is what it is to be: who is one already,
// and who leads, the members know.
type ReplicaGroup struct {
	ID        uint64   // from 1, never used again
	Members   []string // node ids, ascending, at least one
	Preferred string   // the member that is to lead when all are well
	Size      int      // number of members to have, as far as there are nodes
	Founders  []string // its first members, who begin its log; others are added to that
}

// DestinationKind says what a binding leads to.
type DestinationKind uint8

// What a binding leads to.
const (
	ToQueue DestinationKind = iota
	ToExchange
)

// Binding leads from a source exchange to a queue or exchange. All fields together are its identity; two argument tables
// that differ only in the order of their keys are the same.
type Binding struct {
	VHost, Source   string
	Destination     string
	DestinationKind DestinationKind
	RoutingKey      string
	Arguments       []byte
}

// Policy, operator policies and runtime parameters are stored for later use.
type Policy struct {
	VHost, Name string
	Operator    bool
	Pattern     string
	ApplyTo     string
	Priority    int32
	Definition  []byte // JSON object
}

// Parameter is a runtime parameter; VHost is empty for global ones.
type Parameter struct {
	VHost, Component, Name string
	Value                  []byte // JSON
}

// Hash algorithms of User.HashAlgorithm, by the names that RabbitMQ definitions use where it has one.
const (
	HashArgon2id = "brokerd_argon2id"
	HashSHA256   = "rabbit_password_hashing_sha256"
	HashSHA512   = "rabbit_password_hashing_sha512"
	// HashMD5 is what RabbitMQ had before 3.6. It is only for users that come from there.
	HashMD5 = "rabbit_password_hashing_md5"
)

// SameDescription says whether n and o agree in everything that PutNode sets.
func (n *Node) SameDescription(o *Node) bool {
	a, b := *n, *o
	a.Incarnation, a.Ended, a.AMQP = 0, false, nil
	b.Incarnation, b.Ended, b.AMQP = 0, false, nil
	return reflect.DeepEqual(a, b) && slices.Equal(n.AMQP, o.AMQP)
}
