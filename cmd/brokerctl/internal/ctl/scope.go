package ctl

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
)

// everyVHost adds the flag of lists that shows all virtual hosts.
func everyVHost(fs *pflag.FlagSet) { fs.BoolP("all-vhosts", "A", false, "include all virtual hosts") }

// inVHosts adapts a command that lists one virtual host unless it gets --all-vhosts. It passes run the
// virtual host to list, or "" for all.
func inVHosts(run func(c *Call, vhost string) error) func(*Call) error {
	return func(c *Call) error {
		if c.Bool("all-vhosts") {
			return run(c, "")
		}
		return run(c, c.VHost)
	}
}

// ChosenVHost returns --vhost if it is given, or else "" for all virtual hosts.
func (c *Call) ChosenVHost() string {
	if c.Changed("vhost") {
		return c.VHost
	}
	c.tellScope()
	return ""
}

// tellScope says once, on standard error, that a command ignores the virtual host of the context or the
// environment. RabbitMQ's commands stay as quiet as their scripts expect.
func (c *Call) tellScope() {
	if !c.vhostSet || c.Changed("vhost") || c.Bool("all-vhosts") || c.Tool != "" || c.Format == output.TSV {
		return
	}
	c.warnOnce([]string{fmt.Sprintf("this command covers all virtual hosts, not only your default %q; --vhost limits it to one", c.VHost)})
}
