package migrate

import (
	"context"
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// side is one of the two brokers.
type side int

const (
	there side = iota // RabbitMQ
	here              // this cluster
)

var sides = [...]side{there, here}

func (s side) other() side    { return 1 - s }
func (s side) String() string { return [...]string{"RabbitMQ", "brokerd"}[s] }

// name identifies a queue or an exchange.
type name struct{ VHost, Name string }

func (n name) String() string { return fmt.Sprintf("'%s' in vhost '%s'", n.Name, n.VHost) }

// The values of MigrationClient.Role.
const (
	rolePublisher = "publisher"
	roleConsumer  = "consumer"
	roleIdle      = "idle"
	roleUnknown   = "unknown"
)

// survey is what one broker has.
type survey struct {
	// queues lists a stand-in under the name of the queue that it stands for, unless this broker
	// has a queue of that name too.
	queues        map[name]*queueInfo
	exchanges     map[name]*wire.ExchangeDeclare
	bindings      []binding
	clients       []*adminv1.MigrationClient // without the migration's own connections
	delayed       map[name]int64             // messages that wait in exchanges
	parked        []name                     // see parkings
	down          []string                   // nodes whose clients are unknown
	cluster       string                     // RabbitMQ's cluster ID, if it reports one
	node, version string                     // of the node of RabbitMQ that has answered

	// Only a survey of RabbitMQ has these.
	alarmed      []string // nodes that block publishers
	rules        rulebook
	defaultTypes map[string]string               // of queues, by vhost
	originals    map[string]map[object]*original // by vhost
}

func (v *survey) hasVHost(vhost string) bool { return v.exchanges[name{vhost, "amq.direct"}] != nil }

type binding struct {
	vhost, source, destination, key string
	toExchange                      bool
	arguments                       wire.Table
}

func (b *binding) String() string {
	return fmt.Sprintf("the binding from '%s' to %s", b.source, name{b.vhost, b.destination})
}

// queueInfo is a queue at one broker.
type queueInfo struct {
	wire.QueueDeclare
	kind, policy string
	namedQuorum  bool // see meta.Queue

	counted                  bool // false if the queue did not answer; its counts are then 0
	messages, ready, unacked int64
	hearsay                  bool     // these counts are statistics, so 0 proves nothing
	down                     bool     // RabbitMQ would let a request for the queue wait
	replicas                 []string // the running nodes of RabbitMQ that have one
	// At RabbitMQ the remaining counts are statistics, which may lag or be missing.
	bytes, weighed    int64 // the size of the ready messages, and their number at that time
	consumers         int64 // the migration's own included; -1 if unknown
	emptyGets         int64
	clients           []string // the connections of the applications' consumers
	exclusiveConsumer bool
	worked            bool // a client has consumed a message

	maxLength, maxBytes, deliveryLimit int64 // negative for none
	throttled, grouped                 bool
	ttl, deadLetters, expires          bool
	ttlMillis                          int64
}

func (q *queueInfo) configure(s policy.Settings) {
	q.maxLength, q.maxBytes, q.deliveryLimit = s.MaxLength, s.MaxBytes, s.DeliveryLimit
	q.throttled, q.grouped = s.DeliveryRate != (queue.Rate{}), s.Groups != nil
	q.ttl, q.deadLetters, q.expires = s.MessageTTL >= 0, s.DeadLetterExchange != nil, s.Expires >= 0
	q.ttlMillis = s.MessageTTL
}

// private reports whether the other broker cannot have a queue of this name for the same consumer.
func (q *queueInfo) private() bool {
	like := meta.Queue{Name: q.Queue, Durable: q.Durable, Exclusive: q.Exclusive}
	return !like.Lasts(meta.ThroughExport)
}

// fleeting reports whether q can go without a command.
func (q *queueInfo) fleeting() bool { return !q.Durable || q.AutoDelete || q.expires }

// standIn reports whether q collects messages for a private queue of the other broker.
func (q *queueInfo) standIn() bool { return isOwn(q.Queue) }

func (q *queueInfo) limited() bool { return q.maxLength >= 0 || q.maxBytes >= 0 }

func (q *queueInfo) singleActive() bool {
	v, _ := q.Arguments.Get("x-single-active-consumer")
	return v.Int != 0
}

func (q *queueInfo) stream() bool { return q.kind == meta.TypeStream }

// retries reports whether messages wait in q to be dead-lettered when they expire.
func (q *queueInfo) retries() bool { return q.ttl && q.deadLetters && !q.worked }

// aliasStandIns establishes the rule of survey.queues.
func aliasStandIns(queues map[name]*queueInfo) {
	for n, q := range queues {
		if original := (name{n.VHost, strings.TrimPrefix(n.Name, ownPrefix)}); queues[original] == nil {
			delete(queues, n)
			queues[original] = q
		}
	}
}

// surveyHere reads the chosen vhosts of this cluster.
func (s *Service) surveyHere(ctx context.Context, sp *spec) (_ *survey, err error) {
	v := &survey{exchanges: make(map[name]*wire.ExchangeDeclare), delayed: make(map[name]int64)}
	state := s.broker.State()
	for _, vhost := range sp.VHosts {
		for x := range state.ExchangesIn(vhost) {
			v.exchanges[name{vhost, x.Name}] = &wire.ExchangeDeclare{Exchange: x.Name, Type: x.Type, Durable: x.Durable,
				AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: stored(x.Arguments)}
			if sp.Phase == aborting {
				if v.delayed[name{vhost, x.Name}], err = s.broker.DelayedMessages(x); err != nil {
					return nil, err
				}
			}
		}
		for b := range state.BindingsIn(vhost) {
			v.bindings = append(v.bindings, binding{vhost, b.Source, b.Destination, b.RoutingKey, b.DestinationKind == meta.ToExchange, stored(b.Arguments)})
		}
	}
	if v.queues, err = s.queuesHere(ctx, sp); err != nil || sp.Phase != aborting {
		return v, err
	}
	connections, down, err := s.host.Connections(ctx)
	v.down, v.parked = down, parkings(state, sp)
	for _, c := range connections {
		if !sp.chosen(c.GetVhost()) || isOwn(c.GetClientName()) {
			continue
		}
		client := &adminv1.MigrationClient{Vhost: c.GetVhost(), Name: c.GetName(), User: c.GetUser(), Role: roleIdle,
			Protocol: c.GetProtocol(), Client: c.GetClientName()}
		if counts := c.GetMessages(); counts.GetPublished() > 0 {
			client.Role = rolePublisher
		} else if counts.GetDelivered() > 0 {
			client.Role = roleConsumer
		}
		v.clients = append(v.clients, client)
	}
	return v, err
}

// queuesHere returns survey.queues for this cluster.
func (s *Service) queuesHere(ctx context.Context, sp *spec) (map[name]*queueInfo, error) {
	queues, state, countBytes := make(map[name]*queueInfo), s.broker.State(), false
	for _, vhost := range sp.VHosts {
		policies := s.broker.Policies(vhost)
		for def := range state.QueuesIn(vhost) {
			q := &queueInfo{kind: def.Type, QueueDeclare: wire.QueueDeclare{Queue: def.Name, Durable: def.Durable,
				Exclusive: def.Exclusive, AutoDelete: def.AutoDelete, Arguments: stored(def.Arguments)}}
			settings, _ := policy.QueueSettings(q.Arguments, policies.ForQueue(def.Name, def.Type))
			q.configure(settings)
			q.namedQuorum = def.NamedQuorum
			queues[name{vhost, def.Name}], countBytes = q, countBytes || q.maxBytes >= 0
		}
	}
	rows, err := s.host.Queues(ctx, countBytes)
	for _, row := range rows {
		if q := queues[name{row.GetVhost(), row.GetName()}]; q != nil {
			q.counted = row.GetState() != adminv1.QueueState_QUEUE_STATE_DOWN
			q.ready, q.unacked = int64(row.GetMessagesReady()), int64(row.GetMessagesUnacknowledged())
			q.messages = q.ready + q.unacked + int64(row.GetMessagesDelayed()+row.GetMessagesDlx())
			q.bytes, q.weighed, q.consumers = int64(row.GetMessageBytesReady()), q.ready, int64(row.GetConsumers())
			counts := row.GetMessages()
			q.emptyGets = int64(counts.GetGetEmpty())
			q.worked = counts.GetAcknowledged()+counts.GetDeliveredAutoAck()+counts.GetGotAutoAck() > 0
		}
	}
	aliasStandIns(queues)
	return queues, err
}

func stored(arguments []byte) wire.Table {
	t, _ := wire.ParseTable(arguments) // validated before they were stored
	return t
}
