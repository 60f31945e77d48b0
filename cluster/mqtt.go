package cluster

import (
	"context"
	"sync/atomic"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/tasks"
)

// MQTT is what MQTT needs of the cluster beside queues and bindings. Its hub tells the other nodes
// about client ids and clean sessions. Each vhost has a replicated store for retained messages,
// wills and the state of QoS 2. It is safe for concurrent use.
type MQTT struct {
	*core
	users *auth.Users
	// act is Broker.Act, and serves is Broker.serves.
	act    func(context.Context, *auth.Identity, string) (*Access, error)
	serves func() bool

	hub       *pubsub.Hub
	store     *mqttstore.Client
	budget    mqttstore.Budget // of all stores on this node
	wills     wills
	unclaimed tasks.Mutex // held while messages are passed on without room; see awaitRoom

	knowsSparkplug atomic.Bool                 // spares each message a look at all nodes
	awaitsOlder    atomic.Pointer[func() bool] // see KeepDeletionsWhile
}

// open creates the hub and the client of the stores. setTap is pubsub.Options.SetTap.
func (mq *MQTT) open(setTap func(pubsub.Exchange, routing.Tap)) {
	mq.hub = newHub(mq.core, setTap)
	mq.store = mqttstore.NewClient(mqttStores{mq}, mq.cluster.Clock())
	mq.budget.Limit = mq.opts.MQTTMemory
	mq.budget.Stored = mq.stored
	mq.wills = wills{core: mq.core, store: mq.store}
}
