package cluster

import "github.com/brokerd/brokerd/amqp/wire"

// ExchangeSpec holds the parameters of exchange.declare.
type ExchangeSpec struct {
	Name, Type                             string
	Passive, Durable, AutoDelete, Internal bool
	Arguments                              wire.Table
	ManagedBy                              string // the owner of a new exchange; see meta.ManagedBy
}

// QueueSpec holds the parameters of queue.declare. An empty Name asks for a server-generated one.
type QueueSpec struct {
	Name                                    string
	Passive, Durable, Exclusive, AutoDelete bool
	Arguments                               wire.Table
	// Classic overrides the default queue type if Arguments name none.
	Classic bool
	// Here makes this node the leader, overriding arguments, policies and the configuration.
	Here bool
	// Turn, if not 0, overrides them too: consecutive values choose the leader round-robin.
	Turn int
	// Tolerant accepts any value for the arguments that are policy.ArgumentRule.Tolerated.
	Tolerant bool
	// Unchecked does so too, and for those that neither an earlier release nor RabbitMQ knows.
	Unchecked bool
	// ManagedBy is the owner of a new queue; see meta.ManagedBy.
	ManagedBy string
}

// BindingSpec holds the parameters of a bind or unbind. Destination is a queue for queue.bind and
// an exchange for exchange.bind.
type BindingSpec struct {
	Source, Destination string
	RoutingKey          string
	Arguments           wire.Table
}

// QueueInfo is what declare-ok reports.
type QueueInfo struct {
	Name      string
	Messages  int // ready
	Consumers int
}
