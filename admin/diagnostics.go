package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"google.golang.org/grpc"
)

const maxFindings = 1000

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

// diagnosis collects findings of one node.
type diagnosis struct {
	api    *api
	node   string
	global bool            // the current check covers the whole cluster
	wanted map[string]bool // empty: all
	list   []*adminv1.Finding
}

func (d *diagnosis) found(check string, severity adminv1.Severity, f *adminv1.Finding) {
	f.Check, f.Severity = check, severity
	if !d.global {
		f.Node = d.node
	}
	d.list = append(d.list, f)
}

// checks are run by Diagnose. Global ones cover the cluster, and run only on the node called.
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
}

// skewCheck is not in checks, because it queries the other nodes.
const skewCheck = "clock_skew"

const (
	info     = adminv1.Severity_SEVERITY_INFO
	warning  = adminv1.Severity_SEVERITY_WARNING
	critical = adminv1.Severity_SEVERITY_CRITICAL
)

func (a *api) Diagnose(ctx context.Context, r *adminv1.DiagnoseRequest) (*adminv1.DiagnoseResponse, error) {
	d := &diagnosis{api: a, node: a.nodeName(a.Broker.NodeID()), wanted: make(map[string]bool)}
	names := []string{skewCheck}
	for _, c := range checks {
		names = append(names, c.name)
	}
	slices.Sort(names)
	for _, name := range r.GetChecks() {
		if !slices.Contains(names, name) {
			return nil, violation("checks", "got %q, want some of %s", name, strings.Join(names, ", "))
		}
		d.wanted[name] = true
	}
	want := func(name string) bool { return len(d.wanted) == 0 || d.wanted[name] }
	out := &adminv1.DiagnoseResponse{}
	for _, c := range checks {
		if want(c.name) && (!c.global || !r.GetLocalOnly()) && !a.cannotJudge(c.name) {
			d.global = c.global
			c.run(d)
		}
	}
	if !r.GetLocalOnly() {
		out.Checks = slices.DeleteFunc(names, func(name string) bool { return !want(name) })
		var answers []*adminv1.DiagnoseResponse
		answers, out.UnreachableNodes = askPeers(ctx, a, adminv1.NewDiagnosticServiceClient, adminv1.DiagnosticServiceClient.Diagnose,
			&adminv1.DiagnoseRequest{Checks: r.GetChecks(), LocalOnly: true})
		for _, one := range answers {
			d.list = append(d.list, one.GetFindings()...)
		}
		if want(skewCheck) {
			d.global = true
			d.clocks(ctx)
		}
	}
	d.list = slices.DeleteFunc(d.list, func(f *adminv1.Finding) bool { return f.GetSeverity() < r.GetMinSeverity() })
	slices.SortStableFunc(d.list, func(x, y *adminv1.Finding) int {
		return cmp.Or(cmp.Compare(y.Severity, x.Severity), strings.Compare(x.Check, y.Check), strings.Compare(x.Vhost, y.Vhost),
			strings.Compare(x.Object, y.Object), strings.Compare(x.Node, y.Node))
	})
	out.TotalSize = uint64(len(d.list))
	out.Findings = d.list[:min(len(d.list), maxFindings)]
	return out, nil
}

// limits reports whether the settings bound a queue's growth.
func limits(set *policy.Settings) bool {
	return set.MaxLength >= 0 || set.MaxLengthBytes >= 0 || set.MessageTTL >= 0 || set.Expires >= 0
}

// queueLimits finds queues that can grow for ever, and have begun to.
func (d *diagnosis) queueLimits() {
	sets := policySets{broker: d.api.Broker}
	for q, st := range d.backlogs {
		if st.Ready < unboundedOver {
			continue
		}
		set, _ := policy.QueueSettings(tableIn(q.Arguments), sets.of(q.VHost).ForQueue(q.Name, q.Type))
		if limits(&set) {
			continue
		}
		d.found("unbounded_queues", warning, &adminv1.Finding{
			Vhost: text(q.VHost), Object: text(q.Name),
			Finding:  fmt.Sprintf("queue '%s' has a backlog and no limit", text(q.Name)),
			Evidence: fmt.Sprintf("%d ready messages, no max-length, max-length-bytes, message-ttl or expires", st.Ready),
			Remedy:   "set a limit by a policy (brokerctl policies set), with a dead-letter exchange if nothing may be lost",
		})
	}
}

func (d *diagnosis) idleQueues() {
	for q, st := range d.backlogs {
		if st.Ready == 0 || st.Consumers > 0 {
			continue
		}
		severity := info
		if st.Ready >= manyReady {
			severity = warning
		}
		d.found("queues_without_consumers", severity, &adminv1.Finding{
			Vhost: text(q.VHost), Object: text(q.Name), Finding: fmt.Sprintf("queue '%s' has messages and no consumer", text(q.Name)),
			Evidence: fmt.Sprintf("%d ready messages, 0 consumers", st.Ready),
			Remedy:   "start a consumer, or delete the queue and its bindings if nobody needs it",
		})
	}
}

func (d *diagnosis) unacknowledged() {
	for q, st := range d.backlogs {
		if st.Unacked < manyUnacked {
			continue
		}
		d.found("unacknowledged_growth", warning, &adminv1.Finding{
			Vhost: text(q.VHost), Object: text(q.Name), Finding: fmt.Sprintf("consumers of queue '%s' hold many deliveries", text(q.Name)),
			Evidence: fmt.Sprintf("%d unacknowledged deliveries with %d consumers", st.Unacked, st.Consumers),
			Remedy:   "acknowledge messages when they are handled, and set a prefetch (basic.qos)",
		})
	}
}

// prefetch finds consumers without a prefetch limit.
func (d *diagnosis) prefetch() {
	global := make(map[string]bool)
	for _, open := range d.api.AMQP.OpenChannels(allConnections) {
		c := open.Status()
		if c.Global > 0 {
			global[keyOf(c.Title, number(uint32(c.Number)))] = true
		}
	}
	for _, c := range d.api.AMQP.ConsumerStatuses(allConnections) {
		if c.NoAck || c.Metered || c.Prefetch > 0 || global[keyOf(c.Title, number(uint32(c.Channel)))] {
			continue
		}
		d.found("unlimited_prefetch", info, &adminv1.Finding{
			Vhost: text(c.VHost), Object: text(c.Title),
			Finding:  fmt.Sprintf("a consumer of queue '%s' has no prefetch limit and acknowledges by hand", text(c.Queue)),
			Evidence: fmt.Sprintf("consumer %s on channel %d of user %s, %d unacknowledged", text(c.Tag), c.Channel, text(c.User), c.Unacked),
			Remedy:   "set a prefetch (basic.qos) of some hundred messages, so that a slow consumer leaves messages to others",
		})
	}
}

// deadLetters finds queues whose dead letters go nowhere.
func (d *diagnosis) deadLetters() {
	s := d.api.Broker.State()
	sets := policySets{broker: d.api.Broker}
	for q := range s.Queues() {
		if len(q.Arguments) == 0 && sets.of(q.VHost) == nil {
			continue
		}
		set, _ := policy.QueueSettings(tableIn(q.Arguments), sets.of(q.VHost).ForQueue(q.Name, q.Type))
		x := set.DeadLetterExchange
		if x == nil || *x == "" || s.Exchange(q.VHost, *x) != nil {
			continue
		}
		d.found("missing_dead_letter_exchange", critical, &adminv1.Finding{
			Vhost: text(q.VHost), Object: text(q.Name),
			Finding:  fmt.Sprintf("the dead-letter exchange of queue '%s' does not exist, so its dead letters are lost", text(q.Name)),
			Evidence: fmt.Sprintf("dead-letter-exchange is '%s'", text(*x)),
			Remedy:   "declare the exchange and bind a queue to it, or correct the argument or policy",
		})
	}
}

func (d *diagnosis) churn() {
	st := d.api.AMQP.Stats()
	hours := time.Since(d.api.started).Hours()
	if hours < 1.0/60 {
		return
	}
	if rate := float64(st.ConnectionsClosed) / hours; rate > churnPerHour {
		d.found("connection_churn", warning, &adminv1.Finding{
			Finding:  "clients open and close connections all the time",
			Evidence: fmt.Sprintf("%.0f connections closed per hour, %d in all", rate, st.ConnectionsClosed),
			Remedy:   "keep connections and channels open and share them; one connection per process is the rule",
		})
	}
}

func (d *diagnosis) alarms() {
	for _, alarm := range d.api.alarmsOf(d.node) {
		d.found("alarms", critical, &adminv1.Finding{Finding: "the node is short of " + alarm.GetResource(),
			Evidence: "an alarm is in force", Remedy: alarm.GetText()})
	}
}

func (d *diagnosis) memory() {
	u := d.api.Host.Usage()
	if u.MemoryLimit > 0 && float64(u.Memory) > memoryShare*float64(u.MemoryLimit) {
		d.found("memory", warning, &adminv1.Finding{Finding: "memory is nearly used up",
			Evidence: fmt.Sprintf("%d of %d bytes", u.Memory, u.MemoryLimit), Remedy: "consume messages, or raise memory.limit"})
	}
}

func (d *diagnosis) disk() {
	u := d.api.Host.Usage()
	if u.DiskMin > 0 && u.DiskFree < diskFactor*u.DiskMin {
		d.found("disk", warning, &adminv1.Finding{Finding: "the disk is nearly full",
			Evidence: fmt.Sprintf("%d bytes free, publishers are blocked below %d", u.DiskFree, u.DiskMin), Remedy: "free disk space in the data directory's file system"})
	}
}

func (d *diagnosis) store() {
	u := d.api.Host.Usage()
	if u.StoreTrouble != "" {
		d.found("store", critical, &adminv1.Finding{Finding: "persistent messages may not be stored, or their space may not come back",
			Evidence: u.StoreTrouble, Remedy: u.StoreRemedy})
	}
	if u.Damage != "" {
		d.found("store", warning, &adminv1.Finding{Finding: "files of messages were damaged, so some may be lost", Evidence: u.Damage, Remedy: u.DamageRemedy})
	}
}

// dataDirectory finds an outdated copy of the data directory, and damaged metadata.
func (d *diagnosis) dataDirectory() {
	if _, err := d.api.Broker.Cluster().MetadataDamage(); err != nil {
		d.found("data_directory", critical, &adminv1.Finding{Finding: "the files of the metadata are damaged, and not yet written anew",
			Evidence: err.Error(), Remedy: "check the disk; take a backup before a node that is alone stops"})
	}
	if missed := d.api.Broker.Cluster().Missed(); missed > 0 {
		d.found("data_directory", critical, &adminv1.Finding{
			Finding:  "the data directory is an older copy: messages that the queues of the node have got since are missing",
			Evidence: fmt.Sprintf("the node has run %d times since the copy was made", missed),
			Remedy:   "publish again what is missing; if the newer directory still exists, stop the node and start it with that"})
	}
	d.history()
}

func (d *diagnosis) descriptors() {
	u := d.api.Host.Usage()
	if u.MaxFDs <= 0 {
		return
	}
	if u.FewFDs || float64(u.FDs) > fdShare*float64(u.MaxFDs) {
		d.found("file_descriptors", critical, &adminv1.Finding{Finding: "file descriptors are nearly used up",
			Evidence: fmt.Sprintf("%d of %d", u.FDs, u.MaxFDs), Remedy: "raise the limit (LimitNOFILE of the service, ulimit -n)"})
	} else if int64(u.MaxClientConnections) > u.MaxFDs {
		d.found("file_descriptors", info, &adminv1.Finding{Finding: "the limit of file descriptors allows fewer connections than amqp.max_connections",
			Evidence: fmt.Sprintf("%d file descriptors, amqp.max_connections is %d", u.MaxFDs, u.MaxClientConnections),
			Remedy:   "raise the limit (LimitNOFILE of the service, ulimit -n), or lower amqp.max_connections"})
	}
}

func (d *diagnosis) certificates() {
	for _, c := range d.api.Host.Certificates() {
		left := time.Until(c.Expires)
		if left > certNear {
			continue
		}
		severity, what := warning, "expires soon"
		if left <= 0 {
			severity, what = critical, "has expired"
		}
		d.found("certificates", severity, &adminv1.Finding{Object: c.Listener,
			Finding:  fmt.Sprintf("the certificate of %s %s", c.Listener, what),
			Evidence: fmt.Sprintf("'%s' is good until %s", text(c.Subject), c.Expires.UTC().Format(time.RFC3339)),
			Remedy:   "replace the files; they are read again without a restart"})
	}
}

// maintenance finds a node that somebody forgot to put back into service.
func (d *diagnosis) maintenance() {
	if d.api.AMQP.Refusing() {
		d.found("maintenance", warning, &adminv1.Finding{Finding: "the node takes no new clients",
			Evidence: "it was drained, or told to refuse them", Remedy: "put it back into service when the work is done (brokerctl nodes resume)"})
	}
}

func (d *diagnosis) reachable() {
	if reason := d.api.Broker.Cluster().Leaderless(); reason != "" {
		d.found("nodes", critical, &adminv1.Finding{Finding: "the metadata group has no leader, so nothing can be declared",
			Evidence: reason, Remedy: "start the nodes that are down, restore their network, or give them room on their disks"})
	}
	for _, n := range d.api.nodes() {
		if n.GetState() == adminv1.NodeState_NODE_STATE_UNREACHABLE || n.GetState() == adminv1.NodeState_NODE_STATE_STOPPED {
			s, evidence := d.missing(n)
			evidence += d.copiesOn(n.GetId())
			what, remedy := "cannot be reached", "start it"
			if n.GetUnfit() != "" {
				what, remedy = "has withdrawn from the cluster", "mend the cause"
				evidence = n.GetUnfit() + "; " + evidence
			}
			d.found("nodes", s, &adminv1.Finding{Object: n.GetName(), Finding: fmt.Sprintf("node '%s' %s", n.GetName(), what),
				Evidence: evidence, Remedy: remedy + ", or remove it if it is lost for good (brokerctl cluster remove)"})
		}
	}
}

// missing describes what is unavailable while a node is unreachable.
func (d *diagnosis) missing(n *adminv1.Node) (severity adminv1.Severity, evidence string) {
	led := membership.Holdings{Queues: int(n.GetQueues())}
	for q := range d.api.Broker.State().AllQueues() {
		if q.Type == meta.TypeStore && q.Leader == n.GetId() {
			led.Add(q)
		}
	}
	if led.Empty() {
		return warning, "it leads no queues, but with it away fewer other nodes may fail"
	}
	return critical, "it leads " + led.Text("queue") + ", not available until it is back"
}

// defaultUser finds a guest who can log in remotely with the default password.
func (d *diagnosis) defaultUser() {
	u := d.api.Broker.State().User("guest")
	if u == nil || !meta.VerifyPassword(u, "guest") {
		return
	}
	if _, err := d.api.Broker.Login(context.Background(), auth.Credentials{Name: "guest", Verified: true, Origin: auth.Internal}); err == nil {
		d.found("default_user", critical, &adminv1.Finding{Object: "guest", Finding: "user 'guest' has its default password and may log in from everywhere",
			Evidence: "guest is not among loopback_users", Remedy: "change the password, delete the user, or put it back into loopback_users"})
	}
}

// reading is one measurement of another node's clock.
type reading struct {
	node  string
	sent  time.Time // by the local clock
	took  time.Duration
	there time.Time // by the remote clock
}

// skew returns the least offset of the remote clock, which was read during the round trip.
func (r *reading) skew() time.Duration {
	received := r.sent.Add(r.took)
	switch {
	case r.there.After(received):
		return r.there.Sub(received)
	case r.there.Before(r.sent):
		return r.there.Sub(r.sent)
	}
	return 0
}

// clocks compares the clocks of the nodes with this one.
func (d *diagnosis) clocks(ctx context.Context) {
	readings, _ := gather(ctx, d.api, func(ctx context.Context, conn grpc.ClientConnInterface) (reading, error) {
		sent := time.Now()
		st, err := adminv1.NewNodeServiceClient(conn).GetNodeStatus(ctx, &adminv1.GetNodeStatusRequest{})
		took := time.Since(sent)
		return reading{node: st.GetNode().GetName(), sent: sent, took: took, there: st.GetTime().AsTime()}, err
	})
	for _, r := range readings {
		if skew := r.skew(); skew.Abs() > skewLimit {
			d.found(skewCheck, warning, &adminv1.Finding{Object: r.node, Finding: fmt.Sprintf("the clock of node '%s' is not that of node '%s'", r.node, d.node),
				Evidence: fmt.Sprintf("at least %v apart", skew.Round(time.Millisecond)), Remedy: "keep the clocks of all nodes in time (NTP): expiry and times in logs depend on them"})
		}
	}
}

func (a *api) CheckHealth(ctx context.Context, r *adminv1.CheckHealthRequest) (*adminv1.CheckHealthResponse, error) {
	node := a.nodeName(a.Broker.NodeID())
	out := &adminv1.CheckHealthResponse{}
	add := func(name, reason string) {
		out.Checks = append(out.Checks, &adminv1.HealthCheck{Name: name, Ok: reason == "", Reason: reason, Node: node})
	}
	reason := ""
	if why := a.Broker.Cluster().Leaderless(); why != "" {
		reason = "the metadata group has no leader: " + why
	}
	add("metadata_leader", reason)
	reason = ""
	for _, alarm := range a.alarmsOf(node) {
		reason = strings.TrimSpace(reason + " low on " + alarm.GetResource())
	}
	add("alarms", reason)
	reason = ""
	usage := a.Host.Usage()
	if !slices.ContainsFunc(a.Host.Listeners(), func(l Listener) bool { return strings.HasPrefix(l.Protocol, "amqp") }) {
		reason = "no listener for AMQP"
	} else if a.AMQP.Refusing() {
		reason = "new connections are refused (brokerctl nodes resume)"
	} else if usage.FewFDs {
		reason = fmt.Sprintf("new connections are refused: %d of %d file descriptors are in use", usage.FDs, usage.MaxFDs)
	}
	add("listeners", reason)
	add("store", usage.StoreTrouble)
	add("fitness", unfitText(a.Broker.Cluster().Unfit()))
	if !r.GetLocalOnly() {
		if !a.cannotJudge("quorum_queues") {
			add("quorum_queues", a.minority())
		}
		var answers []*adminv1.CheckHealthResponse
		answers, out.UnreachableNodes = askPeers(ctx, a, adminv1.NewDiagnosticServiceClient, adminv1.DiagnosticServiceClient.CheckHealth,
			&adminv1.CheckHealthRequest{LocalOnly: true})
		for _, one := range answers {
			out.Checks = append(out.Checks, one.GetChecks()...)
		}
		for _, n := range a.nodes() { // the other checks of such a node may wait for its disk
			if n.GetUnfit() != "" && slices.Contains(out.UnreachableNodes, n.GetName()) {
				out.Checks = append(out.Checks, &adminv1.HealthCheck{Name: "fitness", Reason: n.GetUnfit(), Node: n.GetName()})
			}
		}
	}
	out.Ok = len(out.UnreachableNodes) == 0 && !slices.ContainsFunc(out.Checks, func(c *adminv1.HealthCheck) bool { return !c.GetOk() })
	return out, nil
}

// links reports the nodes that this one reaches only through a relay.
func (d *diagnosis) links() {
	for node, via := range d.api.Broker.Cluster().Relays() {
		name := d.api.nodeName(node)
		d.found("links", warning, &adminv1.Finding{Object: name, Finding: fmt.Sprintf("the link to node '%s' is cut", name),
			Evidence: fmt.Sprintf("node '%s' relays the traffic, and the two lose each other if it fails", d.api.nodeName(via)),
			Remedy:   "restore the network between the two nodes: check routes and firewalls for the port of cluster.listen"})
	}
}
