package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
)

// rabbitHealth are the yes-or-no checks and the alarms of rabbitmq-diagnostics.
func (a *app) rabbitHealth() []*cobra.Command {
	question := func(name, short string, ifRunning bool) *cobra.Command {
		return a.change(name, short, "brokerctl "+name, "Asking the node for its status ...", nil, func(c *call, _ []string) error {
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
		a.change("alarms", "cluster status", "brokerctl alarms", "Asking the nodes to report any known resource alarms ...", nil, func(c *call, _ []string) error {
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
			"Asking the node if there is an active listener for protocol %s ...", []string{"PROTOCOL"}, func(c *call, args []string) error {
				s, err := c.nodeStatus(c.node)
				if err != nil {
					return err
				}
				for _, l := range s.GetListeners() {
					if strings.EqualFold(l.GetProtocol(), protocols[args[0]]) || strings.EqualFold(l.GetProtocol(), args[0]) {
						return c.say("A listener for protocol %s is running on %s", args[0], l.GetAddress())
					}
				}
				return client.Problemf(client.ExitUnavailable, "the node does not listen for %s; brokerctl listeners shows what it listens for", args[0])
			}),
	}
}

// protocols maps RabbitMQ's protocol names to those of brokerd's listeners.
var protocols = map[string]string{"amqp091": "amqp", "amqp0.9.1": "amqp", "amqp/ssl": "amqps", "clustering": "cluster", "http/prometheus": "http", "prometheus": "http"}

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
