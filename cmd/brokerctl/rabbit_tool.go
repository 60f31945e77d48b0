package main

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/node/config/rabbit"
)

// rabbitVersion is the release that a node reports to AMQP clients. Scripts detect features by it.
const rabbitVersion = "4.2.0"

// rabbitTools are the program names under which brokerctl imitates a RabbitMQ tool.
var rabbitTools = []string{"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-plugins", "rabbitmq-queues", "rabbitmq-streams", "rabbitmq-upgrade"}

// toolName returns the RabbitMQ tool that program is named after, or "".
func toolName(program string) string {
	name := strings.TrimSuffix(filepath.Base(program), ".exe")
	if slices.Contains(rabbitTools, name) {
		return name
	}
	return ""
}

// localDataDir returns the data directory of the node on this machine if none is given.
func (a *app) localDataDir() string {
	dirs := []string{client.DefaultDataDir, client.SystemDataDir}
	switch {
	case rabbit.InImage():
		return rabbit.Local().DataDir()
	case a.tool != "":
		dirs = append(dirs, rabbit.Local().DataDir())
	}
	return client.FindDataDir(dirs...)
}

// rabbitIgnored adds RabbitMQ's options for Erlang and for files that brokerd does not have.
func rabbitIgnored(fs *pflag.FlagSet) {
	ignoredOptions("erlang-cookie", "script-name", "rabbitmq-home", "mnesia-dir", "plugins-dir", "enabled-plugins-file", "aliases-file")(fs)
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

// impersonate makes the command line that of a tool of RabbitMQ.
func (a *app) impersonate(root *cobra.Command, tool string) {
	root.Use = tool
	root.Short = "The commands of " + tool + " for brokerd"
	root.Example = indent(tool + " help")
	if tool == "rabbitmq-plugins" {
		for _, cmd := range a.pluginCommands() {
			cmd.GroupID = groupRabbit
			root.AddCommand(cmd)
		}
	}
}

// likeRabbit reports whether a command that both tools have was called in RabbitMQ's way.
func (c *call) likeRabbit() bool {
	return c.tool != "" || slices.ContainsFunc([]string{"node", "longnames", "quiet", "silent", "formatter"}, c.changed)
}
