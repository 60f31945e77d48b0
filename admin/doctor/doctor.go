package doctor

import (
	"cmp"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/link"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Thresholds of the checks.
const (
	manyReady     = 10_000 // messages that nobody consumes
	manyUnacked   = 10_000 // deliveries of one queue without an acknowledgement
	unboundedOver = 1_000  // ready messages in a queue without limits
	churnPerHour  = 3_600  // connections
	fdShare       = 0.8    // of the limit
	diskFactor    = 2      // times the alarm's limit
	memoryShare   = 0.85   // of the limit
	skewLimit     = 2 * time.Second
	certNear      = 30 * 24 * time.Hour
)

// Node is what the checks see of the node that runs them. What is costly to find out is a function.
type Node struct {
	Name      string
	ClusterID string        // for the commands in remedies
	Timeout   time.Duration // how long another node waits for the findings
	DataDir   string
	Broker    *cluster.Broker
	AMQP      *frontend.Server
	Meter     *rates.Meter
	Usage     Usage
	Alarms    []*adminv1.Alarm
	Standby   *adminv1.Standby

	Queues      iter.Seq[*adminv1.Queue]                      // led here; it may omit empty, idle ones
	Consumers   func(vhost, queue string) []*adminv1.Consumer // on all nodes that answer
	Nodes       func() []*adminv1.Node
	Clocks      func() []ClockReading                        // of the other nodes
	Traffic     func() map[string]frontend.Traffic           // by vhost
	Losses      func(localOnly bool) []*adminv1.LostMessages // within LossWindow
	Migration   func() *adminv1.Migration
	Trial       func() *adminv1.Trial
	Links       func(kind adminv1.LinkKind, vhost string) []link.Status
	Link        func(*link.Status) *adminv1.Link
	Arguments   func(stored []byte) (words []string, ok bool) // as values of --argument
	StreamStats func(q *meta.Queue, details bool) *adminv1.StreamStats

	Connections  iter.Seq[*adminv1.Connection] // on all nodes that answer
	VHostDeleted func(name string) []time.Time // in the last day

	MissingCopies func() []MissingCopies
	Certificates  func() []Certificate
	StartProblem  func() error
	// SharedSettings returns the settings that must agree, by key and by the name of each node that answers.
	SharedSettings func() map[string]map[string]string
	// Signs returns those of all nodes that are examined, or none if another node judges them.
	Signs func() *adminv1.Signs

	// Administrator lets findings quote the log and the configuration.
	Administrator bool
}

// diagnosis collects findings of one node.
type diagnosis struct {
	*Node
	check    string
	troubled func() []*adminv1.Queue
	causes   *causeFinder
	wanted   []string // empty: all
	list     []*adminv1.Finding

	letterSources map[string]map[string]preview.LetterSource // by vhost and dead-letter queue; see sparingLetters
}

func (d *diagnosis) wants(check string) bool {
	return len(d.wanted) == 0 || slices.Contains(d.wanted, check) || check == "hung_consumers" && d.wants("slow_consumers")
}

// found adds a finding of the current check. Its texts need not be valid UTF-8.
func (d *diagnosis) found(severity adminv1.Severity, f *adminv1.Finding) {
	for _, s := range []*string{&f.Vhost, &f.Object, &f.Finding, &f.Evidence, &f.Remedy} {
		*s = valid(*s)
	}
	f.Severity = severity
	d.list = append(d.list, f)
}

// Checks returns the sorted names of the checks.
func Checks() (names []string) {
	for _, c := range checks {
		names = append(names, c.name)
	}
	slices.Sort(names)
	return names
}

// Examine runs the wanted checks, or all if none is named. localOnly leaves out the global ones.
func Examine(n *Node, wanted []string, localOnly bool) (findings []*adminv1.Finding) {
	troubled := sync.OnceValue(n.findTroubled)
	finder := newCauseFinder(n.Broker)
	for _, c := range checks {
		d := &diagnosis{Node: n, check: c.name, troubled: troubled, causes: finder, wanted: wanted, letterSources: map[string]map[string]preview.LetterSource{}}
		// A node that has closed its links itself would take all other nodes for lost.
		blind := n.Broker.Cluster().Withdrawn() && (c.name == "nodes" || c.name == "quorum_majority" || c.name == "missing_copies")
		moot := !n.Broker.State().Serves() && slices.Contains(servingChecks, c.name)
		if !d.wants(c.name) || c.global && localOnly || blind || moot {
			continue
		}
		c.run(d)
		for _, f := range d.list {
			f.Check = c.name
			if !c.global {
				f.Node = cmp.Or(f.Node, n.Name)
			}
		}
		findings = append(findings, d.list...)
	}
	return findings
}

// checks are run by Examine. Global ones cover the cluster, and run only on the node called.
// Those that judge Signs come last, so that the others run while the other nodes answer.
var checks = []struct {
	name   string
	global bool
	run    func(*diagnosis)
	finds  string // for the manual
}{
	{"unbounded_queues", false, (*diagnosis).queueLimits, "a queue with a backlog and no limit on length or time"},
	{"queues_without_consumers", false, (*diagnosis).flows, "a queue with messages and no consumer, except retry queues and offline MQTT sessions"},
	{"unacknowledged_growth", false, (*diagnosis).unacknowledged, "a queue whose consumers hold very many deliveries"},
	{"unlimited_prefetch", false, (*diagnosis).prefetch, "a consumer that acknowledges and has no prefetch limit"},
	{"hashed_queues", true, (*diagnosis).hashedQueues, "a consistent-hash exchange that message groups could replace"},
	{"blocked_groups", false, (*diagnosis).blockedGroups, "a message group that is stuck, too busy for one consumer, or holds up other groups"},
	{"expired_leases", false, (*diagnosis).expiredLeases, "a consumer that takes longer than its lease"},
	{"looping_messages", false, (*diagnosis).loops, "a message that is requeued again and again, or keeps returning through a retry queue"},
	{"missing_dead_letter_exchange", true, (*diagnosis).deadLetters, "a queue whose dead-letter exchange does not exist"},
	{"refused_arguments", false, (*diagnosis).refusedArguments, "a client that declares a queue or exchange with other arguments, which could be [altered](../alter.md)"},
	{"connection_churn", false, (*diagnosis).churn, "clients that keep opening and closing connections"},
	{"leaked_channels", false, (*diagnosis).leakedChannels, "a connection with 200 unused channels, or near its limit"},
	{"leaked_connections", false, (*diagnosis).leakedConnections, "200 unused connections of one user and address"},
	{"crashes", false, (*diagnosis).crashes, "a node that has crashed three times, and may again"},
	{"hung_consumers", false, (*diagnosis).hungConsumers, "a consumer that acknowledges nothing for a minute, and ten times as long as the others take"},
	{"slow_consumers", false, (*diagnosis).flows, "a queue whose consumers fall behind, or all hang or accept no deliveries"},
	{"failing_consumers", false, (*diagnosis).flows, "consumers that reject most messages, or requeue all"},
	{"full_queues", false, (*diagnosis).flows, "a queue that blocks publishers or refuses messages, or has consumers and loses messages to a limit"},
	{"paused_queues", false, (*diagnosis).flows, "a queue that an operator has paused"},
	{"rate_limited_queues", false, (*diagnosis).flows, "a queue whose messages wait for its `max-delivery-rate`"},
	{"waiting_dead_letters", false, (*diagnosis).waitingLetters, "dead letters and due messages that their target queues do not take"},
	{"lost_messages", true, (*diagnosis).lostMessages, "unexpected losses of the last ten minutes, with their cause"},
	{"unroutable_messages", false, (*diagnosis).unroutable, "messages that reached no queue in the last ten minutes"},
	{"removed_bindings", true, (*diagnosis).removedBindings, "a durable queue or exchange that has lost a binding in the last hour"},
	{"slow_nodes", true, (*diagnosis).slowNodes, "a node whose disk, network or CPU is clearly slower than that of the others"},
	{"alarms", false, (*diagnosis).alarms, "a resource alarm in force"},
	{"quotas", true, (*diagnosis).quotas, "a quota that is reached, or nearly so"},
	{"held_publishers", false, (*diagnosis).heldPublishers, "connections that wait for a full queue, or whose acknowledgements wait behind their messages"},
	{"memory", false, (*diagnosis).memory, "memory use close to the limit"},
	{"memory_budget", false, (*diagnosis).memoryBudget, "clients that wait for memory for their input, and those that hold it"},
	{"recorders", false, (*diagnosis).recorders, "audit entries, message history or spans that are being lost"},
	{"undo", false, (*diagnosis).undoGaps, "messages that undo or replay could not keep"},
	{"fitness", false, (*diagnosis).fitness, "a node that runs but serves no clients"},
	{"disk", false, (*diagnosis).disk, "free space close to the alarm's limit"},
	{"store", false, (*diagnosis).store, "a message store that cannot write, or has damaged files"},
	{"data_directory", false, (*diagnosis).dataDirectory, "an outdated copy of the data directory, and damaged or forked metadata"},
	{"second_processes", false, (*diagnosis).secondProcesses, "a process that has run beside the member whose data or name it has"},
	{"stray_directories", false, (*diagnosis).strayDirectories, "in RabbitMQ mode, a data directory on the node's volume that no member uses"},
	{"file_descriptors", false, (*diagnosis).descriptors, "too few file descriptors"},
	{"certificates", false, (*diagnosis).certificates, "a certificate or CA in use that has expired, or does within 30 days, and an expired or unreadable revocation list"},
	{"certificate_names", false, (*diagnosis).certificateNames, "a listener with the certificate of another node"},
	{"login_backends", false, (*diagnosis).loginBackends, "a directory, service or token provider that fails or is slow"},
	{"wrong_passwords", false, (*diagnosis).wrongPasswords, "addresses that are slowed down after wrong passwords"},
	{"maintenance", false, (*diagnosis).maintenance, "a node that is drained or refuses new clients"},
	{"trial", true, (*diagnosis).trial, "a trial on RabbitMQ's traffic, its copies, and tracing that it has not put back"},
	{"restore", true, (*diagnosis).restores, "an unfinished restore, whose queues are frozen"},
	{"backups", true, (*diagnosis).backups, "regular backups that fail or have stopped"},
	{"migration", false, (*diagnosis).migration, "an unfinished migration from RabbitMQ, and its problems"},
	{"standby", true, (*diagnosis).standby, "a standby that fails or is 30 s behind, what it keeps of the primary's losses, and what is left to do after a promotion"},
	{"upgrade", true, (*diagnosis).unfinishedUpgrade, "a cluster that keeps the behaviour of an earlier release"},
	{"nodes", true, (*diagnosis).reachable, "a node that is down, and metadata without a leader"},
	{"links", false, (*diagnosis).links, "two nodes that reach each other only through a third, or whose link carries heartbeats but no data"},
	{"quorum_majority", true, (*diagnosis).quorumMajority, "quorum queues, streams or records without a majority or a leader"},
	{"missing_copies", true, (*diagnosis).missingCopies, "quorum queues, streams, records or messages kept by undo with fewer whole copies than they should have"},
	{"quorum_lag", false, (*diagnosis).quorumLag, "a replica that is behind its leader"},
	{"quorum_repair", false, (*diagnosis).quorumRepair, "a replica that is damaged, forked or under repair"},
	{"quorum_copies", true, (*diagnosis).quorumCopies, "an even number of replicas"},
	{"zones", true, (*diagnosis).zones, "what the loss of a zone would stop"},
	{"node_zone", false, (*diagnosis).ownZone, "a node whose zone is missing or has no effect yet"},
	{"stream_retention", false, (*diagnosis).streamRetention, "a stream without retention"},
	{"stream_lag", false, (*diagnosis).streamLag, "a consumer that has lost messages to retention, or soon will"},
	{"mqtt_store", false, (*diagnosis).mqttStores, "retained messages near their limit, and QoS 2 messages that wait for a queue"},
	{"single_copy", true, (*diagnosis).singleCopies, "durable data that only one node of a cluster has"},
	{"stuck_links", false, (*diagnosis).stuckLinks, "a shovel or federation link that moves no messages"},
	{"orphaned_links", true, (*diagnosis).orphanedLinks, "a link with all rights whose author is no administrator any more"},
	{"disabled_links", true, (*diagnosis).disabledLinks, "a shovel or upstream that waits to be enabled"},
	{"federation", true, (*diagnosis).federation, "a policy without its upstream, and a federated cluster without a name"},
	{"default_user", true, (*diagnosis).defaultUser, "the user guest with its default password and remote access"},
	{"without_effect", true, (*diagnosis).idle, "a parameter or policy that has an effect only in RabbitMQ"},
	{"merged_policies", true, (*diagnosis).mergedPolicies, "a virtual host that merges policies where RabbitMQ picks one"},
	{"amqp_version", true, (*diagnosis).versions, "nodes of which only some follow RabbitMQ 4.3"},
	{"clock_skew", true, (*diagnosis).clocks, "nodes whose time differs from that of other nodes, or from their system clock"},
	{"settings", true, (*diagnosis).settings, "a [setting that must agree](configuration.md#settings-that-must-agree) and differs between nodes"},
	{"restart", false, (*diagnosis).restart, "a configuration, key or certificate on disk with which a node would not start"},
	{"consumer_timeouts", false, (*diagnosis).consumerTimeouts, "channels that the consumer timeout has closed lately"},
	{"failing_clients", false, (*diagnosis).failingClients, "a client whose requests or logins keep being refused"},
	{"lost_consumers", false, (*diagnosis).lostConsumers, "consumers and other clients that are dropped because they miss heartbeats or do not read"},
	{"failed_handshakes", false, (*diagnosis).logged, "clients, load balancers and nodes that fail before their login, as with a wrong CA or port"},
	{"name_lookups", false, (*diagnosis).logged, "a DNS server that does not answer, or does not know a node"},
	{"log", false, (*diagnosis).logged, "any other recent error or repeated warning in a node's log"},
}

const (
	info     = adminv1.Severity_SEVERITY_INFO
	warning  = adminv1.Severity_SEVERITY_WARNING
	critical = adminv1.Severity_SEVERITY_CRITICAL
)
