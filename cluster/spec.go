package cluster

import "github.com/brokerd/brokerd/amqp/wire"

// ExchangeSpec is what exchange.declare asks for.
type ExchangeSpec struct {
	Name, Type                             string
	Passive, Durable, AutoDelete, Internal bool
	Arguments                              wire.Table
}

// QueueSpec is what queue.declare asks for. An empty Name asks for a server-generated one.
type QueueSpec struct {
	Name                                    string
	Passive, Durable, Exclusive, AutoDelete bool
	Arguments                               wire.Table
	// Classic says that a queue of which Arguments do not say the type is to be classic, whatever the default type is.
	Classic bool
	// Here says that this node is to lead the queue, whatever arguments, policies and the configuration say.
	Here bool
	// Turn, unless 0, overrides them too: queues with consecutive turns are led by all nodes in turn.
	Turn int
}

// BindingSpec is what bind and unbind ask for. Destination is a queue for queue.bind and an exchange for exchange.bind.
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
