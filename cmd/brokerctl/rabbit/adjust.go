package rabbit

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/node/config/rabbit"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitAdjusting are the commands that change a running node, and hash_password, which needs none.
func rabbitAdjusting(a *ctl.App) []*cobra.Command {
	refuse := func(refuse bool) func(*ctl.Call) error {
		return func(c *ctl.Call) error {
			_, err := c.Nodes().AdjustNode(c.Ctx, &adminv1.AdjustNodeRequest{Node: c.Node, RefuseClients: &refuse})
			return err
		}
	}
	return []*cobra.Command{
		change(a, "set_log_level", "nodes adjust --set log.level=LEVEL", "brokerctl set_log_level debug", "Setting log level to \"%s\" ...", []string{"LEVEL"},
			func(c *ctl.Call) error {
				level, ok := rabbit.Levels[c.Args[0]]
				if !ok {
					return client.Problemf(client.ExitData, "there is no log level %q; there are debug, info, warning and error", c.Args[0])
				}
				return adjust(c, "log.level", level)
			}),
		command(a, ctl.Verb{Use: "set_vm_memory_high_watermark FRACTION | absolute SIZE", Short: "nodes adjust --set memory.limit=...", Args: cobra.ArbitraryArgs,
			Example: "brokerctl set_vm_memory_high_watermark 0.5\nbrokerctl set_vm_memory_high_watermark absolute 2GiB",
			Run: func(c *ctl.Call) error {
				limit := ""
				switch {
				case len(c.Args) == 1:
					f, err := strconv.ParseFloat(c.Args[0], 64)
					if err != nil || !(f >= 0 && f <= 1) {
						return client.Problemf(client.ExitData, "%q is no fraction of the memory, such as 0.6; a size is given as: absolute 2GiB", c.Args[0])
					}
					if f *= 100; f >= 1 {
						f = math.Round(f)
					}
					limit = fmt.Sprintf("%.4g%%", f)
				case len(c.Args) == 2 && c.Args[0] == "absolute":
					n, err := ctl.RabbitSize(c.Args[1])
					if err != nil {
						return err
					}
					limit = strconv.FormatInt(n, 10)
					if n < 64<<20 { // less than a node needs
						limit = "0"
					}
				default:
					return ctl.Usagef("%s needs a fraction of the memory, or absolute and a size", c.Cmd.CommandPath())
				}
				if err := say(c, "Setting memory threshold to %s ...", strings.Join(c.Args, " ")); err != nil {
					return err
				}
				return adjust(c, "memory.limit", limit)
			}}),
		change(a, "set_disk_free_limit", "nodes adjust --set store.min_free=SIZE", "brokerctl set_disk_free_limit 1GB", "Setting disk free limit to %s ...", []string{"SIZE"},
			func(c *ctl.Call) error {
				limit, err := ctl.RabbitSize(c.Args[0])
				if err != nil {
					return err
				}
				if limit > 0 {
					limit = max(limit, 1<<20) // the least that brokerd takes
				}
				return adjust(c, "store.min_free", strconv.FormatInt(limit, 10))
			}),
		change(a, "deactivate_free_disk_space_monitoring", "nodes adjust --set store.min_free=0", "brokerctl deactivate_free_disk_space_monitoring",
			"Turning the disk alarm off ...", nil, func(c *ctl.Call) error { return adjust(c, "store.min_free", "0") }),
		change(a, "activate_free_disk_space_monitoring", "nodes adjust --set store.min_free=configured", "brokerctl activate_free_disk_space_monitoring",
			"Turning the disk alarm on as configured ...", nil, func(c *ctl.Call) error {
				if limit, err := setting(c, "store.min_free"); err != nil || limit != "0" {
					return err
				}
				return adjust(c, "store.min_free", "configured")
			}),
		change(a, "suspend_listeners", "nodes adjust --refuse-clients", "brokerctl suspend_listeners", "Will refuse new client connections ...", nil, refuse(true)),
		change(a, "resume_listeners", "nodes adjust --refuse-clients=false", "brokerctl resume_listeners", "Will accept client connections again ...", nil, refuse(false)),
		hashPassword(a),
	}
}

// adjust changes a key of the configuration of the node that the command is about.
func adjust(c *ctl.Call, key, value string) error {
	_, err := c.Nodes().AdjustNode(c.Ctx, &adminv1.AdjustNodeRequest{Node: c.Node, Settings: map[string]string{key: value}})
	return err
}

// hashPassword prints a password hash in RabbitMQ's format (docs/behaviour.md 15.5).
func hashPassword(a *ctl.App) *cobra.Command {
	cmd := command(a, ctl.Verb{Use: "hash_password [PASSWORD]", Short: "hash for users create --password-hash", Example: "echo secret | brokerctl hash_password -q",
		Args: ctl.AtMost(1, "one password")})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c := &ctl.Call{App: a, Cmd: cmd, Out: cmd.OutOrStdout()}
		secret, err := secretArgument(c, args)
		if err != nil {
			return err
		}
		if err := rabbitFormat(c); err != nil {
			return err
		}
		if err := say(c, "Will hash password ..."); err != nil {
			return err
		}
		salt := make([]byte, 4)
		_, _ = rand.Read(salt) // it never fails
		sum := sha256.Sum256(append(salt[:4:4], secret...))
		hash := base64.StdEncoding.EncodeToString(append(salt, sum[:]...))
		if c.Text("formatter") == "json" {
			c.Format = output.JSON
			return tell(c, "%s", hash)
		}
		return c.Println(hash)
	}
	return cmd
}
