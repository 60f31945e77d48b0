package frontend

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/machine"
)

// Options configures a Server. The zero value of a field stands for its default.
type Options struct {
	// NodeID identifies this node in reply consumers' names and in the firehose, at most 128 bytes.
	// Default: brokerd.
	NodeID string
	// SendReply sends a direct reply to the requester's node and reports whether that is reachable.
	// It must not block or keep the slices. It is nil without a cluster.
	SendReply func(node, vhost string, name, record, tail []byte) bool
	// FindReplies asks a node which of the named reply consumers exist, and waits for the answer.
	// It is nil without a cluster.
	FindReplies func(node, vhost string, names [][]byte) []bool
	// History, Audit and Spans record what clients do. Each may be nil.
	History *history.Recorder
	Audit   *audit.Trail
	// Losses, if set, learns of unroutable and rejected messages.
	Losses *losses.Ledger
	// Undo keeps unroutable messages. It must be set if Losses is.
	Undo  *undo.Bins
	Spans Spans
	// Currency holds clients back while the metadata may be outdated. It may be nil.
	Currency Currency
	// AnonymousUser and AnonymousPass are the credentials that SASL ANONYMOUS stands for. Without a
	// user the mechanism is not offered.
	AnonymousUser, AnonymousPass string
	// HandshakeTimeout bounds the time from accept to the end of the handshake, without the time
	// that the node takes to check the login. Default: 10 s.
	HandshakeTimeout time.Duration
	// StallTimeout is how long a client (see Conn.frozen) may read none of its pending output before
	// it is disconnected. Default: 30 s.
	StallTimeout time.Duration
	// LoginDelay is how long a connection that failed to log in is kept before it is closed, so
	// that guessing is slow. Default: 3 s.
	LoginDelay time.Duration
	// KeepExpired leaves an AMQP 0-9-1 connection open, without rights, when its token expires.
	KeepExpired bool
	// QueueWait is how long a request waits for a classic queue whose node has failed; see Conn.Retry.
	QueueWait time.Duration
	// Outages may be nil.
	Outages Outages
	// Explicit names the changed behaviours that apply before the cluster adopts them.
	Explicit upgrade.Explicit
	// CountsPartners reports whether a new channel also counts by queue and by exchange. Nil means false.
	CountsPartners func() bool
	// QueueByID returns nil for a deleted queue. CountsPartners needs it.
	QueueByID func(id uint64) *meta.Queue
	// Rabbit43 is cluster.Broker.Rabbit43. Nil means false.
	Rabbit43 func() bool
	// LikeRabbitMQ is cluster.Broker.LikeRabbitMQ. Nil means false.
	LikeRabbitMQ func() bool
	// CloseTimeout bounds the wait for the client's part of closing the connection; the heartbeat
	// interval does, too, when it is shorter. Default: 30 s.
	CloseTimeout time.Duration
	// ConsumerTimeout is how long a client may take to acknowledge a delivery before its channel is
	// closed; negative for no limit. It is checked every tenth of it, or every minute. Consumers,
	// queues and policies may say otherwise. Default: 30 min.
	ConsumerTimeout time.Duration
	// MaxConnections bounds the open connections, 0 for no limit.
	MaxConnections int
	// Rules returns the rules in force, and must not block. It may be nil.
	Rules func() Rules
	// Machine opens the sockets.
	Machine machine.Machine
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
	// SpareDescriptors is the number of file descriptors reserved for the rest of the process. A
	// connection that would use one is closed at once.
	SpareDescriptors int
	// MaxHandshakes bounds the connections that are not open yet. Another one takes the place of one
	// that has been silent for a tenth of HandshakeTimeout, or is closed after twice that time. Three
	// times as many more may wait for the check of their login, half of them from one address.
	// Default: as Budget allows, at most 4096.
	MaxHandshakes int
	// MaxMessageSize bounds the body of a message in bytes, at most 512 MiB. Default: 128 MiB.
	MaxMessageSize int64
	// Budget is the node's memory for input. Default: that of a node with 4 GiB.
	Budget *budget.Budget
	// OutboxBytes is how much may wait to be written to one connection before its consumers are
	// held back. Default: 1 MiB.
	OutboxBytes int
	// InflightBytes bounds a connection's published bytes that queues have not accepted yet.
	// Default: 16 MiB.
	InflightBytes int
	// DiskRoom bounds such bytes of all connections by the free disk space. Default: no bound.
	DiskRoom *diskroom.Room
	// PublisherShare is the percentage of CPU time that publishers without confirms may spend
	// together on queues whose consumers lag. It applies only while readers saturate all
	// processors. 100 means no limit. Default: 5.
	PublisherShare int
	// Mechanisms are the SASL mechanisms that clients may use. Default: all.
	Mechanisms []string
	// UserFrom says which name in a client's certificate is its user for SASL EXTERNAL. Default:
	// the common name.
	UserFrom transport.UserFrom
	// ProxyTrusted are the addresses of proxies. Connections from there must begin with a header of
	// the PROXY protocol, version 1 or 2, and count as coming from the address in it.
	ProxyTrusted []netip.Prefix
	// TCP tunes accepted sockets.
	TCP transport.TCPOptions
}

// maxNodeID bounds Options.NodeID, so that a reply consumer's name fits in a routing key.
const maxNodeID = 128

// maxMessageSizeCap is the largest value of Options.MaxMessageSize.
const maxMessageSizeCap = 512 << 20

func (o Options) withDefaults() (*Options, error) {
	setDefault(&o.NodeID, "brokerd")
	setDefault(&o.HandshakeTimeout, 10*time.Second)
	setDefault(&o.StallTimeout, 30*time.Second)
	setDefault(&o.LoginDelay, 3*time.Second)
	setDefault(&o.CloseTimeout, 30*time.Second)
	setDefault(&o.ConsumerTimeout, 30*time.Minute)
	setDefault(&o.Budget, budget.New(4<<30, budget.Patience))
	setDefault(&o.MaxHandshakes, int(min(max(o.Budget.Memory()/memoryPerHandshake, 256), 4096)))
	setDefault(&o.MaxMessageSize, 128<<20)
	setDefault(&o.OutboxBytes, 1<<20)
	setDefault(&o.InflightBytes, 16<<20)
	setDefault(&o.PublisherShare, 5)
	setDefault(&o.UserFrom, transport.UserFromCN)
	switch {
	case len(o.NodeID) > maxNodeID:
		return nil, fmt.Errorf("node id of %d bytes is longer than %d", len(o.NodeID), maxNodeID)
	case !o.UserFrom.Valid():
		return nil, fmt.Errorf("user from %q is none of cn, dn, dns, email, uri", o.UserFrom)
	case o.MaxMessageSize < 0 || o.MaxMessageSize > maxMessageSizeCap:
		return nil, fmt.Errorf("max message size %d is not within 1 and %d", o.MaxMessageSize, maxMessageSizeCap)
	case o.PublisherShare < 1 || o.PublisherShare > 100:
		return nil, fmt.Errorf("publisher share %d is not within 1 and 100", o.PublisherShare)
	case o.HandshakeTimeout < 0, o.StallTimeout < 0, o.LoginDelay < 0, o.CloseTimeout < 0, o.MaxConnections < 0, o.MaxHandshakes < 0,
		o.OutboxBytes < 0, o.InflightBytes < 0:
		return nil, fmt.Errorf("negative limit in %+v", o)
	}
	return &o, nil
}

func setDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}
