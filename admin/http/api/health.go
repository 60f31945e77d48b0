package api

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// failedCheck is a health check that is answered with 503.
type failedCheck struct{ *object }

func healthy(more ...any) *object { return obj(append([]any{"status", "ok"}, more...)...) }

func failed(reason string, more ...any) (any, error) {
	return failedCheck{obj(append([]any{"status", "failed", "reason", reason}, more...)...)}, nil
}

func checkAlarms(c *call) (any, error) {
	return answerAlarms(c, func(membership.NodeStatus) bool { return true }, "There are alarms in effect in the cluster")
}

func checkLocalAlarms(c *call) (any, error) {
	return answerAlarms(c, func(n membership.NodeStatus) bool { return n.Self }, "There are alarms in effect on the node")
}

func answerAlarms(c *call, match func(membership.NodeStatus) bool, reason string) (any, error) {
	var alarms []*object
	for _, n := range c.api.Broker.Cluster().Nodes() {
		if match(n) {
			for _, resource := range n.Alarms {
				alarms = append(alarms, obj("node", nodeName(&n), "resource", resource))
			}
		}
	}
	if len(alarms) > 0 {
		return failed(reason, "alarms", alarms)
	}
	return healthy(), nil
}

// checkServing fails if the node does not serve clients as it should, whatever the reason.
func checkServing(c *call) (any, error) {
	r, err := adminv1.NewDiagnosticServiceClient(c.api.observer).CheckHealth(c.ctx(), &adminv1.CheckHealthRequest{LocalOnly: true})
	if err != nil {
		return nil, err
	}
	if u := c.api.Broker.Cluster().Unfit(); u != nil { // other checks may fail because of it
		return failed(u.Error())
	}
	for _, check := range r.GetChecks() {
		if !check.GetOk() {
			return failed(check.GetReason())
		}
	}
	return healthy(), nil
}

// checkNode is the older form of checkServing, for any node.
func checkNode(c *call) (any, error) {
	if name, given := c.params["node"]; given && name != c.ownName() {
		m, err := c.findNode()
		if err != nil {
			return nil, err
		}
		if m.Unfit != nil {
			return failed(m.Unfit.Error())
		}
		if m.status == nil {
			return failed("the node does not answer")
		}
		return healthy(), nil
	}
	return checkServing(c)
}

// checkVHosts always passes: every node serves all vhosts.
func checkVHosts(*call) (any, error) { return healthy(), nil }

// checkMirrors always passes: nothing is mirrored.
func checkMirrors(c *call) (any, error) {
	if len(c.api.Broker.Cluster().Nodes()) == 1 {
		return healthy("reason", "single node cluster"), nil
	}
	return healthy(), nil
}

// checkQuorum fails if the metadata or a quorum queue would have no majority without this node.
func checkQuorum(c *call) (any, error) {
	if c.api.Broker.Cluster().Alone() {
		return healthy("reason", "single node cluster"), nil
	}
	reason, groups := c.api.Admin.Needed(c.ctx())
	if reason == "" {
		return healthy(), nil
	}
	named := []*object{}
	for q := range c.state().Queues() {
		if slices.Contains(groups, q.Group) && c.sees(q.VHost) {
			named = append(named, nameQuorumQueue(q))
		}
	}
	return failed("without this node "+reason, "queues", named)
}

// logsInToProbe reports whether the request brings a login to a health check.
func (c *call) logsInToProbe() bool {
	return strings.HasPrefix(c.route.path, "health/") && c.r.Header.Get("Authorization") != ""
}

// probe wraps a check that needs no login. If the request has one, the node must pass
// checkServing too: monitors that log in rely on these checks to report alarms. Load balancers
// that were set up for RabbitMQ log in as well, and must let consumers in during an alarm.
func probe(check handler) handler {
	return func(c *call) (any, error) {
		answer, err := check(c)
		if _, isFailed := answer.(failedCheck); isFailed || err != nil || c.user == nil || c.likeRabbitMQ() {
			return answer, err
		}
		return checkServing(c)
	}
}

// checkInService fails when /health/ready does. An alarm is no reason: these checks serve as
// readiness probes, and consumers must be able to connect in order to end it.
func checkInService(c *call) (any, error) {
	if reason := c.api.NotReady(c.r); reason != "" {
		return failed(reason)
	}
	return healthy(), nil
}

func checkConnectionLimit(c *call) (any, error) {
	u, open := c.api.Host.Usage(), c.api.AMQP.Stats().Connections
	if u.FewFDs || u.MaxClientConnections > 0 && open >= u.MaxClientConnections {
		return failed("node connection limit is reached", "connections", open)
	}
	return healthy(), nil
}

// checkReady fails if a new client would be refused.
func checkReady(c *call) (any, error) {
	if reason := c.api.NotReady(c.r); reason != "" {
		return failed(reason)
	}
	if spoken := c.protocols(); !slices.Contains(spoken, "amqp") && !slices.Contains(spoken, "amqp/ssl") {
		return failed("no active listeners for AMQP/AMQPS")
	}
	return checkConnectionLimit(c)
}

// checkClusterSize fails while fewer nodes can be reached than the cluster is founded with.
func checkClusterSize(c *call) (any, error) {
	online, target := 0, c.api.TargetSize
	for _, n := range c.api.Broker.Cluster().Nodes() {
		if n.Reachable {
			online++
		}
	}
	if online < target {
		return failed(fmt.Sprintf("target cluster size not reached: %d of %d nodes are online", online, target),
			"online", online, "target", target)
	}
	return healthy(), nil
}

func checkMetadata(c *call) (any, error) {
	if !c.state().Initialized() {
		return failed("the metadata is not initialized yet")
	}
	return healthy(), nil
}

func checkMetadataWithData(c *call) (any, error) {
	if len(slices.Collect(c.state().VHosts())) == 0 {
		return failed("the metadata has no virtual host")
	}
	return checkMetadata(c)
}

// within holds the time units of checkCertificates.
var within = map[string]func(time.Time, int) time.Time{
	"days":   func(t time.Time, n int) time.Time { return t.AddDate(0, 0, n) },
	"weeks":  func(t time.Time, n int) time.Time { return t.AddDate(0, 0, 7*n) },
	"months": func(t time.Time, n int) time.Time { return t.AddDate(0, n, 0) },
	"years":  func(t time.Time, n int) time.Time { return t.AddDate(n, 0, 0) },
}

func checkCertificates(c *call) (any, error) {
	add, ok := within[c.params["unit"]]
	if !ok {
		return nil, bad("Time unit not recognised. Supported units: days, weeks, months, years.")
	}
	n, err := strconv.Atoi(c.params["within"])
	if err != nil || n < 0 || n > 100_000 {
		return nil, bad("Invalid expiration value.")
	}
	expired := []*object{}
	for _, cert := range c.api.Host.Certificates() {
		if cert.Expires.Before(add(time.Now(), n)) {
			expired = append(expired, obj("node", c.ownName(), "listener", cert.Section, "subject", cert.Subject, "cert_expires_on", cert.Expires.UTC().Format(time.RFC3339)))
		}
	}
	if len(expired) > 0 {
		return failed("Certificates expiring", "expired", expired)
	}
	return healthy(), nil
}

func checkPort(c *call) (any, error) {
	port, err := strconv.Atoi(c.params["port"])
	if err != nil {
		return nil, bad("Invalid port")
	}
	open := []any{}
	for _, l := range c.api.Host.Listeners() {
		if protocols[l.Protocol] != "" {
			_, p := ports.Split(l.Address)
			open = append(open, p)
		}
	}
	if !slices.Contains(open, any(port)) {
		return failed("No active listener", "missing", port, "ports", open)
	}
	return healthy("port", port), nil
}

// spellings are other names of protocols.
var spellings = map[string]string{
	"http1": "http", "http1.1": "http", "http_api": "http", "management": "http", "management_ui": "http", "ui": "http",
	"cli": "clustering", "distribution": "clustering",
}

// protocols returns what this node listens for, by RabbitMQ's names.
func (c *call) protocols() (names []string) {
	for _, l := range c.api.Host.Listeners() {
		if name := protocols[l.Protocol]; name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// checkProtocol accepts a comma-separated list.
func checkProtocol(c *call) (any, error) {
	spoken, asked := c.protocols(), strings.Split(strings.ToLower(c.params["protocol"]), ",")
	var lacking []string
	for i, name := range asked {
		if asked[i] = cmp.Or(spellings[name], protocols[ports.Canonical(name)], name); !slices.Contains(spoken, asked[i]) {
			lacking = append(lacking, asked[i])
		}
	}
	if len(lacking) > 0 && len(asked) == 1 && !c.likeRabbitMQ() { // clients of RabbitMQ before 4.1 expect no list
		return failed("No active listener", "missing", lacking[0], "protocols", spoken)
	}
	if len(lacking) > 0 {
		return failed("No active listener", "missing", lacking, "protocols", spoken)
	}
	return healthy("protocol", strings.Join(asked, ","), "protocols", spoken), nil
}

// testAliveness publishes nothing for the clients of RabbitMQ 4: their users may lack the right, and
// an alarm anywhere would fail the test on all nodes.
func testAliveness(c *call) (any, error) {
	if !c.likeRabbitMQ() {
		return passMessage(c)
	}
	// RabbitMQ only opens a channel. A single node with a bad disk still allows that.
	nodes := c.api.Broker.Cluster()
	if u := nodes.Unfit(); u != nil && (u.Cause != membership.CauseDisk || nodes.Withdrawn()) {
		return failed(u.Error())
	}
	if !c.state().Serves() {
		return failed("the cluster is not the primary of its pair")
	}
	return healthy(), nil
}

// passMessage sends a message through definitions.AlivenessQueue.
func passMessage(c *call) (any, error) {
	vhost := c.params["vhost"]
	queues := adminv1.NewQueueServiceClient(c.admin)
	if _, err := queues.DeclareQueue(c.ctx(), &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: vhost, Name: definitions.AlivenessQueue}}); err != nil {
		return nil, err
	}
	if _, err := adminv1.NewMessageServiceClient(c.admin).PublishMessage(c.ctx(), &adminv1.PublishMessageRequest{
		Vhost: vhost, RoutingKey: definitions.AlivenessQueue, Body: []byte("test_message")}); err != nil {
		return nil, err
	}
	r, err := queues.GetMessages(c.ctx(), &adminv1.GetMessagesRequest{Vhost: vhost, Name: definitions.AlivenessQueue, Count: 1,
		AckMode: adminv1.AckMode_ACK_MODE_ACKNOWLEDGE})
	if err != nil {
		return nil, err
	}
	if len(r.GetMessages()) == 0 {
		return failed("the message that was published did not arrive")
	}
	return healthy(), nil
}
