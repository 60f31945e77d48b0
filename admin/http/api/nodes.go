package api

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/internal/memoryuse"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func nodeName(n *membership.NodeStatus) string { return cmp.Or(n.DisplayName, n.Name) }

func isNode(name string) func(membership.NodeStatus) bool {
	return func(n membership.NodeStatus) bool { return nodeName(&n) == name || n.Name == name }
}

func (c *call) ownName() string {
	all := c.api.Broker.Cluster().Nodes()
	if i := slices.IndexFunc(all, func(n membership.NodeStatus) bool { return n.Self }); i >= 0 {
		return nodeName(&all[i])
	}
	return c.api.Broker.NodeID()
}

// member is a node and its status, which is nil if it did not answer.
type member struct {
	membership.NodeStatus
	status *adminv1.GetNodeStatusResponse
}

// members queries the matching nodes in parallel, and sorts them by name.
func (c *call) members(match func(membership.NodeStatus) bool) []*member {
	ctx, cancel := context.WithTimeout(c.ctx(), admin.PeerTimeout)
	defer cancel()
	var list []*member
	var asked sync.WaitGroup
	for _, n := range c.api.Broker.Cluster().Nodes() {
		if !match(n) {
			continue
		}
		m := &member{NodeStatus: n}
		list = append(list, m)
		asked.Go(func() {
			r, err := adminv1.NewNodeServiceClient(c.api.observer).GetNodeStatus(ctx, &adminv1.GetNodeStatusRequest{Node: n.Name,
				WithHistory: true})
			if err == nil {
				m.status = r
			}
		})
	}
	asked.Wait()
	slices.SortFunc(list, func(a, b *member) int { return strings.Compare(nodeName(&a.NodeStatus), nodeName(&b.NodeStatus)) })
	return list
}

func listNodes(c *call) (any, error) {
	return answerList(c, list[*member]{
		all:  func() ([]*member, error) { return c.members(func(membership.NodeStatus) bool { return true }), nil },
		show: c.showNode,
	})
}

func (c *call) showNode(m *member, only *columns) *object {
	o := newObject(only, 64)
	o.add("name", nodeName(&m.NodeStatus))
	o.add("type", "disc")
	o.add("partitions", []any{})
	o.add("running", m.status != nil)
	if m.Slowness.Slow() {
		o.add("slow", m.Slowness.Resource)
		o.add("slow_reason", m.Slowness.Reason)
	}
	if m.Unfit != nil {
		o.add("unfit", m.Unfit.Error())
	}
	if m.status == nil {
		return o
	}
	s, u := m.status, m.status.GetUsage()
	o.add("being_drained", m.Draining)
	o.add("os_pid", strconv.FormatInt(s.GetPid(), 10))
	o.add("uptime", s.GetUptime().AsDuration().Milliseconds())
	o.add("rabbitmq_version", c.api.Version)
	runtimeVersion, _, _ := strings.Cut(s.GetPlatform(), " ")
	for _, name := range []string{"erlang_version", "erlang_full_version", "crypto_lib_version"} {
		o.add(name, runtimeVersion)
	}
	o.add("rates_mode", "basic")
	o.add("db_dir", s.GetDataDir())
	o.add("log_files", []string{cmp.Or(s.GetLogFile(), "standard error")})
	o.add("config_files", []any{})
	c.addPlugins(o, s.GetPlugins())
	o.add("auth_mechanisms", authMechanisms(s.GetAuthMechanisms()))
	o.add("exchange_types", exchangeTypes())
	o.add("contexts", contextsOf(nodeName(&m.NodeStatus), s))
	o.add("cluster_links", []any{})
	h := historyOf(s.GetHistory())
	c.changing(o, "fd_used", u.GetFdsUsed(), h, (*adminv1.Sample).GetFdsUsed)
	o.add("fd_total", u.GetFdsLimit())
	c.changing(o, "sockets_used", s.GetObjects().GetConnections(), h, (*adminv1.Sample).GetConnections)
	o.add("sockets_total", u.GetFdsLimit())
	c.changing(o, "proc_used", u.GetGoroutines(), h, (*adminv1.Sample).GetGoroutines)
	o.add("proc_total", mostGoroutines) // monitors divide by it
	c.changing(o, "mem_used", u.GetMemoryUsedBytes(), h, (*adminv1.Sample).GetMemoryUsedBytes)
	o.add("mem_limit", u.GetMemoryLimitBytes())
	c.changing(o, "disk_free", u.GetDiskFreeBytes(), h, (*adminv1.Sample).GetDiskFreeBytes)
	o.add("disk_free_limit", u.GetDiskMinFreeBytes())
	for key, resource := range map[string]string{"mem_alarm": "memory", "disk_free_alarm": "disk"} {
		o.add(key, slices.ContainsFunc(s.GetAlarms(), func(a *adminv1.Alarm) bool { return a.GetResource() == resource }))
	}
	o.add("processors", u.GetProcessors())
	o.add("run_queue", 0)
	c.churn(o, s.GetChurn(), h)
	if c.query.Get("memory") == "true" {
		o.add("memory", memoryOf(u))
	}
	return o
}

// addPlugins adds the plugins of a node. Tools look for them, and for the server's version, among its
// applications too.
func (c *call) addPlugins(o *object, list *adminv1.PluginList) {
	enabled, applications := []string{"rabbitmq_management"}, []*object{}
	if list != nil {
		enabled = list.GetNames()
		for _, name := range append([]string{"rabbit"}, enabled...) {
			applications = append(applications, obj("name", name, "description", "", "version", c.api.Version))
		}
	}
	o.add("enabled_plugins", enabled)
	o.add("applications", applications)
}

// changing adds a node's gauge with its rate.
func (c *call) changing(o *object, name string, n uint64, h histories, of func(*adminv1.Sample) uint64) {
	c.rated(o, name, n, h.rate(of), ofNodes, h, of)
}

// mostGoroutines stands for the limit that Erlang has for its processes. Go has none.
const mostGoroutines = 1 << 20

// churn adds the counts of opened and closed connections, channels and queues.
func (c *call) churn(o *object, n *adminv1.Churn, h histories) {
	add := c.churnAdder(o, n, h)
	add("channel_closed", (*adminv1.Churn).GetChannelsClosed)
	add("channel_created", (*adminv1.Churn).GetChannelsOpened)
	add("connection_closed", (*adminv1.Churn).GetConnectionsClosed)
	add("connection_created", (*adminv1.Churn).GetConnectionsOpened)
	add("queue_created", (*adminv1.Churn).GetQueuesCreated)
	add("queue_declared", (*adminv1.Churn).GetQueuesDeclared)
	add("queue_deleted", (*adminv1.Churn).GetQueuesDeleted)
}

// churnAdder returns a function that adds one counter of n to o, with its rate.
func (c *call) churnAdder(o *object, n *adminv1.Churn, h histories) func(string, func(*adminv1.Churn) uint64) {
	return func(name string, count func(*adminv1.Churn) uint64) {
		of := func(s *adminv1.Sample) uint64 { return count(s.GetChurn()) }
		c.rated(o, name, count(n), h.rate(of), ofMessages, h, of)
	}
}

func memoryOf(u *adminv1.NodeUsage) *object {
	o, used := obj(), u.GetMemoryUsedBytes()
	for _, p := range memoryParts(u) {
		o.add(p.Field, p.Bytes)
	}
	o.add("strategy", "rss")
	o.add("total", obj("rss", used, "allocated", used, "erlang", used))
	return o
}

func memoryParts(u *adminv1.NodeUsage) []memoryuse.Part {
	return memoryuse.Use{Total: u.GetMemoryUsedBytes(), Messages: u.GetMessageMemoryBytes(), Input: u.GetInputMemoryBytes(),
		Quorum: u.GetQuorumMessageMemoryBytes(), Stacks: u.GetStackBytes(), Unused: u.GetUnusedHeapBytes()}.Parts()
}

func authMechanisms(enabled []string) []*object {
	if len(enabled) == 0 { // a node of an older release
		enabled = []string{"PLAIN", "AMQPLAIN", "EXTERNAL"}
	}
	var list []*object
	for _, name := range []string{"PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS"} {
		list = append(list, obj("name", name, "description", "SASL "+name, "enabled", slices.Contains(enabled, name)))
	}
	return list
}

// contextsOf are the HTTP listeners of a node.
func contextsOf(node string, s *adminv1.GetNodeStatusResponse) []*object {
	list := []*object{}
	for _, l := range s.GetListeners() {
		if l.GetProtocol() == "http" || l.GetProtocol() == "https" {
			_, port := ports.Split(l.GetAddress())
			list = append(list, obj("node", node, "description", "RabbitMQ Management", "path", "/", "port", strconv.Itoa(port)))
		}
	}
	return list
}

// findNode returns the node of the path.
func (c *call) findNode() (*member, error) {
	found := c.members(isNode(c.params["node"]))
	if len(found) == 0 {
		return nil, errNotFound
	}
	return found[0], nil
}

func getNode(c *call) (any, error) {
	m, err := c.findNode()
	if err != nil {
		return nil, err
	}
	only, err := c.columns()
	if err != nil {
		return nil, err
	}
	return c.showNode(m, only), nil
}

func getNodeMemory(c *call) (any, error) { return c.answerMemory(memoryOf) }
func getNodeShares(c *call) (any, error) { return c.answerMemory(sharesOf) }

func (c *call) answerMemory(show func(*adminv1.NodeUsage) *object) (any, error) {
	m, err := c.findNode()
	if err != nil {
		return nil, err
	}
	if m.status == nil {
		return obj("memory", notAvailable), nil
	}
	return obj("memory", show(m.status.GetUsage())), nil
}

// notAvailable is what RabbitMQ has in place of the stats of a node that does not answer.
const notAvailable = "not_available"

// sharesOf returns the memory breakdown in percent.
func sharesOf(u *adminv1.NodeUsage) *object {
	o := obj()
	for _, p := range memoryParts(u) {
		o.add(p.Field, 100*p.Bytes/max(u.GetMemoryUsedBytes(), 1))
	}
	o.add("total", 100)
	return o
}

func listLogins(c *call) (any, error) {
	m, err := c.findNode()
	if err != nil {
		return nil, err
	}
	list := []*object{}
	for _, l := range m.status.GetLogins() {
		list = append(list, obj("protocol", l.GetProtocol(), "auth_attempts", l.GetAccepted()+l.GetRefused(),
			"auth_attempts_failed", l.GetRefused(), "auth_attempts_succeeded", l.GetAccepted()))
	}
	return list, nil
}

func resetLogins(c *call) (any, error) {
	_, err := adminv1.NewNodeServiceClient(c.admin).ResetLogins(c.ctx(), &adminv1.ResetLoginsRequest{Node: c.params["node"]})
	return nil, err
}

// getConfig returns the settings of this node, with secrets masked.
func getConfig(c *call) (any, error) {
	r, err := adminv1.NewNodeServiceClient(c.admin).GetEnvironment(c.ctx(), &adminv1.GetEnvironmentRequest{})
	o := obj()
	for _, s := range r.GetSettings() {
		o.add(s.GetKey(), s.GetValue())
	}
	return o, err
}

var goVersion = runtime.Version()
