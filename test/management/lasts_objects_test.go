package management

import (
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// The reasons for intended omissions. The manual quotes them.
const (
	askedTransient fate = "The client has made them transient, so they end when their node stops."
	ofConnection   fate = "An exclusive queue ends with the connection that has declared it."
	undeclarable   fate = "Nobody may declare a name that begins with `amq.`."
	ofOneCluster   fate = "They are one cluster's own history and work, and stay in that cluster."
	onlyMessages   fate = "The new primary has the later state."
	onlyMissing    fate = "A hand-back adds what the primary lacks, and changes nothing that it has."
	majorityRules  fate = "The cluster's own users, rules and settings stay in force. `rejoin` saves the node's definitions in a file."
	foreignRoute   fate = "It would change where the cluster's own messages go."
	notForUndo     fate = "Undo covers only queues and streams that are meant to stay."
	declaredAnew   fate = "The object is declared anew, by the user and with the settings of that time."
	linksDisabled  fate = "Links are restored disabled, so that a copy takes no messages that are meant for the original."
	newPublishers  fate = "A publisher may have begun to count anew, and its messages would be dropped as duplicates."
	secondTry      fate = "Undo restores a message as it has entered the queue, for a new start."
	mayBeSeen      fate = "A consumer may have seen the message, so it is marked as redelivered."
	publishOrder   fate = "Messages are appended in the order of their publication."
	oneMoreTry     fate = "The next lost consumer marks it again, and uses up no retry if it has held other messages too."
	notInQueue     fate = "They are not in their queue yet. A backup and `rejoin` warn of them."
	notForClassic  fate = "A classic queue has no such state."
)

// Decisions that several rows share.
var (
	lastsAlways   = everywhere(stays)
	likeTopology  = lastsAlways.but(onlyMessages, "rescue")
	likeRule      = likeTopology.but(majorityRules, "rejoin")
	likeTransient = lastsAlways.but(askedTransient, "restart", "switchover", "rescue", "hand back", "rejoin")
	likeLocal     = lastsAlways.but(ofOneCluster, "backup", "switchover", "rescue", "hand back", "rejoin")
	likePlacement = everywhere(unchecked).but(stays, "restart")
)

const tenant = "tenant" // a vhost, a user, and an owner

var someArguments = wire.Table{}.Set("colour", wire.String("red")).Encode()

var someFormer = [][]byte{wire.Table{}.Set("colour", wire.String("red")).Set("x-quorum-target-group-size", wire.Int64(3)).Encode()}

func (s *site) propose(c meta.Command) {
	s.t.Helper()
	s.ok(s.Nodes[0].Broker().Cluster().Propose(s.ctx, c))
}

// prepareSpecimens sets the fields of the state itself.
func (s *site) prepareSpecimens() {
	s.propose(meta.SetBehaviour{Release: meta.Release05})
}

// proposed is a specimen that one command makes.
func proposed(title string, f fates, c meta.Command, find func(*meta.State) meta.Entity) specimen {
	return specimen{title: title, fates: f, set: func(s *site, _, _ string) { s.propose(c) },
		find: func(m *meta.State, _ string) meta.Entity { return find(m) }}
}

func parameterSpecimen(title string, f fates, value string, p meta.Parameter) specimen {
	p.Value = []byte(value)
	return proposed(title, f, meta.PutParameter{Parameter: p}, func(m *meta.State) meta.Entity { return m.Parameter(p.VHost, p.Component, p.Name) })
}

func policySpecimen(title string, operator bool) specimen {
	p := meta.Policy{VHost: tenant, Name: "p", Operator: operator, Pattern: "^none$", ApplyTo: "queues", Priority: 3, Definition: []byte(`{"max-length":7}`),
		ManagedBy: tenant}
	return proposed(title, likeRule, meta.PutPolicy{Policy: p}, func(m *meta.State) meta.Entity { return m.Policy(tenant, p.Name, operator) })
}

func exchangeSpecimen(title string, x meta.Exchange) specimen {
	x.VHost, x.Type, x.Arguments, x.Creator = "/", "topic", someArguments, tenant
	x.ManagedBy = tenant
	return proposed(title, likeTopology, meta.DeclareExchange{Exchange: x}, func(m *meta.State) meta.Entity { return m.Exchange("/", x.Name) })
}

func bindingSpecimen(title string, f fates, source string, kind meta.DestinationKind, destination string) specimen {
	b := meta.Binding{VHost: "/", Source: source, DestinationKind: kind, Destination: destination, RoutingKey: "k", Arguments: someArguments,
		ManagedBy: tenant}
	return proposed(title, f, meta.Bind{Binding: b}, func(m *meta.State) meta.Entity { return m.Binding(&b) })
}

// queueSpecimen is a classic queue with one message.
func queueSpecimen(title string, f fates, q meta.Queue) specimen {
	return specimen{title: title, fates: f,
		set:  func(s *site, _, _ string) { s.plant(q) },
		find: func(m *meta.State, _ string) meta.Entity { return m.Queue(q.VHost, q.Name) },
		now:  func(s *site, _ string) bool { return s.counts(s.state().Queue(q.VHost, q.Name)).Ready == 1 }}
}

// plant declares a classic queue with fields that no client can choose, and gives it a message.
func (s *site) plant(q meta.Queue) {
	run := s.Nodes[0].Broker().Cluster().Run()
	q.Type, q.Leader, q.Creator = meta.TypeClassic, run.Node, tenant
	q.ManagedBy = tenant
	if !q.Durable {
		q.Owner = run
	}
	s.propose(meta.DeclareQueue{Queue: q})
	s.ok(s.admin.PublishMessage(s.ctx, &adminv1.PublishMessageRequest{Vhost: q.VHost, RoutingKey: q.Name,
		Properties: &adminv1.Properties{DeliveryMode: new(uint32(2))}}))
}

func (s *site) counts(q *meta.Queue) queue.Status {
	has, err := s.Nodes[0].Broker().Leaders().Handle(q).Status()
	s.must(err)
	return has
}

func findQueue(m *meta.State, name string) meta.Entity    { return m.Queue("/", name) }
func findExchange(m *meta.State, name string) meta.Entity { return m.Exchange("/", name) }

// delayedSpecimen is a message in the store of an exchange.
func delayedSpecimen(title string, f fates, durable bool) specimen {
	return specimen{title: title, fates: f,
		set: func(s *site, name, _ string) {
			s.delaying(name, durable)
			s.publish(name, "", "m", amqp.Publishing{Headers: amqp.Table{"x-delay": lastingDelay.Milliseconds()}})
		},
		find: func(m *meta.State, name string) meta.Entity { return m.AnyQueue("/", "amq.delayed."+name) },
		now:  yields(), due: yields("m")}
}

func (s *site) delaying(name string, durable bool) {
	s.must(s.channel().ExchangeDeclare(name, "x-delayed-message", durable, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	s.bind(name)
}

// lastingObjects are made in this order.
var lastingObjects = []specimen{
	{title: "virtual hosts", fates: lastsAlways,
		set: func(s *site, name, _ string) {
			s.propose(meta.PutVHost{VHost: meta.VHost{Name: tenant, Description: "d", Tags: []string{"t"}, DefaultQueueType: "quorum",
				Tracing: true, Protected: true, Policies: meta.PoliciesMerged, ManagedBy: tenant}})
			s.plant(meta.Queue{VHost: tenant, Name: name, Durable: true})
		},
		find: func(m *meta.State, _ string) meta.Entity { return m.VHost(tenant) }},
	{title: "users", fates: likeRule,
		set: func(s *site, _, _ string) {
			s.putUser(tenant, "a password of the tenant", "monitoring")
			s.propose(meta.SetManagedBy{Object: &meta.User{Name: tenant}, Name: tenant})
		},
		find: func(m *meta.State, _ string) meta.Entity { return m.User(tenant) }},
	proposed("permissions", likeRule,
		meta.SetPermission{Permission: meta.Permission{User: tenant, VHost: tenant, Configure: "c", Write: "w", Read: "r", ManagedBy: tenant}},
		func(m *meta.State) meta.Entity { return m.Permission(tenant, tenant) }),
	proposed("topic permissions", likeRule,
		meta.SetTopicPermission{TopicPermission: meta.TopicPermission{User: tenant, VHost: tenant, Exchange: "x", Write: "w", Read: "r", ManagedBy: tenant}},
		func(m *meta.State) meta.Entity { return m.TopicPermission(tenant, tenant, "x") }),
	policySpecimen("policies", false),
	policySpecimen("operator policies", true),
	parameterSpecimen("limits of users", likeRule, `{"max-channels":5}`, meta.Parameter{Component: "user-limits", Name: tenant}),
	parameterSpecimen("limits of virtual hosts", likeRule, `{"max-queues":5}`, meta.Parameter{VHost: tenant, Component: "vhost-limits", Name: "limits",
		ManagedBy: tenant}),
	parameterSpecimen("global parameters", likeRule, `1`, meta.Parameter{Name: "g", ManagedBy: tenant}),
	parameterSpecimen("shovels and upstreams", likeRule, `{"uri":"amqp://"}`, meta.Parameter{VHost: tenant, Component: "federation-upstream",
		Name: "u", Author: meta.Author{Name: tenant, Administrator: true}, Revision: 5, Moved: 6, ManagedBy: tenant}),
	parameterSpecimen("which definitions file was imported", likeRule, `{"sha256":"00"}`, meta.Parameter{Name: meta.LoadedDefinitions}),

	queueSpecimen("durable queues", lastsAlways, meta.Queue{VHost: "/", Name: "plain", Durable: true, Arguments: someArguments, Former: someFormer}),
	queueSpecimen("paused queues", lastsAlways, meta.Queue{VHost: "/", Name: "paused", Durable: true, Paused: true, TwoPriorities: true, NamedQuorum: true}),
	queueSpecimen("durable auto-delete queues", lastsAlways.but(notForUndo, "undo"),
		meta.Queue{VHost: "/", Name: "auto", Durable: true, AutoDelete: true, StrictPriorities: true}),
	queueSpecimen("durable server-named queues", lastsAlways.but(undeclarable, "backup", "rejoin").but(notForUndo, "undo"),
		meta.Queue{VHost: "/", Name: "amq.gen-1", Durable: true}),
	queueSpecimen("transient queues", likeTransient, meta.Queue{VHost: "/", Name: "transient"}),
	{title: "exclusive queues", fates: everywhere(ofConnection).but(stays, "move", "conversion").but(notForUndo, "undo"), find: findQueue,
		set: func(s *site, name, _ string) {
			s.ok(s.channel().QueueDeclare(name, false, false, true, false, nil))
			s.put(name, "m")
			s.ch = nil // the deletion of the queue ends this connection
		}},
	{title: "quorum queues", fates: lastsAlways, types: []string{"quorum"}, set: withOne(nil), find: findQueue, now: yields("m")},
	{title: "streams", fates: lastsAlways, types: []string{"stream"}, set: withOne(nil), find: findQueue,
		now: func(s *site, name string) bool { return slices.Equal(s.read(name), []string{"0=m"}) }},
	{title: "publisher ids of streams", fates: likeTopology.but(newPublishers, "undo"), find: findQueue,
		set: func(s *site, name, _ string) {
			s.declare(name, "stream", nil)
			s.appendAs(name, 10, "a", "b")
		},
		now: func(s *site, name string) bool {
			s.appendAs(name, 11, "repeated")
			return len(s.read(name)) == 2
		}},
	{title: "stored offsets of streams", fates: likeTopology, find: findQueue,
		set: func(s *site, name, _ string) {
			s.declare(name, "stream", nil)
			s.appendAs(name, 10, "a", "b")
			s.ok(s.admin.ResetOffset(s.ctx, &adminv1.ResetOffsetRequest{Vhost: "/", Name: name, Consumer: "reader", To: "1"}))
		},
		now: func(s *site, name string) bool {
			c, err := s.dialStream()
			s.must(err)
			defer c.Abort()
			return errorOf(c.Call(ws.QueryOffset, "reader", name)) == nil
		}},

	exchangeSpecimen("durable exchanges", meta.Exchange{Name: "durable", Durable: true, AutoDelete: true, Internal: true, Former: someFormer}),
	exchangeSpecimen("transient exchanges", meta.Exchange{Name: "transient"}),
	{title: "transient exchanges that delay", fates: likeTopology, find: findExchange,
		set: func(s *site, name, _ string) { s.delaying(name, false) }},
	bindingSpecimen("bindings to queues", likeTopology, "durable", meta.ToQueue, "plain"),
	bindingSpecimen("bindings to exchanges", likeTopology, "durable", meta.ToExchange, "transient"),
	bindingSpecimen("bindings from transient exchanges", likeTopology, "transient", meta.ToQueue, "plain"),
	bindingSpecimen("bindings from exchanges that both sides have", likeTopology.but(foreignRoute, "rejoin"), "amq.topic", meta.ToQueue, "plain"),
	delayedSpecimen("delayed messages", lastsAlways, true),
	delayedSpecimen("delayed messages of transient exchanges", likeTransient, false),
	{title: "the recent history of exchanges", fates: likeTopology, find: findExchange,
		set: func(s *site, name, _ string) {
			s.exchange(name, "x-recent-history", nil)
			s.publish(name, "", "m", amqp.Publishing{})
		},
		now: func(s *site, name string) bool {
			s.bind(name)
			return yields("m")(s, name)
		}},
	{title: "deduplication keys of exchanges", fates: likeTopology, find: findExchange,
		set: func(s *site, name, _ string) {
			s.exchange(name, "fanout", deduplicating)
			s.bind(name)
			s.publish(name, "", "m", amqp.Publishing{MessageId: "1"})
		},
		now: func(s *site, name string) bool {
			s.publish(name, "", "again", amqp.Publishing{MessageId: "1"})
			return yields("m")(s, name)
		}},

	{title: "MQTT sessions", fates: lastsAlways.but(notForUndo, "undo"),
		set: func(s *site, name, _ string) {
			s.device(name, func(c *testmqtt.Client) { s.must(c.Subscribe(1, name)) })
			s.publishMQTT(name, "m", false)
		},
		now: func(s *site, name string) (has bool) {
			s.device(name, func(c *testmqtt.Client) { has = c.Connack.SessionPresent && len(s.received(c)) == 1 })
			return has
		}},
	{title: "MQTT subscriptions", fates: likeTopology.but(foreignRoute, "rejoin").but(notForUndo, "undo"),
		set: func(s *site, name, _ string) {
			s.device(name, func(c *testmqtt.Client) { s.must(c.Subscribe(1, name)) })
		},
		now: func(s *site, name string) (has bool) {
			s.publishMQTT(name, "m", false)
			s.device(name, func(c *testmqtt.Client) { has = len(s.received(c)) == 1 })
			return has
		}},
	{title: "MQTT messages with QoS 2 that wait for a full queue", fates: lastsAlways.but(notInQueue, "backup", "rejoin", "undo"),
		set: func(s *site, name, kind string) {
			s.declareNarrow(name, kind)
			s.sendExactlyOnce("fills", "waits")
		},
		now: func(s *site, name string) bool { return slices.Equal(s.take(name, 2, ""), []string{"fills", "waits"}) }},
	{title: "retained messages", fates: lastsAlways,
		set:  func(s *site, name, _ string) { s.publishMQTT(name, "m", true) },
		find: func(m *meta.State, _ string) meta.Entity { return m.AnyQueue("/", meta.MQTTStore) },
		now:  func(s *site, name string) bool { return len(s.retained(name)) == 1 }},

	{title: "the former undo of a queue whose policy has ended it", fates: likeTopology, renewed: true,
		set: func(s *site, name, kind string) {
			s.declare(name, kind, nil)
			s.propose(meta.UndoGuard{VHost: "/", Queue: name, Age: "7200s", Until: time.Now().Add(2 * time.Hour).UnixMilli()}.Put())
		},
		find: func(m *meta.State, name string) meta.Entity {
			for p := range m.ParametersIn("") {
				if g := p.UndoGuard(); g != nil && g.Queue == name && g.Age == "7200s" {
					return p
				}
			}
			return (*meta.Parameter)(nil)
		}},
	{title: "the messages that undo keeps", fates: likeLocal,
		set: func(s *site, name, kind string) {
			withOne(nil)(s, name, kind)
			s.ok(s.channel().QueuePurge(name, false))
		},
		now: keepsOne},
	{title: "the unroutable messages that exchanges keep", fates: likeLocal,
		set: func(s *site, name, _ string) {
			s.propose(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: name, Pattern: "^" + name + "$", ApplyTo: "exchanges",
				Definition: []byte(`{"keep-unroutable":"1D"}`)}})
			ch := s.channel()
			s.must(ch.ExchangeDeclare(name, "direct", true, false, false, false, nil))
			s.must(ch.Publish(name, "nowhere", false, false, amqp.Publishing{}))
		},
		now: keepsOne},
	{title: "the audit trail and other records", fates: likeLocal,
		set: func(s *site, name, _ string) {
			s.putUser(name+"-left", "a password of the leaver", "monitoring")
			s.ok(s.admin.DeleteUser(s.ctx, &adminv1.DeleteUserRequest{Name: name + "-left"}))
		},
		now: func(s *site, name string) bool {
			r, err := s.admin.GetAudit(s.ctx, &adminv1.GetAuditRequest{Limit: 10_000})
			s.must(err)
			return strings.Contains(r.String(), name+"-left")
		}},
	proposed("`upgrade hold`", likeLocal, meta.Hold(true), func(m *meta.State) meta.Entity { return m.Parameter("", "upgrade", "hold") }),
	// A trial has its record in the same entity as a migration.
	proposed("a migration from RabbitMQ, and the record of `migrate trial`", likeLocal,
		meta.UpdateMigration{Spec: []byte("{}"), Seen: []byte("{}"), Progress: []byte("{}")},
		func(m *meta.State) meta.Entity {
			if m.Migration().Revision == 0 {
				return (*meta.Migration)(nil)
			}
			return new(m.Migration())
		}),
	{title: "the role in a pair", fates: lastsAlways.but(unchecked, "backup", "switchover", "rescue", "hand back", "rejoin"),
		set: func(s *site, _, _ string) { // no effect in a real pair
			s.propose(meta.UpdatePairing{Forced: true, Founder: "f", Spec: []byte("{}"), Progress: []byte("{}")})
		},
		find: func(m *meta.State, _ string) meta.Entity { return new(m.Pairing()) }},
	{title: "nodes", fates: likePlacement, set: func(*site, string, string) {},
		find: func(m *meta.State, _ string) meta.Entity { return slices.Collect(m.Nodes())[0] }},
	{title: "replica groups", fates: likePlacement, set: func(*site, string, string) {},
		find: func(m *meta.State, _ string) meta.Entity { return m.ReplicaGroup(1) }},
}

// lastingFields says what becomes of each field of the metadata, where its object lasts. Some specimen
// must set the field, unless it is unchecked on a path.
var lastingFields = []fieldRow{
	{"names, arguments, flags and all that is not listed here", `VHost: Name
		User: Name PasswordHash HashAlgorithm Tags
		Permission: User VHost Configure Write Read
		TopicPermission: User VHost Exchange Write Read
		Policy: VHost Name Operator Pattern ApplyTo Priority Definition
		Parameter: VHost Component Name Value
		Exchange: VHost Name Type Durable AutoDelete Internal Arguments
		Queue: VHost Name Durable AutoDelete Exclusive Arguments
		Binding: VHost Source Destination DestinationKind RoutingKey Arguments
		Migration: Revision Spec Seen Progress
		State: initialized`, lastsAlways},
	{"the settings of a virtual host", "VHost: Description Tags DefaultQueueType Tracing Protected Policies", likeTopology},
	{"the owner of a virtual host", "VHost: ManagedBy", likeTopology},
	{"the owners of other objects", `User: ManagedBy
		Permission: ManagedBy
		TopicPermission: ManagedBy
		Policy: ManagedBy
		Parameter: ManagedBy
		Exchange: ManagedBy
		Queue: ManagedBy
		Binding: ManagedBy`, lastsAlways},
	{"the type of a queue", "Queue: Type", lastsAlways.but(unchecked, "conversion")},
	{"the former arguments of an altered queue", "Queue: Former", lastsAlways},
	{"the former arguments of an altered exchange", "Exchange: Former", likeTopology},
	{"the pause of a queue", "Queue: Paused", lastsAlways.but(declaredAnew, "undo")},
	{"priorities that a queue has from the configuration", "Queue: TwoPriorities StrictPriorities", lastsAlways.but(declaredAnew, "backup", "rejoin", "undo")},
	{"who has declared a queue", "Queue: Creator NamedQuorum", lastsAlways.but(declaredAnew, "backup", "rejoin", "undo")},
	{"who has declared an exchange", "Exchange: Creator", likeTopology.but(declaredAnew, "backup", "rejoin")},
	{"that a link is enabled, and what it has moved", "Parameter: Author.Name Author.Administrator Revision Moved", likeRule.but(linksDisabled, "backup")},
	{"the release whose behaviour the cluster has", "State: behaviour", likeRule.but(onlyMissing, "hand back")},
	{"leaders, replicas and their pins", `Exchange: Leader Sequencer
		Queue: Leader Group Attempt Generation PinnedMembers PinnedLeader
		ReplicaGroup: ID Members Preferred Size Founders Streams`, likePlacement},
	{"", `VHost: ID
		Queue: ID Shelved
		Node: Name DisplayName Address AMQP Admin HTTP Release Protocol CommandVersion Zone Draining
		Pairing: Revision Role Forced Founder Spec Progress
		State: clusterID version closedBy lastGroup`, likePlacement},
	// These change with each run, or are derived.
	{"", `Exchange: Owner.Node Owner.Incarnation Renewed
		Queue: Owner.Node Owner.Incarnation Connection
		Node: Incarnation Ended
		Assignment: Kind VHost Name Owner.Node Owner.Incarnation Epoch
		State: index term hash lastQueue owned led stores grouped`, everywhere(unchecked)},
}

// keepsOne reports whether undo has one message of a queue or an exchange.
func keepsOne(s *site, name string) bool {
	r, err := s.admin.ListKept(s.ctx, &adminv1.ListKeptRequest{Vhost: "/"})
	s.must(err)
	return slices.ContainsFunc(r.GetKept(), func(k *adminv1.Kept) bool { return k.GetQueue() == name && k.GetMessages() == 1 })
}
