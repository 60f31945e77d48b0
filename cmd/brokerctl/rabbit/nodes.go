package rabbit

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
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/majority"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/internal/tasks"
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

func rabbitNodes(a *ctl.App) []*cobra.Command {
	health := func(local bool) func(*ctl.Call) error {
		return func(c *ctl.Call) error {
			if err := healthy(c, local); err != nil {
				return err
			}
			if c.Format == output.JSON {
				return showResult(c, "message", healthText[c.Cmd.Name()])
			}
			return tell(c, "%s", healthText[c.Cmd.Name()])
		}
	}
	commands := []*cobra.Command{
		change(a, "cluster_status", "cluster status", "brokerctl cluster_status", "Cluster status ...", nil, func(c *ctl.Call) error {
			s, err := c.Cluster().GetClusterStatus(c.Ctx, &adminv1.GetClusterStatusRequest{})
			if err != nil {
				return err
			}
			forPeople(c)
			state := rabbitClusterObject(s, versionOf(c), c.Format)
			if c.Tool == "" || c.Format != output.Table || len(c.Columns) > 0 {
				return c.Show(state)
			}
			if err := c.Println(output.Clean("Cluster name: " + s.GetClusterName())); err != nil {
				return err
			}
			if err := c.Show(state); err != nil {
				return err
			}
			return printClusterSections(c, s)
		}),
		change(a, "forget_cluster_node", "cluster remove", "brokerctl forget_cluster_node node4", "Removing node %s from the cluster ...", []string{"NODE"}, func(c *ctl.Call) error {
			node, err := nodeNamed(c, c.Args[0])
			if err == nil {
				_, err = c.RemoveNode(&adminv1.RemoveNodeRequest{Node: node, Force: c.Bool("force")})
			}
			return err
		}, func(fs *pflag.FlagSet) { fs.Bool("force", false, "although it leads durable queues, which are lost") }),
		change(a, "ping", "answers if the node does", "brokerctl ping", "Will ping the node ...", nil, func(c *ctl.Call) error {
			if _, _, err := probe(c); err != nil {
				return err
			}
			return tell(c, "Ping succeeded")
		}),
		change(a, "environment", "nodes environment", "brokerctl environment", "Application environment of the node ...", nil, func(c *ctl.Call) error {
			return c.ListEnvironment(c.Node)
		}),
	}
	for _, name := range []string{"node_health_check", "check_running", "check_local_alarms", "check_virtual_hosts"} {
		commands = append(commands, change(a, name, "health --local", "brokerctl "+name, "Checking the health of the node ...", nil, health(true)))
	}
	return append(commands, change(a, "check_alarms", "health", "brokerctl check_alarms", "Checking the health of the cluster ...", nil, health(false)))
}

// despiteAlarms are the checks that pass while publishers are blocked, as in RabbitMQ.
var despiteAlarms = []string{"check_running", "check_virtual_hosts", "await_startup", "wait"}

// healthy checks the cluster, or only the target node if local is set.
func healthy(c *ctl.Call, local bool) error {
	r, err := c.Diagnostics().CheckHealth(c.Ctx, &adminv1.CheckHealthRequest{LocalOnly: local && c.Node == ""})
	if err != nil {
		return err
	}
	if local && c.Node != "" {
		r.Checks = slices.DeleteFunc(r.Checks, func(h *adminv1.HealthCheck) bool { return h.GetNode() != c.Node })
		r.UnreachableNodes = slices.DeleteFunc(r.UnreachableNodes, func(n string) bool { return n != c.Node })
	}
	// RabbitMQ's checks pass while replicas are copied.
	r.Ok, r.Checks = true, slices.DeleteFunc(r.Checks, func(h *adminv1.HealthCheck) bool { return h.GetName() == "replicas" })
	if slices.Contains(despiteAlarms, c.Cmd.Name()) {
		r.Checks = slices.DeleteFunc(r.Checks, func(h *adminv1.HealthCheck) bool { return h.GetName() == "alarms" })
	}
	return ctl.Unhealthy(r)
}

// rabbitMaintenance are the commands for upgrades, which RabbitMQ has in tools of their own.
func rabbitMaintenance(a *ctl.App) []*cobra.Command {
	return []*cobra.Command{
		change(a, "drain", "nodes drain", "brokerctl drain -n node3", "Will put the node into maintenance mode ...", nil, stopHook(func(c *ctl.Call) error {
			return c.Drain(&adminv1.DrainNodeRequest{Node: c.Node})
		})),
		change(a, "revive", "nodes resume", "brokerctl revive -n node3", "Will return the node from maintenance mode ...", nil, func(c *ctl.Call) error {
			_, err := c.Nodes().ResumeNode(c.Ctx, &adminv1.ResumeNodeRequest{Node: c.Node})
			return err
		}),
		command(a, ctl.Verb{Use: "rebalance [TYPE]", Short: "cluster rebalance", Args: ctl.AtMost(1, "one type of queues"),
			Example: "brokerctl rebalance all --queue-pattern '^orders'",
			Flags: func(fs *pflag.FlagSet) {
				fs.String("vhost-pattern", "", "only queues of virtual hosts whose name matches this regular expression (RE2)")
				fs.String("queue-pattern", "", "only queues whose name matches this regular expression (RE2)")
			},
			Run: func(c *ctl.Call) error {
				if err := say(c, "Rebalancing the leaders of queues ..."); err != nil {
					return err
				}
				kind := c.Arg(0, "all")
				switch kind {
				case "classic", "quorum", "stream":
				case "all":
					kind = ""
				default:
					return client.Problemf(client.ExitData, "there are no queues of type %q to rebalance; there are all, classic, quorum and stream", c.Args[0])
				}
				return c.Rebalance(&adminv1.RebalanceQueuesRequest{VhostRegex: c.Text("vhost-pattern"), NameRegex: c.Text("queue-pattern"), Type: kind})
			}}),
		change(a, "check_if_node_is_quorum_critical", "can the cluster do without the node?", "brokerctl check_if_node_is_quorum_critical",
			"Checking if the cluster keeps its majority without the node ...", nil, expendable),
		await(a, "await_startup", "wait until the node serves clients", "--timeout 60", func(c *ctl.Call) error { return healthy(c, true) }),
		await(a, "wait", "wait until the node serves clients", "--timeout 60", func(c *ctl.Call) error { return healthy(c, true) }),
		await(a, "await_online_nodes", "wait until so many nodes run", "3 --timeout 60", func(c *ctl.Call) error {
			want, err := strconv.ParseUint(c.Arg(0, "1"), 10, 16)
			if err != nil {
				return ctl.Usagef("%s COUNT: %q is no number of nodes", c.Cmd.CommandPath(), c.Args[0])
			}
			nodes, err := c.Members()
			if n := running(nodes); err == nil && n < want {
				return client.Problemf(client.ExitTemporary, "%d of %d nodes run", n, want)
			}
			return err
		}),
		awaitExpendable(a), eval(a),
	}
}

// running counts the nodes that can be reached.
func running(nodes []*adminv1.Node) (n uint64) {
	for _, x := range nodes {
		if runs(x) {
			n++
		}
	}
	return n
}

// quorumQueues counts the quorum queues for which holds is false, and names one of them.
func quorumQueues(c *ctl.Call, holds func(*adminv1.Queue) bool) (n int, one string, err error) {
	_, err = c.QueuePages(&adminv1.ListQueuesRequest{}).Each(func(q *adminv1.Queue) error {
		if len(q.GetMembers()) > 0 && !holds(q) {
			n, one = n+1, q.GetName()
		}
		return nil
	})
	return n, one, err
}

// quorumGroups is quorumQueues for a condition on the members of a queue.
func quorumGroups(c *ctl.Call, holds func([]*adminv1.Member) bool) (n int, one string, err error) {
	answers := map[string]bool{} // by leader and members, which the queues of a group share
	return quorumQueues(c, func(q *adminv1.Queue) bool {
		group := fmt.Sprint(q.GetLeader(), q.GetMembers())
		if _, asked := answers[group]; !asked {
			r, err := c.MemberService().ListMembers(c.Ctx, &adminv1.ListMembersRequest{Vhost: q.GetVhost(), Name: q.GetName()})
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
func expendable(c *ctl.Call) error {
	nodes, err := c.Members()
	if err != nil || len(nodes) == 1 {
		return err
	}
	d := majority.Departure{Node: c.Node, Way: majority.Stop, Nodes: nodes}
	for _, n := range nodes {
		if c.Node == "" && n.GetAsked() || c.Node == n.GetId() {
			d.Node = n.GetName()
		}
	}
	if short := d.Metadata(); short != nil {
		return needed(short.Lasting, "the metadata would have no majority: "+short.Reason)
	}
	var lasting, passing bool
	n, one, err := quorumGroups(c, func(members []*adminv1.Member) bool {
		short := d.Group(members)
		if short != nil {
			lasting, passing = lasting || short.Lasting, passing || !short.Lasting
		}
		return short == nil
	})
	if err != nil {
		return err
	}
	if n > 0 {
		return needed(lasting && !passing, fmt.Sprintf("%d quorum queues would have no majority of members that are level, %q for one", n, one))
	}
	return say(c, "The cluster keeps its majority without the node")
}

func needed(lasting bool, reason string) error {
	if lasting {
		return client.Problemf(client.ExitUnavailable, "without the node %s; %w", reason, errTooFew)
	}
	return client.Problemf(client.ExitUnavailable, "without the node %s", reason)
}

// Bounds of the commands that wait: what rabbitmqctl waits, and how often a node is asked.
const (
	awaitTimeout  = 5 * time.Minute
	awaitInterval = 200 * time.Millisecond
)

// await builds a command that retries holds while it fails with ExitUnavailable or ExitTemporary.
func await(a *ctl.App, name, short, example string, holds func(*ctl.Call) error) *cobra.Command {
	cmd := command(a, ctl.Verb{Use: name, Short: short, Example: "brokerctl " + name + " " + example, Args: cobra.MaximumNArgs(1), Run: holds})
	if name == "wait" {
		cmd.Flags().StringP("pid", "P", "", "accepted and ignored")
	}
	attempt := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		timeout := cmp.Or(time.Duration(a.Timeout), awaitTimeout)
		a.Timeout = 0
		return repeat(cmp.Or(cmd.Context(), context.Background()), timeout, func() error { return attempt(cmd, args) }, nil)
	}
	return cmd
}

// repeat retries while attempt fails with ExitUnavailable or ExitTemporary, but not with final.
func repeat(ctx context.Context, timeout time.Duration, attempt func() error, final error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var err error
	for range tasks.Ticks(ctx.Done(), awaitInterval) {
		err = attempt()
		if code := client.ExitCode(err); code != client.ExitUnavailable && code != client.ExitTemporary || errors.Is(err, final) {
			return err
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	return client.Problemf(client.ExitTemporary, "still so after %v: %w", timeout, err)
}
