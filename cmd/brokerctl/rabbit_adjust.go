package main

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/node/config/rabbit"
)

// rabbitAdjusting are the commands that change a running node, and hash_password, which needs none.
func (a *app) rabbitAdjusting() []*cobra.Command {
	refuse := func(refuse bool) func(*call) error {
		return func(c *call) error {
			_, err := c.nodes().AdjustNode(c.ctx, &adminv1.AdjustNodeRequest{Node: c.node, RefuseClients: &refuse})
			return err
		}
	}
	return []*cobra.Command{
		a.change("set_log_level", "nodes adjust --set log.level=LEVEL", "brokerctl set_log_level debug", "Setting log level to \"%s\" ...", []string{"LEVEL"},
			func(c *call) error {
				level, ok := rabbit.Levels[c.args[0]]
				if !ok {
					return client.Problemf(client.ExitData, "there is no log level %q; there are debug, info, warning and error", c.args[0])
				}
				return c.adjust("log.level", level)
			}),
		a.rabbit(verb{use: "set_vm_memory_high_watermark FRACTION | absolute SIZE", short: "nodes adjust --set memory.limit=...", args: cobra.ArbitraryArgs,
			example: "brokerctl set_vm_memory_high_watermark 0.5\nbrokerctl set_vm_memory_high_watermark absolute 2GiB",
			run: func(c *call) error {
				limit := ""
				switch {
				case len(c.args) == 1:
					f, err := strconv.ParseFloat(c.args[0], 64)
					if err != nil || !(f >= 0 && f <= 1) {
						return client.Problemf(client.ExitData, "%q is no fraction of the memory, such as 0.6; a size is given as: absolute 2GiB", c.args[0])
					}
					if f *= 100; f >= 1 {
						f = math.Round(f)
					}
					limit = fmt.Sprintf("%.4g%%", f)
				case len(c.args) == 2 && c.args[0] == "absolute":
					n, err := rabbitSize(c.args[1])
					if err != nil {
						return err
					}
					limit = strconv.FormatInt(n, 10)
					if n < 64<<20 { // less than a node needs
						limit = "0"
					}
				default:
					return usagef("%s needs a fraction of the memory, or absolute and a size", c.cmd.CommandPath())
				}
				if err := c.say("Setting memory threshold to %s ...", strings.Join(c.args, " ")); err != nil {
					return err
				}
				return c.adjust("memory.limit", limit)
			}}),
		a.change("set_disk_free_limit", "nodes adjust --set store.min_free=SIZE", "brokerctl set_disk_free_limit 1GB", "Setting disk free limit to %s ...", []string{"SIZE"},
			func(c *call) error {
				limit, err := rabbitSize(c.args[0])
				if err != nil {
					return err
				}
				if limit > 0 {
					limit = max(limit, 1<<20) // the least that brokerd takes
				}
				return c.adjust("store.min_free", strconv.FormatInt(limit, 10))
			}),
		a.change("deactivate_free_disk_space_monitoring", "nodes adjust --set store.min_free=0", "brokerctl deactivate_free_disk_space_monitoring",
			"Turning the disk alarm off ...", nil, func(c *call) error { return c.adjust("store.min_free", "0") }),
		a.change("activate_free_disk_space_monitoring", "nodes adjust --set store.min_free=configured", "brokerctl activate_free_disk_space_monitoring",
			"Turning the disk alarm on as configured ...", nil, func(c *call) error {
				if limit, err := c.setting("store.min_free"); err != nil || limit != "0" {
					return err
				}
				return c.adjust("store.min_free", "configured")
			}),
		a.change("suspend_listeners", "nodes adjust --refuse-clients", "brokerctl suspend_listeners", "Will refuse new client connections ...", nil, refuse(true)),
		a.change("resume_listeners", "nodes adjust --refuse-clients=false", "brokerctl resume_listeners", "Will accept client connections again ...", nil, refuse(false)),
		a.hashPassword(),
	}
}

// adjust changes a key of the configuration of the node that the command is about.
func (c *call) adjust(key, value string) error {
	_, err := c.nodes().AdjustNode(c.ctx, &adminv1.AdjustNodeRequest{Node: c.node, Settings: map[string]string{key: value}})
	return err
}

// rabbitSize converts one of RabbitMQ's sizes, such as 2GB, 2G or 2GiB, to a number of bytes.
func rabbitSize(s string) (int64, error) {
	digits := strings.TrimRight(s, "kKMGTPiB")
	units := map[string]float64{"": 1, "B": 1, "k": 1 << 10, "K": 1 << 10, "kiB": 1 << 10, "KiB": 1 << 10, "M": 1 << 20, "MiB": 1 << 20, "G": 1 << 30, "GiB": 1 << 30,
		"T": 1 << 40, "TiB": 1 << 40, "kB": 1e3, "KB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12}
	n, err := strconv.ParseFloat(digits, 64)
	unit, ok := units[s[len(digits):]]
	if err != nil || !ok || !(n >= 0 && n*unit < 1<<60) {
		return 0, client.Problemf(client.ExitData, "%q is no size, such as 512MiB, 2GB or 1073741824", s)
	}
	return int64(n * unit), nil
}

// hashPassword prints a password hash in RabbitMQ's format (docs/behaviour.md 15.5).
func (a *app) hashPassword() *cobra.Command {
	cmd := a.rabbit(verb{use: "hash_password [PASSWORD]", short: "hash for users create --password-hash", example: "echo secret | brokerctl hash_password -q",
		args: atMost(1, "one password")})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c := &call{app: a, cmd: cmd, out: cmd.OutOrStdout()}
		secret, err := c.secretArgument(args)
		if err != nil {
			return err
		}
		if err := c.rabbitFormat(); err != nil {
			return err
		}
		if err := c.say("Will hash password ..."); err != nil {
			return err
		}
		salt := make([]byte, 4)
		_, _ = rand.Read(salt) // it never fails
		sum := sha256.Sum256(append(salt[:4:4], secret...))
		return c.println(base64.StdEncoding.EncodeToString(append(salt, sum[:]...)))
	}
	return cmd
}
