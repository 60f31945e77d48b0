package losses

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
)

// The reasons that are not the name of a queue.Exit.
const (
	Unroutable  = "unroutable"
	Returned    = "returned"    // unroutable, and given back to its publisher
	Unreachable = "unreachable" // a node did not answer
	// PublishFailed is for messages without confirms that met an error, or a channel that one had closed.
	PublishFailed = "publish-failed"
	// NodeRemoved is for the messages that only removed nodes had. Nobody can count them.
	NodeRemoved = "node-removed"
	// Erased is for what an operator deletes outside queues: a part of a stream, or retained messages.
	Erased = "erased"
	// LeftOut is for what a command does not carry by design, such as a transient queue in a switchover.
	LeftOut = "left-out"
)

// StreamDeleted is the cause that tells the deletion of a stream from that of a queue. It is stored.
const StreamDeleted = "the stream was deleted"

// NoSubscriber is the cause of the unroutable messages of MQTT clients. It is stored.
const NoSubscriber = "MQTT topics without a subscriber"

// The other causes for which unroutable messages are Routine. They are stored.
const (
	NoAudience = "events without a subscriber"
	LateReply  = "replies whose requester has left"
)

// NoExchange is a cause of PublishFailed. It is stored.
const NoExchange = "the exchange did not exist"

// Reasons returns all reasons.
func Reasons() (list []string) {
	for e := queue.ExitRejected; e < queue.Exits; e++ {
		list = append(list, e.String())
	}
	return append(list, Unroutable, Returned, Unreachable, PublishFailed, NodeRemoved, Erased, LeftOut)
}

// Status says whether a loss needs attention. The numbers are stored.
type Status uint8

// The statuses.
const (
	Unexpected Status = iota
	Requested         // by a command, or by the publisher
	Intended          // see Intent; never stored
	Routine           // healthy applications cause it
	Restored          // by undo; see Ledger.Restored
)

func (s Status) String() string {
	return [...]string{"unexpected", "requested", "intended", "routine", "restored"}[min(s, Restored)]
}

// The kinds of places, and the names that are not an object's own.
const (
	Queue, Exchange = "queue", "exchange"

	DefaultExchange = "amq.default"
	Temporaries     = "(temporary)" // all queues that the broker has named
	Others          = "(others)"    // all beyond a virtual host's share
)

// Place is a queue or an exchange.
type Place struct {
	VHost      meta.VHostIdentity
	Kind, Name string
}

// PlaceOf returns the place of q. If its vhost is deleted, the place belongs to none.
func PlaceOf(s *meta.State, q *meta.Queue) Place {
	p := Place{s.VHostIdentity(q.VHost), Queue, q.Name}
	switch {
	case !p.VHost.Owns(q.ID):
		p.VHost = s.VHostIdentity("")
	case q.Role() > meta.RoleMQTTStore:
		p.Kind = Exchange
		p.Name, _ = q.StoreOf()
	case strings.HasPrefix(q.Name, generatedPrefix):
		p.Name = Temporaries
	}
	return p
}

// Source says where and why messages are lost.
type Source struct {
	Place
	Reason string
	Status Status `json:",omitzero"`
	Cause  string `json:",omitzero"`
	Via    string `json:",omitzero"` // the exchange in which Entry.Keys found no queue
	// Lifetime is LifetimeOf the queue, which may be gone when the loss is listed. Older entries lack it.
	Lifetime string `json:",omitzero"`
}

// Uncounted reports whether the entries of s are losses although they have no Messages. Releases
// before 0.7.0 take them for entries that only name clients, and so list none.
func (s *Source) Uncounted() bool { return s.Reason == NodeRemoved }

// Client is who has caused a loss. The zero value is nobody.
type Client struct {
	User, Address, Name string `json:",omitzero"`
}

func (c Client) String() string {
	s := c.User
	if c.Name != "" {
		s += " (" + c.Name + ")"
	}
	if c.Address != "" {
		s += " at " + c.Address
	}
	return strings.TrimSpace(s)
}

// Entry sums up losses. One without Messages only names clients for the losses of its place and
// reason, which a queue's leader counts without knowing them. It is stored as a line of JSON, and
// the parser relies on the order of the fields up to Last.
type Entry struct {
	ID uint64 // the same in all its versions
	Source
	Messages    uint64
	First, Last time.Time
	Keys        []string `json:",omitzero"`
	Clients     []Client `json:",omitzero"`
	// Mismatch says how one of the messages has missed the nearest binding of a headers exchange.
	Mismatch string `json:",omitzero"`
	// Credited is the part of Messages that undo has brought back. Report.Judge sets it.
	Credited uint64 `json:"-"`
}

// suspects reports whether e only names consumers whose rejections became dead letters. Most of those
// arrive, so it is not stored.
func (e *Entry) suspects() bool { return e.Messages == 0 && e.Reason == queue.ExitNoTarget.String() }

// Samples bounds the keys and the clients of an entry.
const Samples = 3

// sample adds new values to list while there is room.
func sample[T comparable](list []T, values ...T) []T {
	for _, v := range values {
		if len(list) < Samples && !slices.Contains(list, v) {
			list = append(slices.Clip(list), v) // copies of the entry share the old list
		}
	}
	return list
}

// Encode appends entries to b.
func Encode(b []byte, entries ...Entry) []byte {
	const usualLine = 320
	out := bytes.NewBuffer(slices.Grow(b, len(entries)*usualLine))
	encoder := json.NewEncoder(out)
	for i := range entries {
		_ = encoder.Encode(&entries[i]) // no field can fail
	}
	return out.Bytes()
}

// Decode reverses Encode. It skips what it cannot read.
func Decode(b []byte) (entries []Entry) {
	for line := range bytes.Lines(b) {
		if e := (Entry{}); json.Unmarshal(line, &e) == nil {
			entries = append(entries, e)
		}
	}
	return entries
}
