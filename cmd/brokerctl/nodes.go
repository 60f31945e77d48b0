package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var nodesCommand = noun("nodes", "node", "Single nodes: figures, configuration, maintenance",
	nodesList, nodesShow, nodesDrain, nodesResume, nodesEnvironment, nodesAdjust,
	nodesStop, nodesStart, nodesReset)

var nodeColumns = output.Columns[*adminv1.Node]{
	{Name: "name", Get: func(n *adminv1.Node) any { return n.GetName() }},
	{Name: "state", Get: func(n *adminv1.Node) any { return enum(n.GetState().String(), "NODE_STATE_") }},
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
}

func (c *call) nodes() adminv1.NodeServiceClient { return adminv1.NewNodeServiceClient(c.conn) }

var nodesList = verb{
	use: "list", aliases: []string{"ls"}, short: "List the nodes that the cluster knows",
	columns: nodeColumns.Names(),
	example: "brokerctl nodes list\nbrokerctl nodes list --columns name,state,id",
	flags:   func(fs *pflag.FlagSet) { filterFlags(fs, "name") },
	run: func(c *call) error {
		r := &adminv1.ListNodesRequest{NamePrefix: c.text("prefix"), NameRegex: c.text("regex")}
		return list(c, nodeColumns, pages(c, c.cluster().ListNodes, r, (*adminv1.ListNodesResponse).GetNodes))
	},
}

func nodeStatusObject(s *adminv1.GetNodeStatusResponse) output.Object {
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
		{Name: "alarms", Value: alarmColumns.Objects(s.GetAlarms())},
		{Name: "certificates", Value: certificateColumns.Objects(s.GetCertificates())},
	}...)
}

var certificateColumns = output.Columns[*adminv1.Certificate]{
	{Name: "listener", Get: func(x *adminv1.Certificate) any { return x.GetListener() }},
	{Name: "subject", Get: func(x *adminv1.Certificate) any { return x.GetSubject() }},
	{Name: "expires", Get: func(x *adminv1.Certificate) any { return moment(x.GetExpires()) }},
}

var nodesShow = verb{
	use: "show [NODE]", short: "Show what a node uses and does (the one that is asked)",
	example: "brokerctl nodes show\nbrokerctl nodes show --output json",
	subject: "node", optional: true, args: atMost(1, "one node"), complete: completeNodes,
	run: func(c *call) error {
		return c.showLive(func() (output.Object, error) {
			s, err := c.nodeStatus(c.name)
			return nodeStatusObject(s), err
		})
	},
}

// nodeText names a node in a sentence.
func (c *call) nodeText(name string) string {
	if name == "" {
		return "the node at " + c.target.String()
	}
	return fmt.Sprintf("node %q", name)
}

var nodesDrain = verb{
	use: "drain [NODE]", short: "Put a node into maintenance",
	long: "drain makes a node (the one that is asked) take no new clients and queues, moves its queues to other nodes and sends its\n" +
		"clients away. nodes resume, or a restart, ends the maintenance.\n\n" +
		"First it waits until the metadata and all quorum queues have a majority without the node, of voters that run, have caught up\n" +
		"and are not drained. If they do not get one, the node stays in service and the exit code is 75, or 65 if waiting cannot help.",
	example: "brokerctl nodes drain node1 --yes",
	subject: "node", optional: true, args: atMost(1, "one node"), complete: completeNodes,
	flags: func(fs *pflag.FlagSet) {
		fs.Bool("keep-queues", false, "leave the queues where they are")
		fs.Duration("wait", 0, "how long to wait for the majorities (default: 4/5 of --timeout, or 30s; 0 with --force)")
		fs.Bool("force", false, "after the wait, drain the node even if a majority needs it")
	},
	run: func(c *call) error {
		if err := c.confirm("Put %s into maintenance and send its clients away", c.nodeText(c.name)); err != nil {
			return err
		}
		r := &adminv1.DrainNodeRequest{Node: c.name, KeepQueues: c.bool("keep-queues"), Force: c.bool("force")}
		if c.changed("wait") {
			wait, _ := c.cmd.Flags().GetDuration("wait")
			r.Wait = durationpb.New(wait)
		}
		return c.drain(r)
	},
}

// drain prints the steps.
func (c *call) drain(r *adminv1.DrainNodeRequest) error {
	ctx, cancel := c.bounds()
	defer cancel()
	stream, err := c.nodes().DrainNode(ctx, r)
	if err != nil {
		return err
	}
	bar := c.progress("drain")
	defer bar.clear()
	steps := output.NewList(c.out, c.format, []string{"step"}, false)
	for {
		step, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			bar.clear()
			return writeProblem(steps.Close())
		}
		if err != nil {
			return errors.Join(err, steps.Flush())
		}
		bar.clear()
		if step.GetWaiting() {
			c.warn("%s", step.GetStep())
			continue
		}
		if err := steps.Row([]any{step.GetStep()}); err != nil {
			return writeProblem(err)
		}
		if err := steps.Flush(); err != nil {
			return writeProblem(err)
		}
		bar.at(step.GetDone(), step.GetTotal())
	}
}

var nodesResume = verb{
	use: "resume [NODE]", short: "End the maintenance of a node",
	example: "brokerctl nodes resume node1",
	subject: "node", optional: true, args: atMost(1, "one node"), complete: completeNodes,
	run: func(c *call) error {
		if _, err := c.nodes().ResumeNode(c.ctx, &adminv1.ResumeNodeRequest{Node: c.name}); err != nil {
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

var nodesEnvironment = verb{
	use: "environment [NODE]", aliases: []string{"env"}, short: "Show the configuration that a node runs with, without secrets",
	columns: settingColumns.Names(),
	example: "brokerctl nodes environment --columns key,value",
	subject: "node", optional: true, args: atMost(1, "one node"), complete: completeNodes,
	run: func(c *call) error { return c.listEnvironment(c.name) },
}

func (c *call) listEnvironment(node string) error {
	return list(c, settingColumns, func(string) (page[*adminv1.Setting], error) {
		r, err := c.nodes().GetEnvironment(c.ctx, &adminv1.GetEnvironmentRequest{Node: node})
		return page[*adminv1.Setting]{items: r.GetSettings()}, err
	})
}

var nodesAdjust = verb{
	use: "adjust [NODE]", short: "Change what a node does until it is started again, and show what is in force",
	long: "adjust changes keys of the configuration that can change while the node runs, and whether it takes new clients. The next start, and\n" +
		"SIGHUP, put in force again what the configuration says.",
	example: "brokerctl nodes adjust node2 --set log.level=debug\nbrokerctl nodes adjust --set memory.limit=50% --set store.min_free=1GiB --output json",
	subject: "node", optional: true, args: atMost(1, "one node"), complete: completeNodes,
	flags: func(fs *pflag.FlagSet) {
		fs.StringArray("set", nil, "key=value, repeatable: log.level, memory.limit or store.min_free")
		fs.Bool("refuse-clients", false, "refuse new connections of clients; those there are stay")
	},
	run: func(c *call) error {
		r := &adminv1.AdjustNodeRequest{Node: c.name, Settings: make(map[string]string)}
		for _, s := range c.list("set") {
			key, value, ok := strings.Cut(s, "=")
			if !ok {
				return usagef("--set %q is not key=value", s)
			}
			r.Settings[key] = value
		}
		r.RefuseClients = optional(c, "refuse-clients", c.bool)
		got, err := c.nodes().AdjustNode(c.ctx, r)
		if err != nil {
			return err
		}
		o := output.Object{}
		for _, s := range got.GetSettings() {
			o = append(o, output.Member{Name: s.GetKey(), Value: s.GetValue()})
		}
		return c.show(append(o, output.Member{Name: "refuse_clients", Value: got.GetRefuseClients()}))
	},
}

var endpointColumns = output.Columns[*adminv1.Listener]{
	{Name: "protocol", Get: func(l *adminv1.Listener) any { return l.GetProtocol() }},
	{Name: "address", Get: func(l *adminv1.Listener) any { return l.GetAddress() }},
}

// nodeStatus returns the status of a node; "" stands for the one that brokerctl is connected to.
func (c *call) nodeStatus(node string) (*adminv1.GetNodeStatusResponse, error) {
	return c.nodes().GetNodeStatus(c.ctx, &adminv1.GetNodeStatusRequest{Node: node})
}
