package upgrade

import (
	"iter"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Change is a behaviour that a release has changed. Its number is never stored.
type Change uint8

// The changes. The table describes them.
const (
	StrictPolicies Change = iota
	SessionPolicies
	ShovelUnroutable
	ShovelBacklog
	SparkplugKeys
	MQTTKeyMatching
	SharedQoS2
	MQTTStoreLimit
	RedriveToQueue
	QueueWait
	ChainDepth
	EventHeaders
	Records
	Placement
	StoredWills
	StoredAnnotations
	SharedBodies
	LinkAuthors
	DelayedNacks
	RecordShares
	Books
	ParkedQuota
	WillQuota
	MetadataTail
	MemoryShares
	FrozenRestores
	RabbitKeys
	ProtectedUsers
	CommandLines
	AMQP10Arguments
	AMQP10Refusals
	LetterCounts
	ConvertedHeaders
	MildAlarms
	SlowNodes
	Rabbit43
	DisconnectedTimeout
	SilenceTimeout
	JournalAlarm
	DeliveryRates
	LeanBlocks
	MigrationHolds
	PasswordHashes
	LikeRabbitMQ
	JoinedData
	RabbitTools
	ImportedKeys
	StaticShovels
	StandbyUndo
	WiderUndo
	LingeringWrites
	RedoRecords
	HTTPShares
	CompiledBounds
	FullAccounts
	CarefulTrials
	QuickRecovery
	CutOffConsumers
	SmallFiles
	DiskBallast
	MemoryHigh
	LoneAttempts
	RepeatedImports
	ReplicatedDelays
	ReturningClients
)

// Row describes a Change.
type Row struct {
	Name    string
	Release meta.Release
	Summary string // the new behaviour, for the plan and the manual
	// Setting, if there is one, applies in any cluster once the operator sets it.
	Setting string
	// Format is set if the change waits only to keep the way back open.
	Format meta.Feature
	// find reports the stored objects that the change affects.
	find func(*finder)
	// NoObjects is a sentence on why there can be none. A row has either this or find.
	NoObjects string
	// already, if set, reports whether a cluster with an earlier behaviour has the change anyway.
	already func(*meta.State) bool
}

var table = [...]Row{
	StrictPolicies: {Name: "strict-policies", Release: meta.Release04, Setting: "queue.strict_policies", find: (*finder).strictPolicies,
		Summary: "In RabbitMQ mode, a queue gets the policy that RabbitMQ would choose, and no limit from one that RabbitMQ would skip."},
	SessionPolicies: {Name: "session-policies", Release: meta.Release04, find: (*finder).sessionPolicies,
		Summary: "Queues named `mqtt-subscription-*` follow the delivery limit of policies, and all keys unless they are MQTT sessions."},
	ShovelUnroutable: {Name: "shovel-unroutable", Release: meta.Release04, find: (*finder).droppingShovels,
		Summary: "A shovel from an exchange drops what its destination cannot route, unless `dest-unroutable` is `keep`."},
	ShovelBacklog: {Name: "shovel-backlog", Release: meta.Release04, find: (*finder).exclusiveShovels,
		Summary: "A shovel from an exchange keeps its backlog in a quorum queue, not in an exclusive one that is lost with its connection."},
	SparkplugKeys: {Name: "sparkplug-keys", Release: meta.Release04, Setting: "mqtt.sparkplug", find: (*finder).sparkplugKeys,
		Summary: "With `mqtt.sparkplug` in `rabbitmq.conf`, routing keys begin with `spBv1___0` instead of `spBv1.0`."},
	MQTTKeyMatching: {Name: "mqtt-key-matching", Release: meta.Release04, Setting: "mqtt.match_routing_keys", find: (*finder).mqttSessions,
		Summary: "In RabbitMQ mode, `.` and `*` in MQTT filters match between MQTT clients as they do in routing keys."},
	SharedQoS2: {Name: "shared-qos2", Release: meta.Release04, find: (*finder).sharedSubscriptions,
		Summary: "Shared subscriptions of persistent MQTT sessions are granted QoS 2, whose messages never pass to another member."},
	MQTTStoreLimit: {Name: "mqtt-store-limit", Release: meta.Release04, Setting: "mqtt.max_store_memory", find: (*finder).mqttStores,
		Summary: "The retained messages of all virtual hosts together may take a quarter of `memory.limit`."},
	RedriveToQueue: {Name: "redrive-to-queue", Release: meta.Release04, find: (*finder).redrives,
		Summary: "A redrive sends a dead letter only to the queue that it came from, not through its original exchange."},
	QueueWait: {Name: "queue-wait", Release: meta.Release04, Setting: "cluster.queue_wait", find: (*finder).awaitedQueues,
		Summary: "A request for a classic queue whose node has crashed waits for a minute before it gets 404."},
	ChainDepth: {Name: "tls-depth", Release: meta.Release04, Setting: "amqp.tls.max_intermediates", find: (*finder).settings,
		Summary: "`ssl_options.depth` in `rabbitmq.conf` limits the certificate chains of clients."},
	EventHeaders: {Name: "event-headers", Release: meta.Release04, find: (*finder).eventBindings,
		Summary: "In events, `node` is a name instead of an ID, and `definition` and `value` are tables instead of JSON."},
	Records: {Name: "records", Release: meta.Release04, Format: meta.FeatureRecords,
		NoObjects: "It only adds records of the broker's own.",
		Summary:   "The audit trail and a week of rates are stored, and a new virtual host inherits no rates from one of the same name."},
	Placement: {Name: "placement", Release: meta.Release04, Format: meta.FeaturePlacement, find: (*finder).settings,
		Summary: "Zones and automatic balancing take effect, a move pins its queue, and `cluster rebalance` moves replicas."},
	StoredWills: {Name: "stored-wills", Release: meta.Release04, Format: meta.FeatureWills,
		NoObjects: "A will belongs to a connection.",
		Summary:   "The wills of a crashed node's MQTT clients are published."},
	StoredAnnotations: {Name: "stored-annotations", Release: meta.Release04, Format: meta.FeatureAnnotations,
		NoObjects: "It concerns only what consumers settle later.",
		Summary:   "The annotations and counts of AMQP 1.0's `modified` survive a restart or failover."},
	SharedBodies: {Name: "shared-bodies", Release: meta.Release04, Format: meta.FeatureSharedBodies,
		NoObjects: "Only the form of new messages on disk changes.",
		Summary:   "Quorum queues store a large body once for all that get it."},
	LinkAuthors: {Name: "link-authors", Release: meta.Release05, find: (*finder).orphans,
		already: func(s *meta.State) bool { return s.Behaviour() < meta.Release04 || s.Ran05() }, // only 0.4.0 stops them
		Summary: "A link whose URIs all log in by themselves goes on when its author loses a right. `finish` disables those that have stopped for that reason."},
	DelayedNacks: {Name: "delayed-nacks", Release: meta.Release05, find: (*finder).delayedNacks, already: (*meta.State).Ran05,
		Summary: "A nack that a delayed retry holds back does not count for the default delivery limit of a quorum queue."},
	RecordShares: {Name: "record-shares", Release: meta.Release05, Format: meta.FeatureTenants, find: (*finder).histories,
		Summary: "A full audit trail or message history drops the records of its largest user or virtual host first."},
	Books: {Name: "books", Release: meta.Release05, Format: meta.FeatureBooks,
		NoObjects: "It only keeps counts for longer.",
		Summary:   "Losses and the books of queues survive restarts and moves, and `lost_messages` of `doctor` is a warning."},
	ParkedQuota: {Name: "parked-quota", Release: meta.Release05, Format: meta.FeatureTenants, find: (*finder).parked,
		Summary: "What a link parks counts for the `max-stored-bytes` of its virtual host, and is deleted with it."},
	WillQuota: {Name: "will-quota", Release: meta.Release05, find: (*finder).quotas,
		Summary: "MQTT wills wait for the quotas of their user and virtual host."},
	MetadataTail: {Name: "metadata-tail", Release: meta.Release05, Format: meta.FeatureLogTail,
		NoObjects: "Only the form of the metadata log changes.",
		Summary:   "A declaration, binding or deletion takes one sync on each node instead of two."},
	MemoryShares: {Name: "memory-shares", Release: meta.Release05, find: (*finder).largeTenants,
		Summary: "A vhost has a share of the memory that cannot be paged out. Above it, while memory is short, only that vhost waits or is refused."},
	FrozenRestores: {Name: "frozen-restores", Release: meta.Release05, Format: meta.FeatureFreezing,
		NoObjects: "It concerns only later restores.",
		Summary:   "Queues are frozen until their restore has finished, and an interrupted restore can be run again."},
	RabbitKeys: {Name: "rabbitmq-keys", Release: meta.Release05, find: (*finder).settings,
		Summary: "The keys of `rabbitmq.conf` that were ignored apply; each node logs at its start which settings wait. Those for ports, TLS, HTTP, memory and logs, and the two renamed in RabbitMQ 4.3, follow at its next start. From then on, MQTT and STOMP accept passwords whatever `auth_mechanisms` says."},
	ProtectedUsers: {Name: "protected-users", Release: meta.Release05, find: (*finder).protectedUsers,
		Summary: "`/api/users` neither changes nor deletes a user with the tag `protected`."},
	CommandLines: {Name: "command-lines", Release: meta.Release05, find: (*finder).numericBindings, already: (*meta.State).Ran05,
		Summary: "`brokerctl` takes a header such as `07` as text, converts units in arguments without `x-`, refuses repeated filters and empty ones in changes, and has `slow` as column 17 of a node's status. Four lists of RabbitMQ's tools get RabbitMQ's JSON."},
	AMQP10Arguments: {Name: "amqp10-arguments", Release: meta.Release05, find: (*finder).untypedQueues,
		Summary: "AMQP 1.0 shows a queue's `arguments` as the HTTP API does, without adding `x-queue-type`."},
	AMQP10Refusals: {Name: "amqp10-refusals", Release: meta.Release05,
		NoObjects: "It concerns only requests that are refused already.",
		Summary:   "In AMQP 1.0, a missing permission ends the session of a management request, and detaches a link without a target address."},
	LetterCounts: {Name: "dead-letter-counts", Release: meta.Release05, find: (*finder).letterCounts,
		Summary: "In AMQP 1.0, a dead letter from a quorum queue keeps its `delivery-count`."},
	ConvertedHeaders: {Name: "converted-headers", Release: meta.Release05,
		NoObjects: "It depends on the protocols by which each message is published and consumed.",
		Summary:   "Binary values from AMQP 1.0 or a stream reach 0-9-1 as strings. STOMP's `content-length` reaches other protocols."},
	MildAlarms: {Name: "stream-memory-alarm", Release: meta.Release05, find: (*finder).streams,
		Summary: "Publishers of the stream protocol continue during a memory alarm, up to 110% of `memory.limit`."},
	SlowNodes: {Name: "slow-nodes", Release: meta.Release05, find: (*finder).settings,
		Summary: "A node whose disk, network or CPU is clearly slower than that of the others lets them lead; see `cluster.slow_margin`."},
	Rabbit43: {Name: "rabbitmq-4.3", Release: meta.Release05, find: (*finder).rabbit43,
		Summary: "An `amqp.version` of 4.3 or later also selects that release's counting of returns, priorities, consumer timeouts and purges."},
	DisconnectedTimeout: {Name: "disconnected-timeout", Release: meta.Release05, find: (*finder).disconnectedTimeouts,
		Summary: "`consumer-disconnected-timeout` keeps the deliveries of a consumer whose node is unreachable."},
	SilenceTimeout: {Name: "silence-timeout", Release: meta.Release05, Setting: "cluster.silence_timeout", find: (*finder).silentQueues,
		Summary: "A node that hangs or is cut off keeps its classic queues and their consumers for a minute. Nacks, and the wills of its MQTT clients, come that much later."},
	JournalAlarm: {Name: "journal-alarm", Release: meta.Release05, find: (*finder).settings,
		Summary: "With quorum queues, streams or an audit trail, a `store.min_free` below 128 MiB counts as 128 MiB."},
	DeliveryRates: {Name: "delivery-rates", Release: meta.Release06, Format: meta.FeatureRates, find: (*finder).deliveryRates,
		Summary: "A queue that was declared with `x-max-delivery-rate`, which earlier releases ignore, delivers at that rate."},
	LeanBlocks: {Name: "lean-blocks", Release: meta.Release06, Format: meta.FeatureLeanBlocks,
		NoObjects: "Only the form of messages on disk changes.",
		Summary:   "A node stores a large body once for all its queues, and old messages no longer keep their settled neighbours on disk."},
	MigrationHolds: {Name: "migration-holds", Release: meta.Release06,
		NoObjects: "It applies from the next start of a migration, and leaves a running one as it is.",
		Summary:   "A migration leaves messages at RabbitMQ that the settings here may discard, until it gets `--accept-differences`."},
	PasswordHashes: {Name: "password-hashes", Release: meta.Release06, Setting: "auth.password_hash", find: (*finder).settings,
		Summary: "In RabbitMQ mode, new passwords get SHA-256 or the hash that `password_hashing_module` names, instead of argon2id. Stored hashes stay."},
	LikeRabbitMQ: {Name: "like-rabbitmq", Release: meta.Release06, Setting: "amqp.like_rabbitmq", find: (*finder).likeRabbitMQ,
		Summary: "In RabbitMQ mode, a consumer without heartbeats that reads nothing is disconnected, and 20 nacks dead-letter a message of a quorum queue. MQTT's topics with dots, its payloads from AMQP 1.0, returned messages, and the answers to invalid arguments, filters and vhosts are RabbitMQ's. So are the keys and headers of events, where tables and addresses become Erlang terms. LDAP may take a whole DN as a name. Each login asks LDAP or the HTTP service, unless a cache is configured. Messages gain RabbitMQ's timestamp from MQTT, and its annotations from shovels. Dead letters keep `CC`. The `delivery-count` of AMQP 1.0 leaves out other protocols' nacks in a quorum queue. Deliveries from streams, and to STOMP and MQTT, have RabbitMQ's fields."},
	JoinedData: {Name: "joined-data", Release: meta.Release06,
		NoObjects: "It depends on how each message is published and consumed.",
		Summary:   "A body of several data sections of AMQP 1.0 reaches other protocols as its data, without framing. Messages that are in queues already stay as they are."},
	RabbitTools: {Name: "rabbitmq-tools", Release: meta.Release06, Setting: "admin.like_rabbitmq", find: (*finder).settings,
		Summary: "In RabbitMQ mode, tools get RabbitMQ's answers: probes pass during an alarm, plugins and negative or empty limits read back as they were set, and the counters of channels are split by queue and exchange. Operator policies are listed among the parameters, and the cause of a refusal or of a failed `grow` moves to a header. A binding with arguments is listed with RabbitMQ's `properties_key`, so Terraform declares it once more. Empty headers are kept."},
	ImportedKeys: {Name: "imported-policy-keys", Release: meta.Release06,
		NoObjects: "It concerns only later imports.",
		Summary:   "An import keeps the policy keys `queue-master-locator`, `shards-per-node` and `routing-key`, and so also a policy that has no others."},
	StaticShovels: {Name: "static-shovels", Release: meta.Release06, find: (*finder).settings,
		Summary: "Listings mask the passwords of static shovels. Exports leave such shovels out, and `--prune` spares them."},
	StandbyUndo: {Name: "standby-undo", Release: meta.Release06,
		NoObjects: "It concerns only queues that are deleted later.",
		Summary:   "A standby keeps the messages of a deleted queue as the queue's undo says, instead of always for a day."},
	WiderUndo: {Name: "wider-undo", Release: meta.Release06,
		NoObjects: "It concerns only streams and exchanges that are deleted later.",
		Summary:   "Where undo is on, it also keeps a deleted stream and the messages of a deleted delaying exchange. So their deletion frees no disk space at once, except with `--forever`."},
	LingeringWrites: {Name: "lingering-writes", Release: meta.Release06,
		NoObjects: "It depends on the publisher, not on the queue.",
		Summary:   "A message without a confirm or a transaction is written up to 0.2 s later, or 25 ms in a quorum queue with a backlog. So a crash can lose more such messages."},
	RedoRecords: {Name: "redo-records", Release: meta.Release06, Format: meta.FeatureRedo,
		NoObjects: "Only the form of the store's log changes.",
		Summary:   "Transactions and dead letters of classic queues wait for one sync instead of two."},
	HTTPShares: {Name: "http-shares", Release: meta.Release06,
		NoObjects: "It concerns only requests in progress.",
		Summary:   "A user of the HTTP API gets half of what the others leave of up to 200 requests at a time, and of the memory for large answers. Fewer logins of a guessing address may wait. A gRPC connection beyond its user's share may be closed to admit another."},
	CompiledBounds: {Name: "compiled-bounds", Release: meta.Release06, find: (*finder).costlyObjects,
		Summary: "New regular expressions, selectors, filters and header bindings are refused if they compile to too much, or take too long for a name or a message."},
	FullAccounts: {Name: "full-accounts", Release: meta.Release06, find: (*finder).underchargedTenants,
		Summary: "A vhost's share of the memory also counts its arguments, policies, parameters, links, compiled permissions, MQTT subscriptions and topic aliases, the offsets and publisher names of streams, and what undo keeps."},
	CarefulTrials: {Name: "careful-trials", Release: meta.Release07,
		NoObjects: "It applies from the next start of a trial.",
		Summary:   "A trial does not trace a virtual host with clients of AMQP 1.0 unless it gets `--include-amqp10`. Clearing it also deletes the users that it has imported."},
	QuickRecovery: {Name: "quick-recovery", Release: meta.Release07,
		NoObjects: "It concerns only the start after a power cut.",
		Summary:   "After a power cut, a majority without visible damage waits 3 s instead of 30 s for nodes that do not run, unless you set `quorum.recovery_wait`."},
	CutOffConsumers: {Name: "cut-off-consumers", Release: meta.Release07,
		NoObjects: "It concerns only open connections.",
		Summary:   "A node that is cut off from a majority for `cluster.silence_timeout` disconnects the consumers that it cannot serve (320)."},
	SmallFiles: {Name: "small-files", Release: meta.Release07, Format: meta.FeatureSmallFiles,
		NoObjects: "Only new files change, and publishers are blocked no earlier.",
		Summary:   "The files of a new journal begin at 1 MiB instead of 64. On a volume below 1 GiB, the disk alarm leaves less space free, unless `store.min_free` asks for it."},
	DiskBallast: {Name: "disk-ballast", Release: meta.Release08,
		NoObjects: "A node takes the space only while that raises no alarm.",
		Summary:   "Each node sets up to 64 MiB aside, so that queues drain after another program has filled the disk. The disk alarm comes that much sooner."},
	MemoryHigh: {Name: "memory-high", Release: meta.Release08,
		NoObjects: "It depends on the cgroup of each node.",
		Summary:   "A `memory.limit` in percent also heeds `memory.high` of the cgroup, such as systemd's `MemoryHigh`. That can lower the limit within seconds."},
	LoneAttempts: {Name: "lone-attempts", Release: meta.Release08,
		NoObjects: "It concerns only messages whose consumers are lost later.",
		Summary:   "A message that has used over half of its delivery limit, and whose last consumer was lost, is delivered alone. A lost consumer counts against only one such message."},
	RepeatedImports: {Name: "repeated-imports", Release: meta.Release08, find: (*finder).settings,
		Summary: "With `definitions.skip_if_unchanged = false`, each start imports the definitions, even if they are unchanged."},
	ReplicatedDelays: {Name: "replicated-delays", Release: meta.Release08, find: (*finder).singleDelayStores,
		Summary: "A new durable delaying exchange replicates its messages, whatever the default queue type. An existing one keeps its single copy until you convert it, and `doctor` warns of that."},
	ReturningClients: {Name: "returning-clients", Release: meta.Release08,
		NoObjects: "It concerns only requests during and after an outage.",
		Summary:   "A request that meets an exclusive consumer or queue of a silent node waits instead of getting 403 or 405. `cluster.queue_wait` starts when such a node counts as down, and auto-delete objects wait for its clients."},
}

// All yields the changes, oldest first. The rows must not be written to.
func All() iter.Seq2[Change, *Row] {
	return func(yield func(Change, *Row) bool) {
		for c := range table {
			if !yield(Change(c), &table[c]) {
				return
			}
		}
	}
}

// In reports whether a cluster has adopted c. It never blocks.
func (c Change) In(s *meta.State) bool {
	row := &table[c]
	if row.Format != 0 {
		return s.MayStore(row.Format)
	}
	return s.Behaviour() >= row.Release || (row.already != nil && row.already(s))
}

// Explicit is the set of changes whose settings the operator has set on a node.
type Explicit [4]uint64 // a bit for each possible Change

// ExplicitOf returns the changes for whose setting isSet is true.
func ExplicitOf(isSet func(setting string) bool) (e Explicit) {
	for c, row := range All() {
		if row.Setting != "" && isSet(row.Setting) {
			e[c/64] |= 1 << (c % 64)
		}
	}
	return e
}

// Has is c.In for a node with these settings. s is nil before the node has read its metadata.
func (e Explicit) Has(c Change, s *meta.State) bool {
	return e[c/64]&(1<<(c%64)) != 0 || (s != nil && c.In(s))
}
