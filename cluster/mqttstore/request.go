package mqttstore

import (
	"encoding/gob"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// kind selects what an op does. The comments name its fields and, after the arrow, those of its
// result. Nodes exchange these numbers and the names of the fields. Every op may be repeated after
// a change of leader.
type kind uint8

const (
	opStats      kind = iota // -> Stats
	opMatch                  // Topic (a filter), From -> Page
	opRetain                 // Topic, Record, By, IfOwned, Waited, Received; an empty record deletes
	opClaim                  // Write.Session, Write.Owner -> State
	opWrite                  // Write
	opKeepWill               // By, Will -> Pending
	opSucceed                // By, Will.Resumes -> Pending
	opDelayWill              // By, Will.Delay
	opCheckWill              // By
	opRevokeWill             // By, IfOwned
	opTake                   // Take -> Taken
)

type op struct {
	Kind        kind
	Topic, From string
	Record      []byte
	By          Author
	Write       Write
	Will        Will
	Take        Take
	IfOwned     bool
	Waited      time.Duration // between received and the sending
	Received    int64         // received in Unix nanoseconds; 0 if the leader must not doubt Waited
	received    time.Time
}

// Use says what a store is needed for. Each includes the ones before.
type Use uint8

// The uses. Without a store, an op that has none has the zero result.
const (
	unused   Use = iota
	ForWills     // and for the tombstones of deletions
	ForSessions
	ForRetained // only such a store is asked for retained messages
)

func (o *op) use() Use {
	switch {
	case o.Kind == opRetain && len(o.Record) > 0:
		return ForRetained
	case o.Kind == opClaim || o.Kind == opWrite || o.Kind == opTake:
		return ForSessions
	case o.Kind == opKeepWill || o.Kind == opRetain && o.By != Author{}:
		return ForWills
	}
	return unused
}

// size estimates the memory that o holds, in bytes.
func (o *op) size() (n int) {
	for _, offer := range o.Take.Offers {
		n += len(offer.Record)
	}
	return n + entryOverhead + len(o.Topic) + len(o.From) + len(o.Record) + len(o.Will.Data) + len(o.Write.State) + SizeOf(o.Write.Messages)
}

type result struct {
	Refusal Refusal
	Page    Page
	State   []byte
	Stats   Stats
	Pending bool
	Taken   Taken
}

func init() {
	gob.RegisterName("mqtt.ops", []op(nil))
	gob.RegisterName("mqtt.results", []result(nil))
}

// Refusal is an error that the store decided on. The operation had no effect.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// The refusals.
const (
	ErrFull      Refusal = "the retained messages of the vhost have reached mqtt.max_retained_bytes"
	ErrNoMemory  Refusal = "the MQTT stores of all vhosts have reached mqtt.max_store_memory"
	ErrTooLarge  Refusal = "a retained message, or one with QoS 2 in a persistent session, has at most 32 MiB"
	ErrClaimed   Refusal = "another connection has taken over the session"
	ErrBusy      Refusal = "too many QoS 2 messages wait for their queues"
	ErrWillsFull Refusal = "the wills of the vhost have reached mqtt.max_retained_bytes"
	ErrRunEnded  Refusal = "the run of the client's node is not the current one"
	errAgain     Refusal = "the leader of the MQTT store wants the request again"
	errDeposed   Refusal = "the MQTT store has another leader"
	errUnknown   Refusal = "the leader of the MQTT store does not know the request"
)

// Write replaces the state of a session and accepts messages, atomically.
type Write struct {
	Session uint64 // ID of the session's queue; the state is deleted soon after the queue
	Owner   uint64 // as given to Claim
	Number  uint64 // increases with each write of the owner, from 1
	State   []byte
	// Messages reach each of their targets once and in order.
	Messages []Message
}

// Message is an encoded record and the IDs of its target queues, each once.
type Message struct {
	Record  []byte
	Targets []uint64
}

// SizeOf returns about how many bytes the messages take.
func SizeOf(list []Message) (n int) {
	for _, m := range list {
		n += len(m.Record) + 8*len(m.Targets)
	}
	return n
}

// Author identifies the connection that retains a message. It is zero for an operator.
type Author struct {
	Client     uint64 // stands for the client id
	Connection uint64 // see pubsub.Claim.Stamp
}

// Will is the will of a connection.
type Will struct {
	Run     meta.Owner // of the connection's node
	Listed  uint64     // an index of the metadata at which that node had joined
	Delay   time.Duration
	Resumes bool   // the connection has resumed a session
	Data    []byte // for Options.PublishWill
}

// Revocation deletes the will of a connection.
type Revocation struct {
	By Author
	// IfOwned spares a will that the store has taken over. Leaders up to 0.7.0 ignore it.
	IfOwned bool
}

// Retained is a retained message. Record is encoded, and must not be modified.
type Retained struct {
	Topic  string
	Record []byte
}

// Page is a part of the retained messages that match a filter, ordered by topic level.
type Page struct {
	Messages []Retained
	// Next is the topic at which the search continues, even if Messages is empty, or "" at the end.
	Next string
}

// Stats describes a store.
type Stats struct {
	Retained      int
	RetainedBytes int64 // as counted against Limit
	Limit         int64
	Waiting       int    // accepted QoS 2 messages that some target has not answered for
	WaitingSince  int64  // arrival of the oldest, Unix milliseconds
	WaitingFor    uint64 // ID of its target
	// Accepted is the number of the latest QoS 2 message. None up to Relayed waits.
	Accepted, Relayed uint64
	// Refused counts the messages not retained for lack of room, and Resent the QoS 2 messages
	// that a target got again because it could not store them. Both restart with each leader.
	Refused, Resent uint64
	Wills           int
	// WillsPublished counts the wills that the store has taken over from lost nodes, and
	// WillsRefused those that it had no room for. Both restart with each leader.
	WillsPublished, WillsRefused uint64
}
