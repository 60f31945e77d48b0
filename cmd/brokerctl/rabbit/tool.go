package rabbit

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/internal/release"
)

// Version is the release that a node reports to AMQP clients by default. Scripts detect features by it.
const Version = "4.2.0"

// versionOf returns the release of RabbitMQ that the node follows.
func versionOf(c *ctl.Call) string {
	if v, _ := setting(c, "amqp.version"); release.Rabbit43(v) { // the caller may not be allowed to ask
		return v
	}
	return Version
}

// Group is the ID of the group of these commands in the help.
const Group = "rabbit"

// rabbitTools are the program names under which brokerctl imitates a RabbitMQ tool.
var rabbitTools = []string{"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-plugins", "rabbitmq-queues", "rabbitmq-streams", "rabbitmq-upgrade"}

// ToolName returns the RabbitMQ tool that program is named after, or "".
func ToolName(program string) string {
	name := strings.TrimSuffix(filepath.Base(program), ".exe")
	if slices.Contains(rabbitTools, name) {
		return name
	}
	return ""
}

// rabbitIgnored adds RabbitMQ's options for Erlang and for files that brokerd does not have.
func rabbitIgnored(fs *pflag.FlagSet) {
	ignoredOptions("script-name", "rabbitmq-home", "mnesia-dir", "plugins-dir", "enabled-plugins-file", "aliases-file")(fs)
	ignoredSwitches("print-stacktrace")(fs)
}

// ignoredOptions adds hidden flags with a value, which scripts pass and which change nothing here.
func ignoredOptions(names ...string) func(*pflag.FlagSet) {
	return func(fs *pflag.FlagSet) {
		for _, name := range names {
			fs.String(name, "", "accepted and ignored")
			fs.Lookup(name).Hidden = true
		}
	}
}

// ignoredSwitches is ignoredOptions for flags without a value.
func ignoredSwitches(names ...string) func(*pflag.FlagSet) {
	return func(fs *pflag.FlagSet) {
		for _, name := range names {
			fs.Bool(name, false, "accepted and ignored")
			fs.Lookup(name).Hidden = true
		}
	}
}

// Impersonate makes the command line that of a tool of RabbitMQ.
func Impersonate(a *ctl.App, root *cobra.Command, tool string) {
	root.Use = tool
	root.Short = "The commands of " + tool + " for brokerd"
	root.Example = ctl.Indent(tool + " help")
	if tool == "rabbitmq-plugins" {
		for _, cmd := range pluginCommands(a) {
			cmd.GroupID = Group
			root.AddCommand(cmd)
		}
	}
}

// likeRabbit reports whether a command that both tools have was called in RabbitMQ's way.
func likeRabbit(c *ctl.Call) bool {
	return c.Tool != "" || slices.ContainsFunc([]string{"node", "longnames", "quiet", "silent", "formatter"}, c.Changed)
}

// answersLikeRabbitMQ reports whether the program runs as one of RabbitMQ's tools, and the node has
// admin.like_rabbitmq in force. In doubt it returns false.
func answersLikeRabbitMQ(c *ctl.Call) bool {
	if c.Tool == "" {
		return false
	}
	s, _ := c.NodeStatus(c.Node)
	return s.GetLikeRabbitmq()
}
