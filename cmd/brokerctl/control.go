package main

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
)

var nodesStop = verb{
	use: "stop", short: "Stop the node on this machine, and keep its process",
	long: "stop shuts the node down gracefully. To clients and other nodes it is down. Its process stays, and waits on the socket for\n" +
		"nodes start, nodes reset or cluster join.",
	example: "brokerctl nodes stop --yes",
	run: func(c *call) error {
		if err := c.confirm("Stop the node at %s", c.target); err != nil {
			return err
		}
		return c.controlled(adminv1.NodeAction_NODE_ACTION_STOP, "stopped")
	},
}

var nodesStart = verb{
	use: "start", short: "Start a node again after nodes stop",
	long:    "start returns when the node serves clients. A member of a cluster waits until a majority of the members runs.",
	example: "brokerctl nodes start",
	run:     func(c *call) error { return c.controlled(adminv1.NodeAction_NODE_ACTION_START, "running") },
}

var nodesReset = verb{
	use: "reset", short: "Delete all data of a stopped node",
	long: "reset deletes the definitions and messages of a node after nodes stop. A member of a cluster first leaves it, and hands its\n" +
		"queues to the others; if it cannot, nothing is deleted.",
	example: "brokerctl nodes reset --yes",
	flags: func(fs *pflag.FlagSet) {
		fs.Bool("force", false, "do not leave the cluster: the node's classic queues are lost, and the others miss it until cluster remove")
	},
	run: func(c *call) error {
		if err := c.confirm("Delete all data of the node at %s", c.target); err != nil {
			return err
		}
		if c.bool("force") {
			return c.controlled(adminv1.NodeAction_NODE_ACTION_FORCE_RESET, "reset")
		}
		return c.controlled(adminv1.NodeAction_NODE_ACTION_RESET, "reset")
	},
}

func (c *call) controlled(action adminv1.NodeAction, state string) error {
	if err := c.control(action); err != nil {
		return err
	}
	return c.done(output.Object{{Name: "state", Value: state}}, "the node is %s", state)
}

func (c *call) control(action adminv1.NodeAction) error {
	if _, _, err := c.self(); err != nil {
		return err
	}
	_, err := c.nodes().ControlNode(c.long(), &adminv1.ControlNodeRequest{Action: action})
	return err
}

// self returns the connected node and the other members. It fails if --node names another node.
func (c *call) self() (self *adminv1.Node, others []*adminv1.Node, _ error) {
	nodes, err := c.members()
	if i := slices.IndexFunc(nodes, (*adminv1.Node).GetAsked); i >= 0 {
		self = nodes[i]
	}
	// --node maps any NAME@localhost to the connected node, but a reset must not hit a neighbour.
	named := c.text("node")
	prefix, _, qualified := strings.Cut(named, "@")
	neighbour := qualified && !strings.HasPrefix(rabbitNodeName(self.GetName()), prefix+"@")
	if err == nil && named != "" && (c.node != self.GetName() || neighbour) {
		err = usagef("%s acts on the node that is asked, which is %s: run it on the machine of %s, with that node's --data-dir",
			c.cmd.Name(), self.GetName(), named)
	}
	return self, slices.DeleteFunc(nodes, (*adminv1.Node).GetAsked), err
}

// probe returns the name of the target node if its process answers, and whether it is stopped.
func (c *call) probe() (name string, stopped bool, _ error) {
	s, err := c.nodeStatus(c.node)
	if client.ExitCode(err) == client.ExitUnavailable {
		if self, _, err := c.self(); err == nil && (self.GetState() == adminv1.NodeState_NODE_STATE_STOPPED || booting(self)) {
			return self.GetName(), true, nil
		}
	}
	return s.GetNode().GetName(), false, err
}

func booting(n *adminv1.Node) bool { return n.GetState() == adminv1.NodeState_NODE_STATE_JOINING }

// rabbitControl are the commands of rabbitmqctl that stop, start, reset and cluster a node.
func (a *app) rabbitControl() []*cobra.Command {
	command := func(name, short, heading string, action adminv1.NodeAction) *cobra.Command {
		return a.change(name, short, "brokerctl "+name, heading, nil, func(c *call) error { return c.control(action) })
	}
	return []*cobra.Command{
		command("stop_app", "nodes stop", "Stopping the node ...", adminv1.NodeAction_NODE_ACTION_STOP),
		command("start_app", "nodes start", "Starting the node ...", adminv1.NodeAction_NODE_ACTION_START),
		command("reset", "nodes reset", "Resetting the node ...", adminv1.NodeAction_NODE_ACTION_RESET),
		command("force_reset", "nodes reset --force", "Forcefully resetting the node ...", adminv1.NodeAction_NODE_ACTION_FORCE_RESET),
		a.exit("stop"), a.exit("shutdown"),
		a.change("join_cluster", "cluster join, by rabbit@HOST or an address", "brokerctl join_cluster node1:7672", "Clustering with %s ...",
			[]string{"NODE"}, func(c *call) error { return c.joinNode(c.args[0]) }, ignoredSwitches("disc", "ram")),
	}
}

// exit makes a command that ends the process. It returns when the ports and the data directory are
// free, so it needs no pid file.
func (a *app) exit(name string) *cobra.Command {
	cmd := a.rabbit(verb{use: name, short: "shut the node down gracefully and end its process", example: "brokerctl " + name,
		args: atMost(1, "one pid file"),
		flags: func(fs *pflag.FlagSet) {
			ignoredSwitches("wait", "no-wait")(fs)
			fs.Bool("idempotent", false, "succeed if no node runs")
		},
		run: func(c *call) error {
			if err := c.say("Shutting down the node ..."); err != nil {
				return err
			}
			return c.control(adminv1.NodeAction_NODE_ACTION_EXIT)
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
func (c *call) joinNode(name string) error {
	self, others, err := c.self()
	if err != nil {
		return err
	}
	address := clusterAddress(name, self.GetAddress())
	listens := func(n *adminv1.Node) bool { return n.GetAddress() == address }
	if address != name && (findNode(others, name) != nil || slices.ContainsFunc(others, listens)) {
		return c.tell("The node is already a member of this cluster")
	}
	_, err = c.cluster().JoinCluster(c.long(), &adminv1.JoinClusterRequest{Address: address})
	return err
}

// clusterAddress turns rabbit@HOST into an address. The port defaults to that of own.
func clusterAddress(name, own string) string {
	host := name[strings.IndexByte(name, '@')+1:]
	if _, _, err := net.SplitHostPort(host); err == nil {
		return host
	}
	_, port, _ := net.SplitHostPort(own) // a node without an address refuses to join, and says why
	return net.JoinHostPort(strings.Trim(host, "[]"), cmp.Or(port, "0"))
}
