package rabbit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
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
	{Name: "version", Get: func(string) any { return Version }},
	{Name: "enabled", Get: func(string) any { return "enabled" }},
	{Name: "running", Get: func(string) any { return true }},
}

// pluginCommands are those of rabbitmq-plugins. They need no node: all have the same features.
func pluginCommands(a *ctl.App) []*cobra.Command {
	modes := func(fs *pflag.FlagSet) {
		fs.Bool("online", false, "accepted and ignored")
		fs.Bool("offline", false, "accepted and ignored")
		fs.Bool("all", false, "all plugins that there are")
	}
	return []*cobra.Command{
		plugins(a, "list [PATTERN]", "list the plugins whose features are part of brokerd", "list -m", func(fs *pflag.FlagSet) {
			fs.BoolP("enabled", "E", false, "only those that are enabled, which all are")
			fs.BoolP("implicitly-enabled", "e", false, "those that others need as well")
			fs.BoolP("minimal", "m", false, "print the names only")
			fs.BoolP("verbose", "v", false, "accepted and ignored")
		}, listPlugins),
		plugins(a, "enable PLUGIN...", "say whether brokerd has the features of plugins", "enable rabbitmq_prometheus", modes, enablePlugins),
		plugins(a, "set PLUGIN...", "say whether brokerd has the features of plugins", "set rabbitmq_prometheus", modes, enablePlugins),
		plugins(a, "is_enabled PLUGIN...", "say whether brokerd has the features of plugins", "is_enabled rabbitmq_prometheus", modes, enablePlugins),
		plugins(a, "disable PLUGIN...", "take plugins out of enabled_plugins in RabbitMQ mode; their features stay", "disable rabbitmq_prometheus", modes, func(c *ctl.Call) error {
			if edited, err := editPlugins(c); edited || err != nil {
				return err
			}
			return say(c, "Features that are part of brokerd cannot be disabled: %s", strings.Join(c.Args, " "))
		}),
		plugins(a, "directories", "there are none", "directories", nil, func(c *ctl.Call) error {
			return ctl.Usagef("directories is not done here: brokerd is one binary, without plugins in files")
		}),
	}
}

// plugins makes a command that needs no node.
func plugins(a *ctl.App, use, short, example string, flags func(*pflag.FlagSet), run func(*ctl.Call) error) *cobra.Command {
	cmd := command(a, ctl.Verb{Use: use, Short: short, Example: "rabbitmq-plugins " + example, Args: cobra.ArbitraryArgs, Flags: flags})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c := &ctl.Call{App: a, Cmd: cmd, Ctx: cmd.Context(), Args: args, Out: cmd.OutOrStdout()}
		if err := rabbitFormat(c); err != nil {
			return err
		}
		return run(c)
	}
	return cmd
}

func listPlugins(c *ctl.Call) error {
	var found []string
	for _, name := range slices.Sorted(slices.Values(rabbit.BuiltIn)) {
		if strings.Contains(name, c.Arg(0, "")) {
			found = append(found, name)
		}
	}
	switch {
	case c.Bool("minimal"):
		c.NoHeaders, c.Columns, c.Args = true, []string{"name"}, nil
	case c.Format == output.TSV:
		for _, name := range found {
			if _, err := fmt.Fprintf(c.Out, "[E*] %s %s\n", name, Version); err != nil {
				return ctl.WriteProblem(err)
			}
		}
		return nil
	}
	return ctl.List(c, pluginColumns, ctl.OnePage(found))
}

// enablePlugins fails unless brokerd has the features of all plugins that are named. In the image
// a missing plugin only causes a warning, as it does in enabled_plugins.
func enablePlugins(c *ctl.Call) error {
	var present []string
	for _, name := range c.Args {
		if slices.Contains(rabbit.BuiltIn, name) {
			present = append(present, name)
			continue
		}
		if rabbit.InImage() && c.Cmd.Name() != "is_enabled" && rabbit.Tolerated(name) {
			c.Warn("%s has no effect: brokerd does not have this plugin", name)
			continue
		}
		if answer := pluginsReplaced[name]; answer != "" {
			return client.Problemf(client.ExitData, "%s cannot be enabled: %s", name, answer)
		}
		return client.Problemf(client.ExitData, "%s cannot be enabled: brokerd has no plugins; docs/compatibility.md has what it does not do", name)
	}
	if edited, err := editPlugins(c); edited || err != nil || len(present) == 0 && len(c.Args) > 0 {
		return err
	}
	for _, k := range ports.All {
		if slices.Contains(present, "rabbitmq_"+k.Section) && !rabbit.InImage() {
			c.Warn("rabbitmq_%s has a port only with the setting %[1]s.listen", k.Section)
		}
	}
	return say(c, "Part of brokerd and always enabled: %s", strings.Join(present, " "))
}

// editPlugins edits enabled_plugins, which opens the ports of plugins in RabbitMQ mode.
// It does nothing outside the image, where the file may belong to a real RabbitMQ.
func editPlugins(c *ctl.Call) (edited bool, _ error) {
	if !rabbit.InImage() {
		return false, nil
	}
	path, err := rabbit.EditPlugins(rabbit.Local(), func(enabled []string) []string {
		switch c.Cmd.Name() {
		case "set":
			return c.Args
		case "disable":
			return slices.DeleteFunc(enabled, func(name string) bool { return c.Bool("all") || slices.Contains(c.Args, name) })
		case "enable":
			if c.Bool("all") {
				return append(enabled, rabbit.BuiltIn...)
			}
			return append(enabled, c.Args...)
		}
		return enabled
	})
	if err != nil || path == "" {
		return false, client.FileProblem(err)
	}
	return true, say(c, "Updated %s. Built-in features always work; the ports of management, metrics and streams follow when the container restarts", path)
}
