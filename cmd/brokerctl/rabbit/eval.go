package rabbit

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// sizeProbe is the one expression that eval knows: a startup probe of RabbitMQ's operator.
const sizeProbe = "rabbit_nodes:reached_target_cluster_size()."

func eval(a *ctl.App) *cobra.Command {
	cmd := command(a, ctl.Verb{Use: "eval EXPRESSION", Short: "only the startup probe of RabbitMQ's operator", Example: "brokerctl eval '" + sizeProbe + "'",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 || strings.Join(strings.Fields(args[0]), "") != sizeProbe {
				return ctl.Usagef("eval is not done here: %s", noErlang)
			}
			return nil
		},
		Run: func(c *ctl.Call) error {
			environment, err := c.Nodes().GetEnvironment(c.Ctx, &adminv1.GetEnvironmentRequest{Node: c.Node})
			if err != nil {
				return err
			}
			nodes, err := c.Members()
			if err != nil {
				return err
			}
			var size uint64
			for _, s := range environment.GetSettings() {
				if s.GetKey() == "cluster.target_size" {
					size, _ = strconv.ParseUint(s.GetValue(), 10, 64) // the node has checked it
				}
			}
			return c.Println(strconv.FormatBool(running(nodes) >= size))
		}})
	cmd.Hidden = true
	return cmd
}
