package rabbit

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// probe returns the name of the target node if its process answers, and whether it is stopped.
func probe(c *ctl.Call) (name string, stopped bool, _ error) {
	s, err := c.NodeStatus(c.Node)
	if client.ExitCode(err) == client.ExitUnavailable {
		if self, _, err := c.Self(); err == nil && (self.GetState() == adminv1.NodeState_NODE_STATE_STOPPED || booting(self)) {
			return self.GetName(), true, nil
		}
	}
	return s.GetNode().GetName(), false, err
}

func booting(n *adminv1.Node) bool { return n.GetState() == adminv1.NodeState_NODE_STATE_JOINING }

// rabbitControl are the commands of rabbitmqctl that stop, start, reset and cluster a node.
func rabbitControl(a *ctl.App) []*cobra.Command {
	command := func(name, short, heading string, action adminv1.NodeAction) *cobra.Command {
		return change(a, name, short, "brokerctl "+name, heading, nil, func(c *ctl.Call) error { return c.Control(action) })
	}
	return []*cobra.Command{
		command("stop_app", "nodes stop", "Stopping the node ...", adminv1.NodeAction_NODE_ACTION_STOP),
		command("start_app", "nodes start", "Starting the node ...", adminv1.NodeAction_NODE_ACTION_START),
		command("reset", "nodes reset", "Resetting the node ...", adminv1.NodeAction_NODE_ACTION_RESET),
		command("force_reset", "nodes reset --force", "Forcefully resetting the node ...", adminv1.NodeAction_NODE_ACTION_FORCE_RESET),
		exit(a, "stop"), exit(a, "shutdown"),
		change(a, "join_cluster", "cluster join, by rabbit@HOST or an address", "brokerctl join_cluster node1:7672", "Clustering with %s ...",
			[]string{"NODE"}, func(c *ctl.Call) error { return joinNode(c, c.Args[0]) }, ignoredSwitches("disc", "ram")),
	}
}

// exit makes a command that ends the process. It returns when the ports and the data directory are
// free, so it needs no pid file.
func exit(a *ctl.App, name string) *cobra.Command {
	cmd := command(a, ctl.Verb{Use: name, Short: "shut the node down gracefully and end its process", Example: "brokerctl " + name,
		Args: ctl.AtMost(1, "one pid file"),
		Flags: func(fs *pflag.FlagSet) {
			ignoredSwitches("wait", "no-wait")(fs)
			fs.Bool("idempotent", false, "succeed if no node runs")
		},
		Run: func(c *ctl.Call) error {
			if err := say(c, "Shutting down the node ..."); err != nil {
				return err
			}
			return c.Control(adminv1.NodeAction_NODE_ACTION_EXIT)
		}})
	attempt := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := attempt(cmd, args)
		if idempotent, _ := cmd.Flags().GetBool("idempotent"); idempotent && client.ExitCode(err) == client.ExitUnavailable {
			return nil
		}
		return err
	}
	return cmd
}

// joinNode joins the cluster of a node. Start scripts repeat that, so a member succeeds at once.
func joinNode(c *ctl.Call, name string) error {
	self, others, err := c.Self()
	if err != nil {
		return err
	}
	address := ctl.ClusterAddress(name, self.GetAddress())
	listens := func(n *adminv1.Node) bool { return n.GetAddress() == address }
	if address != name && (findNode(others, name) != nil || slices.ContainsFunc(others, listens)) {
		return tell(c, "The node is already a member of this cluster")
	}
	_, err = c.Cluster().JoinCluster(c.Long(), &adminv1.JoinClusterRequest{Address: address})
	return err
}
