package wirestream

import "fmt"

// Key identifies a command.
type Key uint16

// The commands, with their fields after the correlation id. Those marked "one-way" have neither a
// correlation id nor a response.
const (
	DeclarePublisher  Key = iota + 1 // publisher, reference, stream
	Publish                          // one-way: publisher, [id, filter value in version 2, entry]
	PublishConfirm                   // one-way: publisher, [id]
	PublishError                     // one-way: publisher, [id, code]
	QuerySequence                    // reference, stream -> last publishing id
	DeletePublisher                  // publisher
	Subscribe                        // subscription, stream, start, credit, properties
	Deliver                          // one-way: subscription, last chunk id in version 2, chunk
	Credit                           // one-way: subscription, chunks; on failure -> code, subscription
	StoreOffset                      // one-way: name, stream, offset
	QueryOffset                      // name, stream -> offset
	Unsubscribe                      // subscription
	Create                           // stream, arguments
	Delete                           // stream
	Metadata                         // [stream] -> [broker, host, port], [stream, code, leader, [replica]]
	MetadataUpdate                   // one-way: code, stream
	PeerProperties                   // properties -> properties
	SASLHandshake                    // -> [mechanism]
	SASLAuthenticate                 // mechanism, response
	Tune                             // one-way, in both directions: frame max, heartbeat in seconds
	Open                             // vhost -> properties
	Close                            // code, reason
	Heartbeat                        // one-way
	Route                            // routing key, super stream -> [stream]
	Partitions                       // super stream -> [stream]
	ConsumerUpdate                   // from the server: subscription, active -> start
	CommandVersions                  // [key, min, max] -> [key, min, max]
	Stats                            // stream -> [name, number]
	CreateSuperStream                // name, [partition], [binding key], arguments
	DeleteSuperStream                // name

	// Response is the bit that marks the key of a response.
	Response Key = 0x8000
)

// Code is the outcome of a command. Codes other than OK serve as errors.
type Code uint16

const (
	OK Code = iota + 1
	NoStream
	SubscriptionExists
	NoSubscription
	StreamExists
	StreamUnavailable
	MechanismUnsupported
	AuthenticationFailure
	SASLError
	SASLChallenge
	LoopbackOnly
	VHostRefused
	UnknownFrame
	FrameTooLarge
	InternalError
	AccessRefused
	PreconditionFailed
	NoPublisher
	NoOffset
	MechanismChanged
	UserChanged
)

var codeTexts = [...]string{"unknown code", "ok", "stream does not exist", "subscription id exists", "subscription id does not exist",
	"stream exists", "stream is not available", "SASL mechanism is not supported", "authentication failed", "SASL error",
	"SASL challenge", "user may log in over loopback only", "access to the vhost is refused", "unknown frame", "frame is too large",
	"internal error", "access refused", "precondition failed", "publisher does not exist", "no offset is stored",
	"SASL mechanism cannot change", "user name cannot change"}

func (c Code) Error() string {
	text := codeTexts[0]
	if int(c) < len(codeTexts) {
		text = codeTexts[c]
	}
	return fmt.Sprintf("%s (%d)", text, uint16(c))
}

// Start says where a subscription begins.
type Start struct {
	Kind  StartKind
	Value int64 // the offset, or the time in Unix milliseconds
}

// StartKind is the type of a Start.
type StartKind uint16

const (
	AsSubscribed StartKind = iota // only in the response to ConsumerUpdate
	FromFirst
	FromLast
	FromNext
	FromOffset
	FromTime
)

// NoLeader is the leader of a stream that is missing or unavailable, in the response to Metadata.
const NoLeader uint16 = 0xffff
