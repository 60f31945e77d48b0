package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
)

// dailyCommands begin the help of the root.
var dailyCommands = []struct{ line, purpose string }{
	{"status", "Show the node"},
	{"doctor", "Find problems, and suggest fixes"},
	{"top", "Watch rates and the busiest queues"},
	{"queues list", "List queues; -A for all virtual hosts, --sort-by messages"},
	{"queues show NAME", "Show a queue and its settings"},
	{"queues peek NAME", "Read messages without consuming them"},
	{"connections list", "List the clients"},
	{"logs -f", "Follow the logs"},
	{"definitions diff -f FILE", "Compare the cluster with a file"},
	{"definitions apply -f FILE", "Make the cluster match a file"},
}

func dailyHelp() string {
	var b strings.Builder
	b.WriteString("Commands of daily use:\n")
	for _, c := range dailyCommands {
		fmt.Fprintf(&b, "  %-26s %s\n", c.line, c.purpose)
	}
	return b.String()
}

// foldRabbitHelp moves the names of rabbitmqctl from the help of root to a help topic. They are not
// hidden for good, because completion and suggestions leave out hidden commands.
func foldRabbitHelp(root *cobra.Command) {
	var names []*cobra.Command
	for _, cmd := range root.Commands() {
		if cmd.GroupID == groupRabbit && !cmd.Hidden {
			names = append(names, cmd)
		}
	}
	topic := &cobra.Command{Use: "rabbitmqctl", GroupID: groupRabbit, Example: ctl.Indent("brokerctl rabbitmqctl"), Args: ctl.NoArguments,
		Short: "List these names, such as list_queues and add_user",
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	root.AddCommand(topic)
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		switch cmd {
		case topic:
			var b strings.Builder
			for _, name := range names {
				fmt.Fprintf(&b, "  %-34s %s\n", name.Name(), name.Short)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "Commands of RabbitMQ's tools, and what they stand for:\n%s", &b)
			return
		case root:
			own := slices.DeleteFunc(slices.Clone(root.Commands()), func(c *cobra.Command) bool {
				return c.GroupID == groupRabbit && c != topic
			})
			root.RemoveCommand(root.Commands()...) // also forgets the width of the longest name
			root.AddCommand(own...)
		}
		help(cmd, args)
	})
}

// foldGlobalFlags replaces the flags that most commands share with one line of help, and adds the
// command that lists them.
func foldGlobalFlags(a *ctl.App, root *cobra.Command) {
	options := a.Single(ctl.Verb{Use: "options", Short: "List the connection and output flags", Example: "brokerctl options", Offline: true,
		Run: func(c *ctl.Call) error {
			return c.Println("Flags of every command that connects to a node:\n" + strings.TrimSuffix(c.Cmd.PersistentFlags().FlagUsages(), "\n"))
		}})
	options.GroupID = groupTools
	root.AddCommand(options)
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		shared := root.Flags()
		for top := cmd; top != root && top != nil; top = top.Parent() {
			shared = top.PersistentFlags()
		}
		var global pflag.FlagSet
		new(ctl.App).GlobalFlags(&global)
		folded := false
		shared.VisitAll(func(f *pflag.Flag) {
			if global.Lookup(f.Name) != nil {
				f.Hidden, folded = true, true
			}
		})
		err := usage(cmd)
		if folded {
			cmd.Println("\nUse \"brokerctl options\" for the connection and output flags, such as --address, --vhost and --output.")
		}
		return err
	})
}
