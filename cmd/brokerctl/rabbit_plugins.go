package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/node/config/rabbit"
)

// pluginsReplaced say what takes the place of plugins that are asked for most.
var pluginsReplaced = map[string]string{
	"rabbitmq_top":     "use brokerctl top",
	"rabbitmq_tracing": "use brokerctl trace",
}

var pluginColumns = output.Columns[string]{
	{Name: "name", Get: func(name string) any { return name }},
	{Name: "version", Get: func(string) any { return rabbitVersion }},
	{Name: "enabled", Get: func(string) any { return "enabled" }},
	{Name: "running", Get: func(string) any { return true }},
}

// pluginCommands are those of rabbitmq-plugins. They need no node: all have the same features.
func (a *app) pluginCommands() []*cobra.Command {
	modes := func(fs *pflag.FlagSet) {
		fs.Bool("online", false, "accepted and ignored")
		fs.Bool("offline", false, "accepted and ignored")
		fs.Bool("all", false, "all plugins that there are")
	}
	return []*cobra.Command{
		a.plugins("list [PATTERN]", "list the plugins whose features are part of brokerd", "list -m", func(fs *pflag.FlagSet) {
			fs.BoolP("enabled", "E", false, "only those that are enabled, which all are")
			fs.BoolP("implicitly-enabled", "e", false, "those that others need as well")
			fs.BoolP("minimal", "m", false, "print the names only")
			fs.BoolP("verbose", "v", false, "accepted and ignored")
		}, (*call).listPlugins),
		a.plugins("enable PLUGIN...", "say whether brokerd has the features of plugins", "enable rabbitmq_prometheus", modes, (*call).enablePlugins),
		a.plugins("set PLUGIN...", "say whether brokerd has the features of plugins", "set rabbitmq_prometheus", modes, (*call).enablePlugins),
		a.plugins("is_enabled PLUGIN...", "say whether brokerd has the features of plugins", "is_enabled rabbitmq_prometheus", modes, (*call).enablePlugins),
		a.plugins("disable PLUGIN...", "take plugins out of enabled_plugins in RabbitMQ mode; their features stay", "disable rabbitmq_prometheus", modes, func(c *call) error {
			if edited, err := c.editPlugins(); edited || err != nil {
				return err
			}
			return c.say("Features that are part of brokerd cannot be disabled: %s", strings.Join(c.args, " "))
		}),
		a.plugins("directories", "there are none", "directories", nil, func(c *call) error {
			return usagef("directories is not done here: brokerd is one binary, without plugins in files")
		}),
	}
}

// plugins makes a command that needs no node.
func (a *app) plugins(use, short, example string, flags func(*pflag.FlagSet), run func(*call) error) *cobra.Command {
	cmd := a.rabbit(verb{use: use, short: short, example: "rabbitmq-plugins " + example, args: cobra.ArbitraryArgs, flags: flags})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c := &call{app: a, cmd: cmd, ctx: cmd.Context(), args: args, out: cmd.OutOrStdout()}
		if err := c.rabbitFormat(); err != nil {
			return err
		}
		return run(c)
	}
	return cmd
}

func (c *call) listPlugins() error {
	var found []string
	for _, name := range slices.Sorted(slices.Values(rabbit.BuiltIn)) {
		if strings.Contains(name, c.arg(0, "")) {
			found = append(found, name)
		}
	}
	switch {
	case c.bool("minimal"):
		c.noHeaders, c.columns, c.args = true, []string{"name"}, nil
	case c.format == output.TSV:
		for _, name := range found {
			if _, err := fmt.Fprintf(c.out, "[E*] %s %s\n", name, rabbitVersion); err != nil {
				return writeProblem(err)
			}
		}
		return nil
	}
	return list(c, pluginColumns, onePage(found))
}

// enablePlugins fails unless brokerd has the features of all plugins that are named. In the image
// a missing plugin only causes a warning, as it does in enabled_plugins.
func (c *call) enablePlugins() error {
	var present []string
	for _, name := range c.args {
		if slices.Contains(rabbit.BuiltIn, name) {
			present = append(present, name)
			continue
		}
		if rabbit.InImage() && c.cmd.Name() != "is_enabled" && rabbit.Tolerated(name) {
			c.warn("%s has no effect: brokerd does not have this plugin", name)
			continue
		}
		if answer := pluginsReplaced[name]; answer != "" {
			return client.Problemf(client.ExitData, "%s cannot be enabled: %s", name, answer)
		}
		return client.Problemf(client.ExitData, "%s cannot be enabled: brokerd has no plugins; docs/compatibility.md has what it does not do", name)
	}
	if edited, err := c.editPlugins(); edited || err != nil || len(present) == 0 && len(c.args) > 0 {
		return err
	}
	for _, k := range ports.All {
		if slices.Contains(present, "rabbitmq_"+k.Section) && !rabbit.InImage() {
			c.warn("rabbitmq_%s has a port only with the setting %[1]s.listen", k.Section)
		}
	}
	return c.say("Part of brokerd and always enabled: %s", strings.Join(present, " "))
}

// editPlugins edits enabled_plugins, which opens the ports of plugins in RabbitMQ mode.
// It does nothing outside the image, where the file may belong to a real RabbitMQ.
func (c *call) editPlugins() (edited bool, _ error) {
	if !rabbit.InImage() {
		return false, nil
	}
	path, err := rabbit.EditPlugins(rabbit.Local(), func(enabled []string) []string {
		switch c.cmd.Name() {
		case "set":
			return c.args
		case "disable":
			return slices.DeleteFunc(enabled, func(name string) bool { return c.bool("all") || slices.Contains(c.args, name) })
		case "enable":
			if c.bool("all") {
				return append(enabled, rabbit.BuiltIn...)
			}
			return append(enabled, c.args...)
		}
		return enabled
	})
	if err != nil || path == "" {
		return false, client.FileProblem(err)
	}
	return true, c.say("Updated %s. Built-in features always work; the ports of management, metrics and streams follow when the container restarts", path)
}
