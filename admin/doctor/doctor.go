package doctor

import (
	"slices"
	"strings"
	"time"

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
	Name         string
	Started      time.Time
	Timeout      time.Duration // how long another node waits for the findings
	Broker       *cluster.Broker
	AMQP         *frontend.Server
	Meter        *rates.Meter
	Usage        Usage
	Certificates []Certificate
	Alarms       []*adminv1.Alarm

	Nodes       func() []*adminv1.Node
	Clocks      func() []ClockReading              // of the other nodes
	Traffic     func() map[string]frontend.Traffic // by vhost
	Migration   func() *adminv1.Migration
	Links       func(kind adminv1.LinkKind, vhost string) []link.Status
	Link        func(*link.Status) *adminv1.Link
	StreamStats func(q *meta.Queue, details bool) *adminv1.StreamStats
}

// diagnosis collects findings of one node.
type diagnosis struct {
	*Node
	wanted []string // empty: all
	list   []*adminv1.Finding
}

func (d *diagnosis) wants(check string) bool {
	return len(d.wanted) == 0 || slices.Contains(d.wanted, check)
}

// found adds a finding of the current check. Its texts need not be valid UTF-8.
func (d *diagnosis) found(severity adminv1.Severity, f *adminv1.Finding) {
	for _, s := range []*string{&f.Vhost, &f.Object, &f.Finding, &f.Evidence, &f.Remedy} {
		*s = strings.ToValidUTF8(*s, "\uFFFD")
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
	for _, c := range checks {
		d := &diagnosis{Node: n, wanted: wanted}
		// A node that has closed its links itself would take all other nodes for lost.
		blind := n.Broker.Cluster().Withdrawn() && (c.name == "nodes" || c.name == "quorum_majority")
		if !d.wants(c.name) || c.global && localOnly || blind {
			continue
		}
		c.run(d)
		for _, f := range d.list {
			if f.Check = c.name; !c.global {
				f.Node = n.Name
			}
		}
		findings = append(findings, d.list...)
	}
	return findings
}

// checks are run by Examine. Global ones cover the cluster, and run only on the node called.
var checks = []struct {
	name   string
	global bool
	run    func(*diagnosis)
}{
	{"unbounded_queues", false, (*diagnosis).queueLimits},
	{"queues_without_consumers", false, (*diagnosis).idleQueues},
	{"unacknowledged_growth", false, (*diagnosis).unacknowledged},
	{"unlimited_prefetch", false, (*diagnosis).prefetch},
	{"hashed_queues", true, (*diagnosis).hashedQueues},
	{"blocked_groups", false, (*diagnosis).blockedGroups},
	{"consumer_timeouts", false, (*diagnosis).consumerTimeouts},
	{"expired_leases", false, (*diagnosis).expiredLeases},
	{"looping_messages", false, (*diagnosis).loops},
	{"missing_dead_letter_exchange", true, (*diagnosis).deadLetters},
	{"connection_churn", false, (*diagnosis).churn},
	{"slow_consumers", false, (*diagnosis).slowConsumers},
	{"unroutable_messages", false, (*diagnosis).unroutable},
	{"alarms", false, (*diagnosis).alarms},
	{"quotas", true, (*diagnosis).quotas},
	{"held_publishers", false, (*diagnosis).heldPublishers},
	{"memory", false, (*diagnosis).memory},
	{"memory_budget", false, (*diagnosis).memoryBudget},
	{"fitness", false, (*diagnosis).fitness},
	{"disk", false, (*diagnosis).disk},
	{"store", false, (*diagnosis).store},
	{"data_directory", false, (*diagnosis).dataDirectory},
	{"file_descriptors", false, (*diagnosis).descriptors},
	{"certificates", false, (*diagnosis).certificates},
	{"login_backends", false, (*diagnosis).loginBackends},
	{"wrong_passwords", false, (*diagnosis).wrongPasswords},
	{"maintenance", false, (*diagnosis).maintenance},
	{"migration", false, (*diagnosis).migration},
	{"nodes", true, (*diagnosis).reachable},
	{"links", false, (*diagnosis).links},
	{"quorum_majority", true, (*diagnosis).quorumMajority},
	{"quorum_lag", false, (*diagnosis).quorumLag},
	{"quorum_repair", false, (*diagnosis).quorumRepair},
	{"quorum_copies", true, (*diagnosis).quorumCopies},
	{"zones", true, (*diagnosis).zones},
	{"node_zone", false, (*diagnosis).ownZone},
	{"stream_retention", false, (*diagnosis).streamRetention},
	{"stream_lag", false, (*diagnosis).streamLag},
	{"mqtt_store", false, (*diagnosis).mqttStores},
	{"single_copy", true, (*diagnosis).singleCopies},
	{"stuck_links", false, (*diagnosis).stuckLinks},
	{"orphaned_links", true, (*diagnosis).orphanedLinks},
	{"disabled_links", true, (*diagnosis).disabledLinks},
	{"federation", true, (*diagnosis).federation},
	{"default_user", true, (*diagnosis).defaultUser},
	{"without_effect", true, (*diagnosis).idle},
	{"merged_policies", true, (*diagnosis).mergedPolicies},
	{"clock_skew", true, (*diagnosis).clocks},
}

const (
	info     = adminv1.Severity_SEVERITY_INFO
	warning  = adminv1.Severity_SEVERITY_WARNING
	critical = adminv1.Severity_SEVERITY_CRITICAL
)
