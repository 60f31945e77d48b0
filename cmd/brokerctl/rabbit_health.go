package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/spf13/pflag"
)

// rabbitHealth are the yes-or-no checks and the alarms of rabbitmq-diagnostics.
func (a *app) rabbitHealth() []*cobra.Command {
	question := func(name, short string, ifRunning bool) *cobra.Command {
		return a.change(name, short, "brokerctl "+name, "Asking the node for its status ...", nil, func(c *call) error {
			node, stopped, err := c.probe()
			switch {
			case err != nil:
				return err
			case stopped:
				if self, _, err := c.self(); err == nil && booting(self) {
					return c.answer(!ifRunning, "RabbitMQ on node %s is booting", rabbitNodeName(node))
				}
				return c.answer(false, "RabbitMQ on node %s is not running", rabbitNodeName(node))
			}
			return c.answer(ifRunning, "RabbitMQ on node %s is fully booted and running", rabbitNodeName(node))
		})
	}
	return []*cobra.Command{
		question("is_running", "does the node serve clients?", true),
		question("is_booting", "is the node still waiting for a majority of its cluster?", false),
		a.change("alarms", "cluster status", "brokerctl alarms", "Asking the nodes to report any known resource alarms ...", nil, func(c *call) error {
			s, err := c.cluster().GetClusterStatus(c.ctx, &adminv1.GetClusterStatusRequest{})
			if err != nil {
				return err
			}
			asked := ""
			for _, n := range s.GetNodes() {
				if n.GetAsked() {
					asked = n.GetName()
				}
			}
			return c.alarms(asked, s.GetAlarms())
		}),
		a.change("check_protocol_listener", "does the node listen for the protocol?", "brokerctl check_protocol_listener amqp",
			"Asking the node if there is an active listener for protocol %s ...", []string{"PROTOCOL"}, func(c *call) error {
				s, err := c.nodeStatus(c.node)
				if err != nil {
					return err
				}
				for _, l := range s.GetListeners() {
					if strings.EqualFold(l.GetProtocol(), protocols[c.args[0]]) || strings.EqualFold(l.GetProtocol(), ports.Canonical(c.args[0])) {
						return c.say("A listener for protocol %s is running on %s", c.args[0], l.GetAddress())
					}
				}
				return client.Problemf(client.ExitUnavailable, "the node does not listen for %s; brokerctl listeners shows what it listens for", c.args[0])
			}),
	}
}

// protocols maps RabbitMQ's protocol names to those of brokerd's listeners.
var protocols = map[string]string{"clustering": "cluster", "http/prometheus": "http", "prometheus": "http"}

// answer prints a yes or no: a sentence, or in JSON what programs read.
func (c *call) answer(yes bool, format string, args ...any) error {
	if c.format == output.JSON {
		return c.show(output.Object{{Name: "result", Value: yes}})
	}
	return c.tell(format, args...)
}

func (c *call) alarms(asked string, alarms []*adminv1.Alarm) error {
	if c.format == output.JSON {
		return c.show(output.Object{{Name: "result", Value: "ok"}, {Name: "node", Value: rabbitNodeName(asked)}, {Name: "alarms", Value: alarmColumns.Objects(alarms)}})
	}
	if len(alarms) == 0 {
		return c.tell("The nodes reported no alarms, local or clusterwide")
	}
	for _, x := range alarms {
		if _, err := fmt.Fprintln(c.out, output.Clean(fmt.Sprintf("%s alarm on node %s: %s", x.GetResource(), rabbitNodeName(x.GetNode()), x.GetText()))); err != nil {
			return writeProblem(err)
		}
	}
	return nil
}

// rabbitChecks are the health checks of the metadata, the cluster size and quorum queues.
func (a *app) rabbitChecks() []*cobra.Command {
	check := func(name, short, heading string, run func(*call) error) *cobra.Command {
		return a.change(name, short, "brokerctl "+name, heading, nil, run)
	}
	initialized := func(name, short string, vhosts uint64) *cobra.Command {
		return a.ofNode(name, short, "Checking the metadata of the node ...", func(c *call, s *adminv1.GetNodeStatusResponse) error {
			if s.GetObjects().GetVhosts() < vhosts {
				return client.Problemf(client.ExitUnavailable, "the metadata have no virtual host")
			}
			return c.passed("The metadata store is initialized") // or the node would not answer
		})
	}
	const leaderless = "check_for_quorum_queues_without_an_elected_leader"
	return []*cobra.Command{
		initialized("check_if_metadata_store_is_initialized", "has the node loaded the metadata?", 0),
		initialized("check_if_metadata_store_is_initialized_with_data", "has it loaded metadata with a virtual host?", 1),
		check("has_reached_target_cluster_size", "do as many nodes run as cluster.initial or cluster.target_size names?", "Checking the size of the cluster ...", (*call).complete),
		check("check_if_new_quorum_queue_replicas_have_finished_initial_sync", "do all copies on the node vote?",
			"Checking the copies of quorum queues on the node ...", (*call).promoted),
		a.rabbit(verb{use: leaderless + " [PATTERN]", short: "do all quorum queues have a leader?", example: "brokerctl " + leaderless,
			args: atMost(1, "one pattern"), run: (*call).led,
			flags: func(fs *pflag.FlagSet) {
				fs.Bool("across-all-vhosts", false, "in all virtual hosts, as without a pattern")
			}}),
	}
}

// passed prints the result of a check that found nothing wrong.
func (c *call) passed(text string) error {
	if c.format == output.JSON {
		return c.show(output.Object{{Name: "result", Value: "ok"}})
	}
	return c.tell("%s", text)
}

// setting returns a key of the configuration of the node that the command is about.
func (c *call) setting(key string) (string, error) {
	r, err := c.nodes().GetEnvironment(c.ctx, &adminv1.GetEnvironmentRequest{Node: c.node})
	for _, s := range r.GetSettings() {
		if s.GetKey() == key {
			return s.GetValue(), nil
		}
	}
	return "", err
}

// complete fails unless as many nodes run as were to form the cluster.
func (c *call) complete() error {
	initial, err := c.setting("cluster.initial")
	if err != nil {
		return err
	}
	size, err := c.setting("cluster.target_size")
	if err != nil {
		return err
	}
	target, _ := strconv.Atoi(size) // an older node has no such setting
	nodes, err := c.members()
	if err != nil {
		return err
	}
	if n, want := running(nodes), uint64(max(target, strings.Count(initial, ",")+1)); n < want {
		return client.Problemf(client.ExitUnavailable, "%d of %d nodes run", n, want)
	}
	return c.passed("The cluster has reached its target size")
}

// promoted fails while a new copy of a quorum queue on the node is catching up.
func (c *call) promoted() error {
	node, _, err := c.probe()
	if err != nil {
		return err
	}
	n, one, err := c.quorumGroups(func(members []*adminv1.Member) bool {
		return !slices.ContainsFunc(members, func(m *adminv1.Member) bool { return m.GetNode() == node && !m.GetVoter() && !m.GetLeaving() })
	})
	if err != nil {
		return err
	}
	if n > 0 {
		return client.Problemf(client.ExitUnavailable, "the node's copies of %d quorum queues are catching up, %q for one", n, one)
	}
	return c.passed("All copies of quorum queues on the node have caught up")
}

// led fails unless the quorum queues that the command is about have a leader.
func (c *call) led() error {
	pattern, err := regexp.Compile(strings.Join(c.args, ""))
	if err != nil {
		return usageError(err)
	}
	if err := c.say("Checking if all quorum queues have a leader ..."); err != nil {
		return err
	}
	everywhere := len(c.args) == 0 || c.bool("across-all-vhosts")
	n, one, err := c.quorumQueues(func(q *adminv1.Queue) bool {
		return q.GetLeader() != "" || !everywhere && q.GetVhost() != c.vhost || !pattern.MatchString(q.GetName())
	})
	if err != nil {
		return err
	}
	if n > 0 {
		return client.Problemf(client.ExitUnavailable, "%d quorum queues have no leader, %q for one", n, one)
	}
	return c.say("All quorum queues have a leader")
}
