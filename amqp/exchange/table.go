package exchange

import (
	"maps"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Names of the types. Those with "x-" are plugins of RabbitMQ, or were for most of its life.
const (
	Direct         = "direct"
	Fanout         = "fanout"
	Topic          = "topic"
	Headers        = "headers"
	ConsistentHash = "x-consistent-hash"
	ModulusHash    = "x-modulus-hash"
	Random         = "x-random"
	LocalRandom    = "x-local-random"
	Delayed        = "x-delayed-message"
	RecentHistory  = "x-recent-history"
	Upstream       = "x-federation-upstream"
	JMSTopic       = "x-jms-topic"
)

// Destination is what a binding leads to. Two destinations with the same ID are the same.
type Destination interface {
	// ID is unique within a table. Sequential IDs give the most compact tables.
	ID() uint64
	// Identity is unique within a table and, unlike ID, equal on all nodes. Hashing exchanges use
	// it.
	Identity() string
	// Local reports whether this node leads the destination, if it is a queue.
	Local() bool
}

// Binding is one binding of the exchange that a table belongs to.
type Binding struct {
	Key string
	// Arguments is the content of a field table (see wire.Canonical), nil for none. A table keeps
	// it; it must not be changed.
	Arguments []byte
	To        Destination
}

// Message holds the parts of a message that routing may use.
type Message struct {
	Key   []byte   // routing key
	Extra [][]byte // further routing keys, those of CC and BCC
	// Headers is the encoded header table without its length, nil for none. A malformed table
	// counts as empty.
	Headers       []byte
	CorrelationID []byte // nil or empty: absent
	MessageID     []byte // nil or empty: absent
	Timestamp     uint64 // Unix seconds; 0: absent
	// Envelope is that of block.Record. It may hold an MQTT topic that Key cannot express.
	Envelope []byte
	// Anywhere lets x-local-random fall back to a remote destination. It is set for messages that
	// another node has already accepted.
	Anywhere bool
}

// Basis says which inputs besides the bindings determine a route, and thus when a caller may reuse
// it. Each value includes the previous ones.
type Basis uint8

const (
	// ByKeys routes depend only on the routing keys.
	ByKeys Basis = iota
	// ByMessage routes also depend on the properties.
	ByMessage
	// ByChance routes may differ on every call.
	ByChance
)

// Table is the immutable set of bindings of one exchange.
//
// A destination stays reachable while at least one binding leads to it. A table counts bindings and
// does not deduplicate them, so the caller must not add the same binding twice.
type Table interface {
	// With returns the table with b added. It tolerates a binding that Type.CheckBinding would
	// refuse.
	With(b Binding) Table
	// Without returns the table without b, or the same table if b is not in it.
	Without(b Binding) Table
	// Len returns the number of bindings.
	Len() int
	// Match appends the destinations of m to buf, and does not retain m. The result and its order
	// are deterministic unless Basis is ByChance. A destination may appear more than once if
	// Type.Repeats is set or m has several keys.
	Match(buf []Destination, m *Message) []Destination
	// Basis returns what Match depends on. It does not change with the bindings.
	Basis() Basis
}

// Type describes an exchange type.
type Type struct {
	Name string
	// Repeats says that Match may append the same destination several times, even with one routing
	// key.
	Repeats bool
	// ReadsArguments says that New looks at the arguments.
	ReadsArguments bool

	table            func(arguments []byte) Table
	checkExchange    func(arguments wire.Table) error
	checkBinding     func(key string, arguments wire.Table) error
	checkDestination func(queueType string) error
}

// New returns an empty table for an exchange with the given encoded arguments, nil for none. It
// ignores invalid arguments and does not retain the slice.
func (t *Type) New(arguments []byte) Table { return t.table(arguments) }

// CheckExchange checks the arguments of an exchange that a client declares. The error is a
// *wire.Error with code 406 and, where it has one, RabbitMQ's text.
func (t *Type) CheckExchange(arguments wire.Table) error {
	if t.checkExchange == nil {
		return nil
	}
	return t.checkExchange(arguments)
}

// CheckBinding checks the key and the arguments of a binding that a client asks for. The error is a
// *wire.Error with code 406 and RabbitMQ's text.
func (t *Type) CheckBinding(key string, arguments wire.Table) error {
	if t.checkBinding == nil {
		return nil
	}
	return t.checkBinding(key, arguments)
}

// CheckDestination validates the destination of a new binding: a queue of the given type, or an
// exchange if queueType is empty. Call it after CheckBinding, to report errors in RabbitMQ's order.
func (t *Type) CheckDestination(queueType string) error {
	if t.checkDestination == nil {
		return nil
	}
	return t.checkDestination(queueType)
}

// of makes a Type.table of an empty table.
func of(empty Table) func([]byte) Table { return func([]byte) Table { return empty } }

var types = map[string]*Type{
	Direct:  {Name: Direct, table: of(direct{})},
	Fanout:  {Name: Fanout, table: of(fanout{})},
	Topic:   {Name: Topic, table: of(topic{}), Repeats: true},
	Headers: {Name: Headers, table: of(headers{}), checkBinding: checkXMatch, Repeats: true},
	ConsistentHash: {Name: ConsistentHash, table: newConsistent, ReadsArguments: true,
		checkExchange: checkHashOn, checkBinding: checkWeight},
	ModulusHash: {Name: ModulusHash, table: of(&oneOf{strategy: byModulus})},
	Random:      {Name: Random, table: of(&oneOf{strategy: byChance})},
	LocalRandom: {Name: LocalRandom, table: of(&oneOf{strategy: byLocalChance}),
		checkBinding: checkNoKey, checkDestination: checkClassic},
	RecentHistory: {Name: RecentHistory, table: of(fanout{}), checkExchange: checkHistoryLength},
	Upstream:      {Name: Upstream, table: newUpstream, ReadsArguments: true, checkExchange: checkMaxHops},
	JMSTopic:      {Name: JMSTopic, table: of(selectors{}), checkBinding: checkSelector, Repeats: true},
}

// Lookup returns the type with the given name, or nil if there is none.
func Lookup(name string) *Type { return types[name] }

// Names returns the names of all types in alphabetical order.
func Names() []string {
	return slices.Sorted(maps.Keys(types))
}

// fieldOf returns the first field with the given name in an encoded table. Its Kind is 0 if there
// is none, or if the table is malformed before it.
func fieldOf(table []byte, name string) (value wire.RawValue) {
	_ = wire.WalkTable(table, func(field []byte, v wire.RawValue) bool {
		if string(field) == name {
			value = v
		}
		return value.Kind == 0
	})
	return value
}
