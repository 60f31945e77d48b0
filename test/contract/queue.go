package contract

import (
	"errors"
	"fmt"
	"time"
)

// A Type says where messages wait for their consumers.
type Type string

// The types of queues, and of the subscriptions of MQTT.
const (
	Classic     Type = "classic"
	Quorum      Type = "quorum"
	Stream      Type = "stream"
	MQTTSession Type = "mqtt-session"
	MQTTShared  Type = "mqtt-shared"
	MQTTClean   Type = "mqtt-clean"
)

// Overflow is what a full queue does.
type Overflow string

// The values of the policy key overflow.
const (
	DropHead      Overflow = "drop-head"
	RejectPublish Overflow = "reject-publish"
	BlockPublish  Overflow = "block-publish"
)

// Traits are what the broker has been asked to do with a queue. A zero field turns its feature off.
type Traits struct {
	Type          Type
	MaxLength     int
	MaxBytes      int // of the bodies that are ready
	Overflow      Overflow
	TTL           time.Duration
	DeadLetters   Type // of the queue that gets them
	DeliveryLimit int
	DeliveryRate  int // in messages a second
	RetryDelay    time.Duration
	Lease         time.Duration
	MaxAge        time.Duration // of a stream
	MaxSize       bool          // a stream has a limit of bytes
	Priorities    bool
	SingleActive  bool
	Groups        bool // by Message.Key
	Deduplicates  bool
	MaxRate       int // of the virtual host, in messages a second
	MaxStored     int // of the virtual host, in bytes

	// What a quorum queue does in RabbitMQ mode.
	TwoPriorities  bool // any Message.Priority above 0 is a high one
	RequeuesToBack bool

	// The way from the publishers to the queue.
	Entry             bool // an exchange that stores messages or their ids comes first
	EntryDeduplicates bool
	Linked            bool // a shovel or federation carries the messages
	Federated         bool // the link is that of a federated queue
	FannedOut         bool // the messages go to another queue too
}

// A Queue is what clients have seen of one queue. Each list is in the order of the records' starts.
type Queue struct {
	Name string
	Traits
	Home        string // the node of a classic queue at the start, if it is known
	Beside      *Queue // it gets the same publishes, and this queue shares its nacks
	NotRestored bool   // nobody reads its copy in the backup

	Connections []*Connection
	Publishes   []*Publish
	Deliveries  []*Delivery
	Letters     []*Delivery     // from its dead-letter queue
	Restored    []*Delivery     // from its copy in the last backup
	Reread      []*Delivery     // from a stream, in the end
	Copies      map[string]int  // how often each message has entered it, as far as the driver can see that
	Exits       map[string]Exit // by message; nil unless the driver sees those of all engines
	Takeovers   []time.Duration // when it got a new engine; only a driver on fake time sees that
	// DelayTakeovers is the same for the store of its delaying exchange.
	DelayTakeovers []time.Duration
	Paused         Span // when all nodes knew it to be paused
}

// A Protocol is what a connection speaks.
type Protocol string

// The protocols.
const (
	AMQP091        Protocol = "AMQP 0-9-1"
	AMQP10         Protocol = "AMQP 1.0"
	STOMP          Protocol = "STOMP"
	MQTT           Protocol = "MQTT"
	StreamProtocol Protocol = "stream"
)

// A Connection is one socket of a client.
type Connection struct {
	Span
	Name          string
	Client        string // the same for the connections that follow each other
	Protocol      Protocol
	Node          string
	Prefetch      int // of a consumer; 0 for a publisher
	Transactional bool
	SeesLinks     bool // its protocol shows the mark that Delivery.Relayed stands for
	Aside         bool // it consumes from the dead-letter queue, or from a restored copy
	AutoAck       bool
	Err           error // nil if the client has ended it
}

// ErrDeclare is in the error of a connection that ended in a passive declare of its queue.
var ErrDeclare = errors.New("declare")

// ErrLogin is in the error of a connection that ended before it was open.
var ErrLogin = errors.New("login")

func (c *Connection) String() string {
	return fmt.Sprintf("%v %s@%s connected, prefetch %d: %v", c.Span, c.Name, c.Node, c.Prefetch, c.Err)
}

// An Outcome is the answer to a publish, or what a consumer did with a delivery.
type Outcome string

// The outcomes.
const (
	Open       Outcome = ""
	Confirmed  Outcome = "confirmed"
	Refused    Outcome = "refused" // the message may arrive all the same
	RolledBack Outcome = "rolled back"

	Acked    Outcome = "acked"
	Requeued Outcome = "requeued"
	Rejected Outcome = "rejected"
)

// A Message is what a publisher sends.
type Message struct {
	ID        string
	Size      int
	BodyLen   int    // exact, whereas Size is what the publisher aims at
	Key       string // the routing key, and the message group
	Stray     bool   // no binding leads it to the queue
	Priority  uint8
	TTL       time.Duration
	Delay     time.Duration
	QoS       uint8 // in MQTT
	Transient bool
	// Properties has the headers and properties that the publisher's protocol can set, as text.
	Properties map[string]string
}

func (m Message) String() string {
	return fmt.Sprintf("{%s size=%d key=%s priority=%d ttl=%v delay=%v transient=%t}", m.ID, m.Size, m.Key, m.Priority, m.TTL, m.Delay, m.Transient)
}

// A Publish is one attempt to send a message. It spans the wait for the answer.
type Publish struct {
	Span
	Message
	By      *Connection
	Serial  int // ascends for each publisher
	Outcome Outcome
}

func (p *Publish) String() string {
	return fmt.Sprintf("%v %s@%s sent %v: %s", p.Span, p.By.Name, p.By.Node, p.Message, p.Outcome)
}

// A Delivery spans the time for which a consumer held a message.
type Delivery struct {
	Span
	ID       string
	By       *Connection
	Marked   bool   // as redelivered
	Relayed  bool   // a link has marked it as a possible repeat
	Offset   int64  // in a stream
	Resumed  bool   // it is the first after an offset that the broker keeps
	Reason   string // of a dead letter, if it is known
	Failures int    // the header x-delivery-count, in AMQP 0-9-1
	Outcome  Outcome
	// Committed is when the broker has answered the transaction with the outcome, or 0.
	Committed time.Duration
	// Properties has those of Message.Properties that the consumer's protocol can show.
	Properties map[string]string
}

func (d *Delivery) String() string {
	return fmt.Sprintf("%v %s@%s got {%s marked=%t relayed=%t offset=%d failures=%d %s}: %s, committed at %v", d.Span, d.By.Name, d.By.Node, d.ID, d.Marked, d.Relayed,
		d.Offset, d.Failures, d.Reason, d.Outcome, d.Committed)
}
