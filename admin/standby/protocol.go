package standby

import (
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
)

// op selects what a request does. The comments name its fields and, after the arrow, those of the
// reply. Releases exchange these numbers, and the names of all fields that a request or reply reaches.
type op uint8

// The requests between clusters.
const (
	opGreet  op = iota
	opPair      // Endpoint, Called, Key -> Founder, Warning
	opResume    // ends a switchover that has failed
	opRound     // Round -> Round
	opYield     // Timeout -> Revision
	opDemote    // Revision, Progress
	opLacks     // -> Progress as of the promotion, Silent, Round.Delta
	opRescue    // Tenants, WentBack, Queues, Parcels, Letters -> Receipts, Differences
	opOmit      // -> Omitted; it needs meta.FeatureOmissions
)

// The requests of meta.FeatureKeptCopies.
const (
	opHistory op = iota + 16 // Round.Seen -> Round.History, Round.Hash
	opCompare                // Parcels -> Receipts
	opRestore                // Tenants, WentBack, Queues, Definitions -> Restored, Differences, Unfinished
	opProbe                  // opCompare between the nodes of one cluster
)

// The requests between the nodes of one cluster.
const (
	opBegin  op = iota + 32 // Round
	opRelay                 // Round
	opFinish                // Round -> Part
	opHold                  // Revision, Parcels -> Receipts
	opApply                 // likewise
	opAdopt                 // likewise
)

// Further requests between the nodes of one cluster.
const (
	opSkip    op = iota + 48 // Revision, Parcels -> Receipts
	opRefusal                // Refusal
)

type request struct {
	Op       op
	From     greeting
	Endpoint endpoint // of the sender
	Called   []string // the receiver's addresses, as the sender knows them
	Key      []byte   // the sender's public one, which it has yet to store
	Refusal  refusal
	Timeout  time.Duration
	Revision uint64 // of the receiver's meta.Pairing
	Progress progress
	Round    roundRequest
	Queues   map[uint64]*meta.Queue
	Parcels  map[uint64]*parcel

	Tenants     map[string]tenant // by the sender's names
	WentBack    bool              // the receiver has, so what it lacks was not deleted
	Definitions meta.Delta
	Letters     letterRoutes

	Unpacks bool // the caller can read a reply in packedForm
}

type reply struct {
	From     greeting
	Refusal  string
	Founder  string
	Warning  string
	Revision uint64
	Progress progress
	Round    roundReply
	Part     part
	Receipts map[uint64]*receipt
	Silent   map[meta.Name]bool // see silent.go

	Restored, Differences []string
	Unfinished            string // why there is more to restore
	Omitted               []omission

	// The receiver notes these.
	size     int
	unpacked int           // see cargoSize
	travel   time.Duration // from the first byte to the last
	resent   int           // how often the request was sent again after a broken connection
}

// greeting is what a cluster tells the other one about itself.
type greeting struct {
	Cluster           string
	Partner, Replaced string // see spec
	Role              meta.PairRole
	Generation        uint64
	Version           uint32 // of the commands that all its nodes know
	Key               []byte // its public one; see keys
	Rescued           bool
	Report            report
}

// path selects the definitions that the sender can copy.
func (g *greeting) path() meta.Path {
	if g.Version < meta.FeatureLasting {
		return meta.ThroughOldStandby
	}
	return meta.ThroughStandby
}

// roundRequest asks for a round. Queues go by their IDs at the source.
type roundRequest struct {
	Token, Number uint64         // a reader's random number, and the count of its rounds
	Index         uint64         // of the definitions that it has
	Seen          meta.StateHash // a state that the source must have had
	Known         uint64         // see progress; with Index, later queues are opened unasked
	Mark          uint64         // see progress
	Noted         []string       // likewise
	Open          map[uint64]*holding
	Close         []uint64
	Budget        int      // bytes
	Room          int      // bytes of large blocks that the reader can hold; 0 if unknown
	Absent        []string // the nodes that a switchover does without
	Halted        uint64   // if not 0, the revision of the pairing under which the source must be at rest
	Urgent        bool     // for a switchover; see queue.Feed.Finish
	Rest          bool     // only what the holdings lack is wanted, for a rescue
	Parks         bool     // the reader takes the QoS 2 messages that wait for their queues
}

type roundReply struct {
	At    time.Time
	Delta meta.Delta
	Hash  meta.StateHash
	Parts map[string]*part // by node ID

	History history
}

// part is one node's share of a round.
type part struct {
	Failure string // the node has not taken part
	Fresh   bool   // it has none of the earlier feeds
	Busy    string // why it is not at rest
	Full    bool   // a large block waits for a later round
	Updates map[uint64]*update
}

// holding is what a copy has. One of the fields is set, or none for an empty copy.
type holding struct {
	Queue   queue.CopyInventory
	Stream  streamHolding
	Digests []uint64 // of an MQTT store
	// LostTargets stands for all of an MQTT store but the messages for these queues; see kept.Targets.
	LostTargets []uint64
	// Unknown marks a copy that has not said what it held at its promotion.
	Unknown bool
}

// update is what a round has found in one queue.
type update struct {
	Opened   *place // of the engine, if the feed is new
	Diverged bool   // the holding does not match, and there is no feed
	Failure  string // the feed has ended
	Lag      string // why something is missing
	Busy     bool
	Content  content

	// These explain Diverged. A new feed has Damaged too; see queue.Feed.Damage.
	Holes   bool          // the source has lost nothing, but has messages that the copy cannot take
	Damaged *queue.Damage // if not nil, the source has lost nothing else
}

// content holds the changes of a queue. At most one field is set.
type content struct {
	Queue  *queue.Update
	Stream *streamUpdate
	Store  *mqttstore.Update
}

// place changes when a queue gets another log.
type place struct {
	Leader                     string
	Group, Generation, Returns uint64
}

func placeOf(q *meta.Queue) place { return place{q.Leader, q.Group, q.Generation, q.Returns()} }

// parcel is work for the leader of a queue that receives messages.
type parcel struct {
	Ticket  uint64 // see queue.StandbyCopy.Inventory
	Content content
	// Keys and Names refer to messages, and must not arrive before them.
	Keys  []byte
	Names map[name]value

	Probe holding // see probe and adoptNames
}

type receipt struct {
	Failure string
	Holding holding
	Parked  []uint64 // by opHold: see mqttstore.Engine.Parked
	Ticket  uint64   // for the next parcel
	Taken   uint64   // by opAdopt: so many of the first messages
	Empty   bool     // the queue has no message; only earlier releases read it

	Unwanted bool              // by opRescue: see errTenantGone
	Stranded map[uint64]uint64 // by opProbe: the number of messages for each of holding.LostTargets
}
