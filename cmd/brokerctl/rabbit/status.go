package rabbit

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maintained says whether a node is in what RabbitMQ calls maintenance mode.
func maintained(n *adminv1.Node) bool { return n.GetState() == adminv1.NodeState_NODE_STATE_DRAINING }

// runs reports whether a node can be reached.
func runs(n *adminv1.Node) bool {
	return n.GetState() == adminv1.NodeState_NODE_STATE_RUNNING || maintained(n)
}

func maintenanceStatus(n *adminv1.Node) string {
	if maintained(n) {
		return "marked for maintenance"
	}
	return "not under maintenance"
}

func productVersion(n *adminv1.Node) string { return strings.TrimPrefix(n.GetRelease(), "brokerd ") }

func systemOf(s *adminv1.GetNodeStatusResponse) string {
	system, _, _ := strings.Cut(s.GetPlatform()[strings.LastIndexByte(s.GetPlatform(), ' ')+1:], "/")
	return system
}

// rabbitStatus prints a node's status, with the fields that scripts for rabbitmqctl expect.
func rabbitStatus(c *ctl.Call, w io.Writer, s *adminv1.GetNodeStatusResponse) error {
	if c.Format == output.Table && len(c.Columns) == 0 {
		heading := ""
		if !c.Bool("quiet") && !c.Bool("silent") {
			heading = "Status of node " + output.Clean(ctl.RabbitNodeName(s.GetNode().GetName())) + " ...\n"
		}
		if _, err := fmt.Fprintf(w, "%sRabbitMQ version: %s\n", heading, versionOf(c)); err != nil {
			return ctl.WriteProblem(err)
		}
		if err := c.ShowIn(w, ctl.StatusObject(s)); err != nil {
			return err
		}
		return printNodeSections(c, w, s)
	}
	n, u, objects := s.GetNode(), s.GetUsage(), s.GetObjects()
	o := ctl.NodeStatusObject(s)
	for i := range o {
		if o[i].Name == "listeners" {
			o[i].Value = listenerObjects(s)
		}
	}
	return c.ShowNodeStatus(w, append(o, output.Object{
		{Name: "rabbitmq_version", Value: versionOf(c)},
		{Name: "product_name", Value: "brokerd"},
		{Name: "product_version", Value: productVersion(n)},
		{Name: "is_under_maintenance", Value: maintained(n)},
		{Name: "os", Value: systemOf(s)},
		{Name: "uptime", Value: int64(s.GetUptime().AsDuration().Seconds())},
		{Name: "data_directory", Value: s.GetDataDir()},
		{Name: "disk_free_limit", Value: u.GetDiskMinFreeBytes()},
		{Name: "vm_memory_high_watermark_limit", Value: u.GetMemoryLimitBytes()},
		{Name: "file_descriptors", Value: output.Object{{Name: "total_limit", Value: u.GetFdsLimit()}, {Name: "total_used", Value: u.GetFdsUsed()}}},
		{Name: "memory", Value: output.Object{{Name: "total", Value: output.Object{{Name: "rss", Value: u.GetMemoryUsedBytes()}}}}},
		{Name: "totals", Value: output.Object{{Name: "virtual_host_count", Value: objects.GetVhosts()},
			{Name: "connection_count", Value: objects.GetConnections()}, {Name: "queue_count", Value: objects.GetQueues()}}},
		{Name: "active_plugins", Value: activePlugins(s)},
	}...))
}

func listenerObjects(s *adminv1.GetNodeStatusResponse) []output.Object {
	listeners := make([]output.Object, 0, len(s.GetListeners()))
	for _, l := range s.GetListeners() {
		listeners = append(listeners, append(output.Object{{Name: "address", Value: l.GetAddress()}, {Name: "node", Value: ctl.RabbitNodeName(s.GetNode().GetName())}},
			listenerColumns.Object(l)...))
	}
	return listeners
}

// rabbitClusterObject is the state of the cluster with what rabbitmqctl has of it.
func rabbitClusterObject(s *adminv1.GetClusterStatusResponse, version string, format output.Format) output.Object {
	var all, running []string
	versions, maintenance := output.Object{}, output.Object{}
	for _, n := range s.GetNodes() {
		name := ctl.RabbitNodeName(n.GetName())
		all = append(all, name)
		if !runs(n) {
			continue
		}
		running = append(running, name)
		versions = append(versions, output.Member{Name: name, Value: output.Object{{Name: "rabbitmq_name", Value: "RabbitMQ"}, {Name: "rabbitmq_version", Value: version}}})
		maintenance = append(maintenance, output.Member{Name: name, Value: maintenanceStatus(n)})
	}
	o := append(ctl.ClusterObject(s, format), output.Object{
		{Name: "running_nodes", Value: running},
		{Name: "disk_nodes", Value: all},
	}...)
	if format == output.Table {
		return o
	}
	return append(o, output.Object{
		{Name: "ram_nodes", Value: []string{}},
		{Name: "partitions", Value: output.Object{}},
		{Name: "versions", Value: versions},
		{Name: "maintenance_status", Value: maintenance},
	}...)
}

func StatusCommand(a *ctl.App) ctl.Verb {
	return ctl.Verb{
		Use: "status [NODE]", Short: "Show the status of a node (default: the connected node)",
		Example: "brokerctl status\nbrokerctl status --output yaml",
		Args:    ctl.AtMost(1, "one node"), Complete: ctl.CompleteNodes,
		Flags: func(fs *pflag.FlagSet) { // rabbitmqctl has a command of this name
			Flags(a, fs)
			ignoredOptions("unit")(fs)
		},
		Run: func(c *ctl.Call) error {
			if err := rabbitNode(c); err != nil {
				return err
			}
			if c.Text("formatter") != "" {
				if err := rabbitFormat(c); err != nil {
					return err
				}
				forPeople(c)
			}
			return c.Repeat(func(w io.Writer) error {
				s, err := c.NodeStatus(c.Arg(0, c.Node))
				if err != nil {
					return err
				}
				if likeRabbit(c) {
					return rabbitStatus(c, w, s)
				}
				if c.Format != output.Table || len(c.Columns) > 0 {
					return c.ShowNodeStatus(w, ctl.WithRole(ctl.NodeStatusObject(s), s.GetClusterRole()))
				}
				return c.ShowIn(w, ctl.WithRole(ctl.StatusObject(s), s.GetClusterRole()))
			})
		},
	}
}
