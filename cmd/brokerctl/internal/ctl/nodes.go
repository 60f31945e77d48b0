package ctl

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var NodesCommand = noun("nodes", "node", "Node stats, configuration and maintenance",
	nodesList, nodesShow, nodesDrain, nodesResume, nodesEnvironment, nodesAdjust, nodesRecorders,
	nodesStop, nodesStart, nodesReset)

var nodeColumns = output.Columns[*adminv1.Node]{
	{Name: "name", Get: func(n *adminv1.Node) any { return n.GetName() }},
	{Name: "state", Get: func(n *adminv1.Node) any { return Enum(n.GetState().String(), "NODE_STATE_") }},
	{Name: "leader", Get: func(n *adminv1.Node) any { return n.GetLeader() }},
	{Name: "voter", Get: func(n *adminv1.Node) any { return n.GetVoter() }, Extra: true},
	{Name: "asked", Get: func(n *adminv1.Node) any { return n.GetAsked() }, Extra: true},
	{Name: "queues", Get: func(n *adminv1.Node) any { return n.GetQueues() }},
	{Name: "release", Get: func(n *adminv1.Node) any { return n.GetRelease() }},
	{Name: "runs", Get: func(n *adminv1.Node) any { return n.GetRuns() }, Extra: true},
	{Name: "address", Get: func(n *adminv1.Node) any { return n.GetAddress() }},
	{Name: "amqp_addresses", Get: func(n *adminv1.Node) any { return n.GetAmqpAddresses() }},
	{Name: "admin_address", Get: func(n *adminv1.Node) any { return n.GetAdminAddress() }, Extra: true},
	{Name: "http_address", Get: func(n *adminv1.Node) any { return n.GetHttpAddress() }, Extra: true},
	{Name: "id", Get: func(n *adminv1.Node) any { return n.GetId() }, Extra: true},
	{Name: "unfit", Get: func(n *adminv1.Node) any { return n.GetUnfit() }, Extra: true},
	{Name: "zone", Get: func(n *adminv1.Node) any { return n.GetZone() }, Extra: true},
	{Name: "replicas", Get: func(n *adminv1.Node) any { return n.GetReplicas() }, Extra: true},
	{Name: "slow", Get: func(n *adminv1.Node) any { return n.GetSlow() }, Extra: true},
}

func (c *Call) Nodes() adminv1.NodeServiceClient { return adminv1.NewNodeServiceClient(c.conn) }

var nodesList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List the nodes that the cluster knows",
	Columns: nodeColumns.Names(),
	Long: "list shows the nodes that the cluster knows. The columns leader and voter refer to the metadata, and asked marks\n" +
		"the node that gave this answer. queues counts those that a node leads, replicas those of which it has a copy, and\n" +
		"runs its starts. unfit says why it serves no clients, and slow what makes it slower than the others.",
	Example: "brokerctl nodes list\nbrokerctl nodes list --columns name,state,id",
	Flags:   func(fs *pflag.FlagSet) { filterFlags(fs, "name") },
	Run: func(c *Call) error {
		r := &adminv1.ListNodesRequest{NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}
		return List(c, nodeColumns, pages(c, c.Cluster().ListNodes, r, (*adminv1.ListNodesResponse).GetNodes))
	},
}

func NodeStatusObject(s *adminv1.GetNodeStatusResponse) output.Object {
	u := s.GetUsage()
	listeners := endpointColumns.Objects(s.GetListeners())
	return append(nodeColumns.Object(s.GetNode()), output.Object{
		{Name: "started", Value: moment(s.GetStarted())},
		{Name: "uptime_seconds", Value: int64(s.GetUptime().AsDuration().Seconds())},
		{Name: "platform", Value: s.GetPlatform()},
		{Name: "pid", Value: s.GetPid()},
		{Name: "data_dir", Value: s.GetDataDir()},
		{Name: "messages_ready", Value: s.GetMessagesReady()},
		{Name: "messages_unacknowledged", Value: s.GetMessagesUnacknowledged()},
		{Name: "messages_delayed", Value: s.GetMessagesDelayed()},
		{Name: "messages_dlx", Value: s.GetMessagesDlx()},
		{Name: "memory_used", Value: u.GetMemoryUsedBytes()},
		{Name: "memory_limit", Value: u.GetMemoryLimitBytes()},
		{Name: "message_memory", Value: u.GetMessageMemoryBytes()},
		{Name: "disk_free", Value: u.GetDiskFreeBytes()},
		{Name: "disk_min_free", Value: u.GetDiskMinFreeBytes()},
		{Name: "store", Value: u.GetStoreBytes()},
		{Name: "fds_used", Value: u.GetFdsUsed()},
		{Name: "fds_limit", Value: u.GetFdsLimit()},
		{Name: "goroutines", Value: u.GetGoroutines()},
		{Name: "processors", Value: u.GetProcessors()},
		{Name: "objects", Value: countObject(s.GetObjects())},
		{Name: "messages", Value: countsObject(s.GetMessages())},
		{Name: "listeners", Value: listeners},
		{Name: "alarms", Value: AlarmColumns.Objects(s.GetAlarms())},
		{Name: "certificates", Value: certificateColumns.Objects(s.GetCertificates())},
	}...)
}

// ShowNodeStatus prints an object that begins with a NodeStatusObject. 0.5.0 put the column slow in
// the middle of that, where it would shift the columns that a script for 0.4.0 counts.
func (c *Call) ShowNodeStatus(w io.Writer, o output.Object) error {
	if c.Format != output.CSV || len(c.Columns) > 0 {
		return c.ShowIn(w, o)
	}
	old, err := c.Like04()
	if err != nil {
		return err
	}
	if old {
		i := slices.IndexFunc(o, func(m output.Member) bool { return m.Name == "slow" })
		o = slices.Concat(o[:i], o[i+1:], o[i:i+1])
	}
	return c.ShowIn(w, o)
}

var certificateColumns = output.Columns[*adminv1.Certificate]{
	{Name: "listener", Get: func(x *adminv1.Certificate) any { return x.GetListener() }},
	{Name: "subject", Get: func(x *adminv1.Certificate) any { return x.GetSubject() }},
	{Name: "expires", Get: func(x *adminv1.Certificate) any { return moment(x.GetExpires()) }},
}

var nodesShow = Verb{
	Use: "show [NODE]", Short: "Show the status of a node (default: the connected node)",
	Example: "brokerctl nodes show\nbrokerctl nodes show --output json",
	Subject: "node", Optional: true, Args: AtMost(1, "one node"), Complete: CompleteNodes,
	Run: func(c *Call) error {
		return c.Repeat(func(w io.Writer) error {
			s, err := c.NodeStatus(c.name)
			if err != nil {
				return err
			}
			return c.ShowNodeStatus(w, NodeStatusObject(s))
		})
	},
}

// nodeText names a node in a sentence.
func (c *Call) nodeText(name string) string {
	if name == "" {
		return "the node at " + c.Target.String()
	}
	return fmt.Sprintf("node %q", name)
}

var nodesDrain = Verb{
	Use: "drain [NODE]", Short: "Put a node into maintenance",
	Long: "drain prepares a node for maintenance; the default is the connected node. The node refuses new clients and\n" +
		"queues, moves its queues to other nodes and closes its client connections. nodes resume or a restart ends the\n" +
		"maintenance.\n\n" +
		"It first waits until the metadata and all quorum queues have a majority of caught-up voters on other nodes\n" +
		"that are not drained. Otherwise the node stays in service, and the exit code is 75, or 65 if waiting cannot\n" +
		"help.",
	Example: "brokerctl nodes drain node1 --yes",
	Subject: "node", Optional: true, Args: AtMost(1, "one node"), Complete: CompleteNodes,
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("keep-queues", false, "leave the queues where they are")
		fs.Var(new(Duration), "wait", "how long to wait for the majorities (default: 4/5 of --timeout, or 30s; 0 with --force)")
		fs.Lookup("wait").DefValue = ""
		fs.Bool("force", false, "after the wait, drain the node even if a majority needs it")
	},
	Run: func(c *Call) error {
		if err := c.confirm("Put %s into maintenance and send its clients away", c.nodeText(c.name)); err != nil {
			return err
		}
		r := &adminv1.DrainNodeRequest{Node: c.name, KeepQueues: c.Bool("keep-queues"), Force: c.Bool("force")}
		if c.Changed("wait") {
			wait, _ := c.Cmd.Flags().GetDuration("wait")
			r.Wait = durationpb.New(wait)
		}
		return c.Drain(r)
	},
}

// Drain prints the steps.
func (c *Call) Drain(r *adminv1.DrainNodeRequest) error {
	ctx, cancel := c.bounds()
	defer cancel()
	stream, err := c.Nodes().DrainNode(ctx, r)
	if err != nil {
		return err
	}
	bar := c.progress("drain")
	defer bar.clear()
	steps := output.NewList(c.Out, c.Format, []string{"step"}, false)
	for {
		step, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			bar.clear()
			return WriteProblem(steps.Close())
		}
		if err != nil {
			return errors.Join(err, steps.Flush())
		}
		bar.clear()
		if step.GetWaiting() {
			c.Warn("%s", step.GetStep())
			continue
		}
		if err := steps.Row([]any{step.GetStep()}); err != nil {
			return WriteProblem(err)
		}
		if err := steps.Flush(); err != nil {
			return WriteProblem(err)
		}
		bar.at(step.GetDone(), step.GetTotal())
	}
}

var nodesResume = Verb{
	Use: "resume [NODE]", Short: "End the maintenance of a node",
	Example: "brokerctl nodes resume node1",
	Subject: "node", Optional: true, Args: AtMost(1, "one node"), Complete: CompleteNodes,
	Run: func(c *Call) error {
		if _, err := c.Nodes().ResumeNode(c.Ctx, &adminv1.ResumeNodeRequest{Node: c.name}); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "node", Value: c.name}}, "%s takes clients and queues again", c.nodeText(c.name))
	},
}

var settingColumns = output.Columns[*adminv1.Setting]{
	{Name: "key", Get: func(s *adminv1.Setting) any { return s.GetKey() }},
	{Name: "value", Get: func(s *adminv1.Setting) any { return s.GetValue() }},
	{Name: "default", Get: func(s *adminv1.Setting) any { return s.GetDefaultValue() }},
	{Name: "help", Get: func(s *adminv1.Setting) any { return s.GetHelp() }, Extra: true},
}

var nodesEnvironment = Verb{
	Use: "environment [NODE]", Aliases: []string{"env"}, Short: "Show the configuration that a node runs with, without secrets",
	Columns: settingColumns.Names(),
	Example: "brokerctl nodes environment --columns key,value",
	Subject: "node", Optional: true, Args: AtMost(1, "one node"), Complete: CompleteNodes,
	Run: func(c *Call) error { return c.ListEnvironment(c.name) },
}

func (c *Call) ListEnvironment(node string) error {
	return List(c, settingColumns, func(string) (Page[*adminv1.Setting], error) {
		r, err := c.Nodes().GetEnvironment(c.Ctx, &adminv1.GetEnvironmentRequest{Node: node})
		return Page[*adminv1.Setting]{Items: r.GetSettings()}, err
	})
}

var nodesAdjust = Verb{
	Use: "adjust [NODE]", Short: "Change settings of a running node until its next restart",
	Long: "adjust changes settings of a running node, and whether it accepts new clients. A restart or SIGHUP restores\n" +
		"the configured values.",
	Example: "brokerctl nodes adjust node2 --set log.level=debug\nbrokerctl nodes adjust --set memory.limit=50% --set store.min_free=1GiB --output json",
	Subject: "node", Optional: true, Args: AtMost(1, "one node"), Complete: CompleteNodes,
	Flags: func(fs *pflag.FlagSet) {
		fs.StringArray("set", nil, "key=value, repeatable: log.level, memory.limit, store.min_free or amqp.consumer_timeout")
		fs.Bool("refuse-clients", false, "refuse new client connections, and keep the open ones")
	},
	Run: func(c *Call) error {
		r := &adminv1.AdjustNodeRequest{Node: c.name, Settings: make(map[string]string)}
		for _, s := range c.list("set") {
			key, value, ok := strings.Cut(s, "=")
			if !ok {
				return Usagef("--set %q is not key=value", s)
			}
			r.Settings[key] = value
		}
		r.RefuseClients = optional(c, "refuse-clients", c.Bool)
		got, err := c.Nodes().AdjustNode(c.Ctx, r)
		if err != nil {
			return err
		}
		var first, later output.Object // scripts count on the places of the first columns
		for _, s := range got.GetSettings() {
			switch m := (output.Member{Name: s.GetKey(), Value: s.GetValue()}); m.Name {
			case "store.min_free", "memory.limit", "log.level":
				first = append(first, m)
			default:
				later = append(later, m)
			}
		}
		first = append(first, output.Member{Name: "refuse_clients", Value: got.GetRefuseClients()})
		return c.Show(append(first, later...))
	},
}

var endpointColumns = output.Columns[*adminv1.Listener]{
	{Name: "protocol", Get: func(l *adminv1.Listener) any { return l.GetProtocol() }},
	{Name: "address", Get: func(l *adminv1.Listener) any { return l.GetAddress() }},
}

// NodeStatus returns the status of a node; "" stands for the one that brokerctl is connected to.
func (c *Call) NodeStatus(node string) (*adminv1.GetNodeStatusResponse, error) {
	s, err := c.Nodes().GetNodeStatus(c.Ctx, &adminv1.GetNodeStatusRequest{Node: node})
	if err == nil && c.dialect == dialectUnknown {
		c.dialect = dialectOf(s.CommandLinesAdopted) // a request for it would wait on a node without a majority
	}
	return s, err
}

func (c *Call) Members() ([]*adminv1.Node, error) {
	r, err := c.Cluster().ListNodes(c.Ctx, &adminv1.ListNodesRequest{PageSize: PageSize})
	return r.GetNodes(), err
}

func RabbitNodeName(name string) string {
	if strings.Contains(name, "@") {
		return name
	}
	return "rabbit@" + name
}
