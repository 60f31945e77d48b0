package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var ClusterCommand = noun("cluster", "", "Cluster status, membership and balancing",
	clusterStatus, clusterJoin, clusterLeave, clusterRemove, clusterRebalance, clusterTransferLeader)

func (c *Call) Cluster() adminv1.ClusterServiceClient {
	return adminv1.NewClusterServiceClient(c.conn)
}

func countObject(o *adminv1.ObjectCounts) output.Object {
	return output.Object{
		{Name: "vhosts", Value: o.GetVhosts()},
		{Name: "users", Value: o.GetUsers()},
		{Name: "exchanges", Value: o.GetExchanges()},
		{Name: "queues", Value: o.GetQueues()},
		{Name: "bindings", Value: o.GetBindings()},
		{Name: "connections", Value: o.GetConnections()},
		{Name: "channels", Value: o.GetChannels()},
		{Name: "consumers", Value: o.GetConsumers()},
	}
}

var AlarmColumns = output.Columns[*adminv1.Alarm]{
	{Name: "node", Get: func(a *adminv1.Alarm) any { return a.GetNode() }},
	{Name: "resource", Get: func(a *adminv1.Alarm) any { return a.GetResource() }},
	{Name: "text", Get: func(a *adminv1.Alarm) any { return a.GetText() }},
}

var zoneColumns = output.Columns[*adminv1.Zone]{
	{Name: "name", Get: func(z *adminv1.Zone) any { return z.GetName() }},
	{Name: "nodes", Get: func(z *adminv1.Zone) any { return z.GetNodes() }},
	{Name: "stops_metadata", Get: func(z *adminv1.Zone) any { return z.GetStopsMetadata() }},
	{Name: "stops_replicated", Get: func(z *adminv1.Zone) any { return z.GetStopsReplicated() }},
	{Name: "stops_classic", Get: func(z *adminv1.Zone) any { return z.GetStopsClassic() }},
}

var tlsListenerColumns = output.Columns[*adminv1.TLSListener]{
	{Name: "node", Get: func(x *adminv1.TLSListener) any { return x.GetNode() }},
	{Name: "protocol", Get: func(x *adminv1.TLSListener) any { return x.GetProtocol() }},
	{Name: "address", Get: func(x *adminv1.TLSListener) any { return x.GetAddress() }},
}

var clusterStatus = Verb{
	Use: "status", Short: "Show the nodes of the cluster, its objects and alarms",
	Example: "brokerctl cluster status\nbrokerctl cluster status --output json",
	Run: func(c *Call) error {
		return c.showLive(func() (output.Object, error) {
			s, err := c.Cluster().GetClusterStatus(c.Ctx, &adminv1.GetClusterStatusRequest{})
			c.WarnUnreachable(s.GetUnreachableNodes())
			o := WithRole(ClusterObject(s, c.Format), s.GetClusterRole())
			if len(s.GetTlsListeners()) > 0 {
				o = append(o, output.Member{Name: "tls_listeners", Value: tlsListenerColumns.Objects(s.GetTlsListeners())})
			}
			return o, err
		})
	},
}

// ClusterObject describes the cluster. A table omits the extra columns of the nodes.
func ClusterObject(s *adminv1.GetClusterStatusResponse, format output.Format) output.Object {
	columns := nodeColumns
	if format == output.Table {
		columns, _ = nodeColumns.Select(nil, format) // without names nothing can be wrong
	}
	leader := s.GetLeader()
	var nodes []output.Object
	for _, n := range s.GetNodes() {
		nodes = append(nodes, columns.Object(n))
		if n.GetId() == leader {
			leader = n.GetName()
		}
	}
	o := output.Object{
		{Name: "cluster_name", Value: s.GetClusterName()},
		{Name: "cluster_id", Value: s.GetClusterId()},
		{Name: "leader", Value: leader},
		{Name: "metadata_index", Value: s.GetMetadataIndex()},
		{Name: "objects", Value: countObject(s.GetObjects())},
		{Name: "nodes", Value: nodes},
		{Name: "alarms", Value: AlarmColumns.Objects(s.GetAlarms())},
		{Name: "quorum", Value: quorumObject(s.GetQuorum())},
	}
	if len(s.GetZones()) > 0 {
		o = append(o, output.Member{Name: "zones", Value: zoneColumns.Objects(s.GetZones())})
	}
	return o
}

var clusterJoin = Verb{
	Use: "join ADDRESS", Short: "Add the connected node to another cluster",
	Long: "join adds the connected node to the cluster of the node at ADDRESS. The joining node must be alone and empty.\n" +
		"It closes its client connections and adopts the cluster's users and definitions. If the cluster refuses it, it\n" +
		"continues as before, and join prints the reason.\n\n" +
		"After nodes stop, the node may have definitions, which it loses, but no messages. The join starts it.",
	Example: "brokerctl cluster join node1:7672 --yes",
	Args:    AtMost(1, "one address"),
	Run: func(c *Call) error {
		if len(c.Args) == 0 {
			return Usagef("name the cluster address (host:port) of a member: %s ADDRESS", c.Cmd.CommandPath())
		}
		r, err := c.Cluster().JoinCluster(c.Long(), &adminv1.JoinClusterRequest{Address: c.Args[0]})
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "members", Value: r.GetMembers()}}, "joined; the cluster has %d members now", len(r.GetMembers()))
	},
}

var clusterLeave = Verb{
	Use: "leave", Short: "Remove the connected node from its cluster gracefully",
	Long: "leave moves the connected node's queues to other nodes, closes its client connections and removes it from the\n" +
		"cluster. Its process then exits with code 0, and can join again with an empty data directory. If a queue\n" +
		"cannot be moved after several attempts, the node stays in service, and leave prints the reason.",
	Example: "brokerctl cluster leave --yes",
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("force", false, "leave even if a majority needs the node; if all others are down or being drained, its queues and their messages are lost")
	},
	Question: "Take the node at %[3]s out of its cluster",
	Run: func(c *Call) error {
		stop := c.leaving()
		r, err := c.Cluster().LeaveCluster(c.Long(), &adminv1.LeaveClusterRequest{Force: c.Bool("force")})
		stop()
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "queues_moved", Value: r.GetQueuesMoved()}},
			"left the cluster; %d queues moved to other nodes. The node stops now; it can come back with an empty data directory", r.GetQueuesMoved())
	},
}

// leaving shows a progress bar of the node's moved queues until stop is called.
func (c *Call) leaving() (stop func()) {
	bar, total := c.progress("queues moved"), uint64(0)
	ctx, cancel := context.WithCancel(c.Ctx)
	stopBar := bar.during(func(int) {
		if s, err := c.Nodes().GetNodeStatus(ctx, &adminv1.GetNodeStatusRequest{}); err == nil {
			led := s.GetNode().GetQueues()
			total = max(total, led)
			bar.at(total-led, total)
		}
	})
	return func() {
		cancel()
		stopBar()
	}
}

var clusterRemove = Verb{
	Use: "remove NODE", Aliases: []string{"forget"}, Short: "Remove a permanently lost node from the cluster",
	Example: "brokerctl cluster remove node4 --yes",
	Subject: "node", Args: AtMost(1, "one node"), Complete: CompleteNodes,
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("keep-queues", false, "with --force, its durable queues go on empty with their bindings, so that new messages are not lost")
		fs.Bool("force", false, "remove it even if it has the only copy of durable queues, delayed messages or a history, which are lost, or if quorum queues have no majority without it")
	},
	Removes:  "node",
	Question: "Remove node %[1]q from the cluster for good",
	Run: func(c *Call) error {
		r, err := c.RemoveNode(&adminv1.RemoveNodeRequest{Node: c.name, Force: c.Bool("force"), KeepQueues: c.Bool("keep-queues")})
		if err != nil {
			return err
		}
		return c.removed(c.name, r)
	},
}

func (c *Call) RemoveNode(request *adminv1.RemoveNodeRequest) (*adminv1.RemoveNodeResponse, error) {
	r, err := c.Cluster().RemoveNode(c.Long(), request)
	c.warnLost(r)
	c.WarnAll(r.GetAdvice())
	return r, err
}

var moveColumns = output.Columns[*adminv1.RebalanceQueuesResponse]{
	{Name: "queue", Get: func(m *adminv1.RebalanceQueuesResponse) any { return m.GetQueue() }},
	{Name: "vhost", Get: func(m *adminv1.RebalanceQueuesResponse) any { return m.GetVhost() }},
	{Name: "from", Get: func(m *adminv1.RebalanceQueuesResponse) any { return m.GetFrom() }},
	{Name: "to", Get: func(m *adminv1.RebalanceQueuesResponse) any { return m.GetTo() }},
	{Name: "error", Get: func(m *adminv1.RebalanceQueuesResponse) any { return m.GetError() }},
	{Name: "replica", Get: func(m *adminv1.RebalanceQueuesResponse) any { return m.GetReplica() }, Extra: true},
}

var clusterRebalance = Verb{
	Use: "rebalance", Short: "Spread the leaders and replicas of the queues over the nodes",
	Columns: moveColumns.Names(), Changes: true,
	Long: "rebalance measures the load for a second. Then it moves queues and streams one at a time, until all nodes have about the same\n" +
		"load and as many leaders and replicas. It prints a line for each leader. Moves of followers go to standard error, unless --columns\n" +
		"names replica. Only the queues of --vhost move if that is given. The exit code is 75 if a queue could not be moved.",
	Example: "brokerctl cluster rebalance --dry-run\nbrokerctl cluster rebalance --regex '^orders' --vhost /",
	Flags: func(fs *pflag.FlagSet) {
		fs.String("regex", "", "only queues whose name matches this regular expression (RE2)")
		fs.String("type", "", "only queues of this type: classic, quorum or stream")
		fs.Bool("unpin", false, "forget the leaders and members that operators chose for these queues")
		fs.Bool("dry-run", false, "show what would be done, and change nothing")
	},
	Run: func(c *Call) error {
		return c.Rebalance(&adminv1.RebalanceQueuesRequest{Vhost: c.ChosenVHost(), NameRegex: c.Text("regex"), DryRun: c.Bool("dry-run"),
			Type: c.Text("type"), Unpin: c.Bool("unpin")})
	},
}

// Rebalance prints each queue that moves.
func (c *Call) Rebalance(r *adminv1.RebalanceQueuesRequest) error {
	selected, err := moveColumns.Select(c.Columns, c.Format)
	if err != nil {
		return UsageError(err)
	}
	ctx, cancel := c.bounds()
	defer cancel()
	r.ReportReplicas = true
	stream, err := c.Cluster().RebalanceQueues(ctx, r)
	if err != nil {
		return err
	}
	l := output.NewList(c.Out, c.Format, selected.Names(), !c.NoHeaders)
	bar := c.progress("rebalance")
	defer bar.clear()
	failed := 0
	for {
		move, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return errors.Join(err, l.Flush())
		}
		if move.GetError() != "" {
			failed++
		}
		bar.clear()
		if move.GetReplica() && !slices.Contains(c.Columns, "replica") { // scripts take a row for a new leader
			c.Warn("%s", strings.TrimSuffix(fmt.Sprintf("follower of %q in vhost %q from %s to %s: %s",
				move.GetQueue(), move.GetVhost(), move.GetFrom(), move.GetTo(), move.GetError()), ": "))
		} else if err := l.Row(selected.Values(move)); err != nil {
			return WriteProblem(err)
		}
		bar.at(move.GetDone(), move.GetTotal())
	}
	bar.clear()
	if err := l.Close(); err != nil {
		return WriteProblem(err)
	}
	if failed > 0 {
		return client.Problemf(client.ExitTemporary, "%d queues could not be moved; they stay where they are", failed)
	}
	return nil
}

var clusterTransferLeader = Verb{
	Use: "transfer-leader [NODE]", Short: "Hand the leadership of the metadata to another node",
	Example: "brokerctl cluster transfer-leader node2",
	Args:    AtMost(1, "one node"), Complete: CompleteNodes,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("name", "", "name or id of the new leader (default: chosen by the cluster)")
	},
	Run: func(c *Call) error {
		name, err := c.flagOrArgument("name")
		if err != nil {
			return err
		}
		r, err := c.Cluster().TransferLeader(c.Ctx, &adminv1.TransferLeaderRequest{Node: name})
		if err != nil {
			return err
		}
		o := output.Object{{Name: "leader", Value: r.GetName()}, {Name: "id", Value: r.GetLeader()}}
		if r.GetLeader() == "" {
			return c.done(o, "the leader has stepped down; another is being elected")
		}
		return c.done(o, "%s leads the metadata now", r.GetName())
	},
}

// removed prints what went with a node.
func (c *Call) removed(node string, r *adminv1.RemoveNodeResponse) error {
	lost := []output.Object{}
	for _, l := range r.GetLost() {
		lost = append(lost, output.Object{{Name: "what", Value: l.GetWhat()}, {Name: "name", Value: l.GetName()},
			{Name: "vhost", Value: l.GetVhost()}})
	}
	text := "removed node %q; %d queues went with it"
	if c.Bool("keep-queues") {
		text = "removed node %q; %d queues have lost their messages"
	}
	return c.done(output.Object{{Name: "node", Value: node}, {Name: "queues_lost", Value: r.GetQueuesLost()}, {Name: "lost", Value: lost}},
		text, node, r.GetQueuesLost())
}

// warnLost names what went with a node, on standard error.
func (c *Call) warnLost(r *adminv1.RemoveNodeResponse) {
	for _, l := range r.GetLost() {
		what := l.GetWhat()
		if what != "queue" && what != "exchange" {
			what = "the " + what + " of exchange"
		}
		c.Warn("lost with the node: %s %q in virtual host %q", what, l.GetName(), l.GetVhost())
	}
}
