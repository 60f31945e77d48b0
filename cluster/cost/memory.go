package cost

import (
	"strings"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/pcre"
)

// The bytes that an idle client takes on its node, beside the text that it has sent.
const (
	Connection   = 12 << 10
	Greeting     = 4 << 10 // the properties that a Connection keeps
	Channel      = 2 << 10
	Consumer     = 1 << 10
	Publisher    = 1536    // of a channel or a link
	Partner      = 224     // the counts of a channel for one queue or exchange
	Link         = 1 << 10 // of AMQP 1.0 or the stream protocol, beside its Publisher or Consumer
	StreamReader = 6 << 10 // beside its Consumer; it has a goroutine
	Subscription = 384     // of MQTT
	Word         = 160     // of a binding's key, or a level of an MQTT filter
	Value        = 128     // of a decoded table
)

// The bytes that an idle entity takes, beside its text.
const (
	entityBytes   = 256
	queueBytes    = 4 << 10
	usedBytes     = 2 << 10 // what a queue allocates for its first messages
	replicaBytes  = 4 << 10 // of a quorum queue
	subqueueBytes = 256
	exchangeBytes = 1 << 10
	bindingBytes  = 768
	policyBytes   = 1 << 10
	jobBytes      = 64 << 10 // a shovel or a federation link, beside its local connections
)

// TextCopies is how often the node holds names and arguments.
const TextCopies = 4

// Of returns the bytes of an entity, and the vhost that is charged for them. That is "" for what
// belongs to the whole cluster, and for nil.
func Of(entity meta.Entity) (vhost string, bytes int) {
	switch e := entity.(type) {
	case *meta.VHost:
		return e.Name, entityBytes + text(e.Name, e.Description) + text(e.Tags...)
	case *meta.Permission:
		return e.VHost, entityBytes + text(e.VHost, e.User, e.Configure, e.Write, e.Read)
	case *meta.TopicPermission:
		return e.VHost, entityBytes + text(e.VHost, e.User, e.Exchange, e.Write, e.Read)
	case *meta.Exchange:
		return e.VHost, Basic(e) + text(e.VHost, e.Creator) + ofFormer(e.Former)
	case *meta.Binding:
		return e.VHost, entityBytes + Basic(e) + text(e.VHost) + exchange.CompiledSize(e.Arguments)
	case *meta.Queue:
		return ofQueue(e)
	case *meta.Policy:
		return e.VHost, policyBytes + text(e.VHost, e.Name, e.Pattern) + TextCopies*len(e.Definition) + pcre.Size(e.Pattern)
	case *meta.Parameter:
		vhost = e.VHost
		if guard := e.UndoGuard(); guard != nil {
			vhost = guard.VHost
		}
		return vhost, entityBytes + text(e.VHost, e.Component, e.Name) + TextCopies*len(e.Value)
	case *meta.Assignment:
		return e.VHost, jobBytes + text(e.VHost, e.Name)
	}
	return "", 0
}

func ofQueue(q *meta.Queue) (vhost string, bytes int) {
	bytes = queueBytes + usedBytes + text(q.VHost, q.Name, q.Creator) + TextCopies*len(q.Arguments) + subqueueBytes*subqueues(q)
	bytes += ofFormer(q.Former)
	if q.Group != 0 && !q.IsStream() {
		bytes += replicaBytes
	}
	if bin, ok := q.Bin(); ok {
		return bin.VHost.Name, bytes
	}
	if q.Shelved == nil {
		return q.VHost, bytes
	}
	for _, b := range q.Shelved.Bindings {
		bytes += entityBytes + len(b.Source) + len(b.Destination) + len(b.RoutingKey) + len(b.Arguments)
	}
	return q.Shelved.VHost, bytes
}

// ofFormer returns the bytes of an object's former arguments.
func ofFormer(former [][]byte) (bytes int) {
	for _, f := range former {
		bytes += Value + TextCopies*len(f)
	}
	return bytes
}

// subqueues returns how many lists of messages q has beside the first.
func subqueues(q *meta.Queue) (n int) {
	if q.Role() == meta.RoleDelay {
		return 240 // the slots of its timing wheel
	}
	if q.StrictPriorities {
		return 31
	}
	_ = wire.WalkTable(q.Arguments, func(name []byte, v wire.RawValue) bool { // unreadable arguments have no effect
		if string(name) == "x-max-priority" {
			n = max(n, int(uint8(v.Value().ByValue().Int)))
		}
		return true
	})
	return n
}

// Basic is the part of Of that is charged before a cluster adopts upgrade.FullAccounts.
func Basic(entity meta.Entity) int {
	switch e := entity.(type) {
	case *meta.Queue:
		if e.Type != meta.TypeStore && !e.Hidden() {
			return queueBytes
		}
	case *meta.Exchange:
		return exchangeBytes + text(e.Name) + TextCopies*len(e.Arguments)
	case *meta.Binding:
		words := strings.Count(e.RoutingKey, ".")
		return bindingBytes + Word*words + text(e.Source, e.Destination, e.RoutingKey) + TextCopies*len(e.Arguments)
	}
	return 0
}

func text(list ...string) (bytes int) {
	for _, s := range list {
		bytes += TextCopies * len(s)
	}
	return bytes
}
