package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/majority"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// healthText is the output of each check when it passes.
var healthText = map[string]string{
	"node_health_check":   "Health check passed",
	"check_running":       "RabbitMQ on the node is fully booted and running",
	"check_local_alarms":  "The node reported no local alarms",
	"check_virtual_hosts": "The node reported all vhosts as running",
	"check_alarms":        "The nodes reported no alarms, local or clusterwide",
}

func (a *app) rabbitNodes() []*cobra.Command {
	health := func(local bool) func(*call) error {
		return func(c *call) error {
			if err := c.healthy(local); err != nil {
				return err
			}
			return c.tell("%s", healthText[c.cmd.Name()])
		}
	}
	commands := []*cobra.Command{
		a.change("cluster_status", "cluster status", "brokerctl cluster_status", "Cluster status ...", nil, func(c *call) error {
			s, err := c.cluster().GetClusterStatus(c.ctx, &adminv1.GetClusterStatusRequest{})
			if err != nil {
				return err
			}
			c.forPeople()
			return c.show(rabbitClusterObject(s, c.format))
		}),
		a.change("forget_cluster_node", "cluster remove", "brokerctl forget_cluster_node node4", "Removing node %s from the cluster ...", []string{"NODE"}, func(c *call) error {
			node, err := c.nodeNamed(c.args[0])
			if err == nil {
				_, err = c.removeNode(node, c.bool("force"))
			}
			return err
		}, func(fs *pflag.FlagSet) { fs.Bool("force", false, "although it leads durable queues, which are lost") }),
		a.change("ping", "answers if the node does", "brokerctl ping", "Will ping the node ...", nil, func(c *call) error {
			if _, _, err := c.probe(); err != nil {
				return err
			}
			return c.tell("Ping succeeded")
		}),
		a.change("environment", "nodes environment", "brokerctl environment", "Application environment of the node ...", nil, func(c *call) error {
			return c.listEnvironment(c.node)
		}),
	}
	for _, name := range []string{"node_health_check", "check_running", "check_local_alarms", "check_virtual_hosts"} {
		commands = append(commands, a.change(name, "health --local", "brokerctl "+name, "Checking the health of the node ...", nil, health(true)))
	}
	return append(commands, a.change("check_alarms", "health", "brokerctl check_alarms", "Checking the health of the cluster ...", nil, health(false)))
}

// despiteAlarms are the checks that pass while publishers are blocked, as in RabbitMQ.
var despiteAlarms = []string{"check_running", "check_virtual_hosts", "await_startup", "wait"}

// healthy checks the cluster, or only the target node if local is set.
func (c *call) healthy(local bool) error {
	r, err := c.diagnostics().CheckHealth(c.ctx, &adminv1.CheckHealthRequest{LocalOnly: local && c.node == ""})
	if err != nil {
		return err
	}
	if local && c.node != "" {
		r.Ok = true
		r.Checks = slices.DeleteFunc(r.Checks, func(h *adminv1.HealthCheck) bool { return h.GetNode() != c.node })
		r.UnreachableNodes = slices.DeleteFunc(r.UnreachableNodes, func(n string) bool { return n != c.node })
	}
	if slices.Contains(despiteAlarms, c.cmd.Name()) {
		r.Ok, r.Checks = true, slices.DeleteFunc(r.Checks, func(h *adminv1.HealthCheck) bool { return h.GetName() == "alarms" })
	}
	return unhealthy(r)
}

// rabbitMaintenance are the commands for upgrades, which RabbitMQ has in tools of their own.
func (a *app) rabbitMaintenance() []*cobra.Command {
	return []*cobra.Command{
		a.change("drain", "nodes drain", "brokerctl drain -n node3", "Will put the node into maintenance mode ...", nil, func(c *call) error {
			return c.drain(&adminv1.DrainNodeRequest{Node: c.node})
		}),
		a.change("revive", "nodes resume", "brokerctl revive -n node3", "Will return the node from maintenance mode ...", nil, func(c *call) error {
			_, err := c.nodes().ResumeNode(c.ctx, &adminv1.ResumeNodeRequest{Node: c.node})
			return err
		}),
		a.rabbit(verb{use: "rebalance [TYPE]", short: "cluster rebalance", args: atMost(1, "one type of queues"),
			example: "brokerctl rebalance all --queue-pattern '^orders'",
			flags: func(fs *pflag.FlagSet) {
				fs.String("vhost-pattern", "", "only queues of virtual hosts whose name matches this regular expression (RE2)")
				fs.String("queue-pattern", "", "only queues whose name matches this regular expression (RE2)")
			},
			run: func(c *call) error {
				if err := c.say("Rebalancing the leaders of queues ..."); err != nil {
					return err
				}
				if kind := c.arg(0, ""); kind == "quorum" || kind == "stream" {
					return c.tell("Quorum queues and streams are led where they belong within half a minute by themselves: brokerctl queues transfer-leadership changes where")
				}
				if len(c.args) > 0 && c.args[0] != "all" && c.args[0] != "classic" {
					return client.Problemf(client.ExitData, "there are no queues of type %q to rebalance; there are all, classic, quorum and stream", c.args[0])
				}
				return c.rebalance(&adminv1.RebalanceQueuesRequest{VhostRegex: c.text("vhost-pattern"), NameRegex: c.text("queue-pattern")})
			}}),
		a.change("check_if_node_is_quorum_critical", "can the cluster do without the node?", "brokerctl check_if_node_is_quorum_critical",
			"Checking if the cluster keeps its majority without the node ...", nil, (*call).expendable),
		a.await("await_startup", "wait until the node serves clients", "--timeout 60", func(c *call) error { return c.healthy(true) }),
		a.await("wait", "wait until the node serves clients", "--timeout 60", func(c *call) error { return c.healthy(true) }),
		a.await("await_online_nodes", "wait until so many nodes run", "3 --timeout 60", func(c *call) error {
			want, err := strconv.ParseUint(c.arg(0, "1"), 10, 16)
			if err != nil {
				return usagef("%s COUNT: %q is no number of nodes", c.cmd.CommandPath(), c.args[0])
			}
			nodes, err := c.members()
			if n := running(nodes); err == nil && n < want {
				return client.Problemf(client.ExitTemporary, "%d of %d nodes run", n, want)
			}
			return err
		}),
		a.await("await_online_quorum_plus_one", "wait until the cluster can do without the node", "--timeout 60", (*call).expendable),
	}
}

func (c *call) members() ([]*adminv1.Node, error) {
	r, err := c.cluster().ListNodes(c.ctx, &adminv1.ListNodesRequest{PageSize: pageSize})
	return r.GetNodes(), err
}

// running counts the nodes that can be reached.
func running(nodes []*adminv1.Node) (n uint64) {
	for _, x := range nodes {
		if x.GetState() == adminv1.NodeState_NODE_STATE_RUNNING || x.GetState() == adminv1.NodeState_NODE_STATE_DRAINING {
			n++
		}
	}
	return n
}

// quorumQueues counts the quorum queues for which holds is false, and names one of them.
func (c *call) quorumQueues(holds func(*adminv1.Queue) bool) (n int, one string, err error) {
	_, err = c.queuePages(&adminv1.ListQueuesRequest{}).each(func(q *adminv1.Queue) error {
		if len(q.GetMembers()) > 0 && !holds(q) {
			n, one = n+1, q.GetName()
		}
		return nil
	})
	return n, one, err
}

// quorumGroups is quorumQueues for a condition on the members of a queue.
func (c *call) quorumGroups(holds func([]*adminv1.Member) bool) (n int, one string, err error) {
	answers := map[string]bool{} // by leader and members, which the queues of a group share
	return c.quorumQueues(func(q *adminv1.Queue) bool {
		group := fmt.Sprint(q.GetLeader(), q.GetMembers())
		if _, asked := answers[group]; !asked {
			r, err := c.memberService().ListMembers(c.ctx, &adminv1.ListMembersRequest{Vhost: q.GetVhost(), Name: q.GetName()})
			if err != nil {
				return status.Code(err) == codes.NotFound // it was deleted meanwhile
			}
			answers[group] = holds(r.GetMembers())
		}
		return answers[group]
	})
}

// expendable fails if the metadata or a quorum queue would lose its majority without the target
// node. A single node and queues with one copy are exempt, since they promise no availability.
func (c *call) expendable() error {
	nodes, err := c.members()
	if err != nil || len(nodes) == 1 {
		return err
	}
	d := majority.Departure{Node: c.node, Way: majority.Stop, Nodes: nodes}
	for _, n := range nodes {
		if c.node == "" && n.GetAsked() || c.node == n.GetId() {
			d.Node = n.GetName()
		}
	}
	if short := d.Metadata(); short != nil {
		return client.Problemf(client.ExitUnavailable, "without the node the metadata would have no majority: %s", short.Reason)
	}
	n, one, err := c.quorumGroups(func(members []*adminv1.Member) bool { return d.Group(members) == nil })
	if err != nil {
		return err
	}
	if n > 0 {
		return client.Problemf(client.ExitUnavailable, "without the node %d quorum queues would have no majority of members that are level, %q for one", n, one)
	}
	return c.say("The cluster keeps its majority without the node")
}

// Bounds of the commands that wait: what rabbitmqctl waits, and how often a node is asked.
const (
	awaitTimeout  = 5 * time.Minute
	awaitInterval = 200 * time.Millisecond
)

// await builds a command that retries holds while it fails with ExitUnavailable or ExitTemporary.
func (a *app) await(name, short, example string, holds func(*call) error) *cobra.Command {
	cmd := a.rabbit(verb{use: name, short: short, example: "brokerctl " + name + " " + example, args: cobra.MaximumNArgs(1), run: holds})
	if name == "wait" {
		cmd.Flags().StringP("pid", "P", "", "accepted and ignored")
	}
	attempt := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		timeout := cmp.Or(time.Duration(a.timeout), awaitTimeout)
		a.timeout = 0
		ctx, cancel := context.WithTimeout(cmp.Or(cmd.Context(), context.Background()), timeout)
		defer cancel()
		ticker := time.NewTicker(awaitInterval)
		defer ticker.Stop()
		for {
			err := attempt(cmd, args)
			if code := client.ExitCode(err); code != client.ExitUnavailable && code != client.ExitTemporary {
				return err
			}
			select {
			case <-ctx.Done():
				if errors.Is(ctx.Err(), context.Canceled) {
					return ctx.Err()
				}
				return client.Problemf(client.ExitTemporary, "still so after %v: %w", timeout, err)
			case <-ticker.C:
			}
		}
	}
	return cmd
}
