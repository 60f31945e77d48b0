// Command brokerctl operates a brokerd cluster. It is a thin client of the gRPC admin API
// (proto/admin/v1), which it reaches through a node's Unix socket or over TCP.
//
// Package ctl has brokerctl's own commands, and package rabbit those of RabbitMQ's tools.
// "brokerctl perf" generates load on any AMQP 0-9-1 broker.
//
// Exit codes follow sysexits.h (see admin/client). Code 1 reports a difference or a failed check.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/cmd/brokerctl/rabbit"
	"github.com/brokerd/brokerd/internal/release"
	"github.com/brokerd/brokerd/internal/shell"
)

// version is what brokerctl reports. Packages set it with -X main.version=1.2.3.
var version = release.Version

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // so that a second signal ends the process at once
	os.Exit(run(ctx, os.Args, os.Stdin, os.Stdout, os.Stderr))
}

// run executes a command line, including the program name, and returns the exit code.
func run(ctx context.Context, args []string, in io.Reader, out, errs io.Writer) int {
	tool := rabbit.ToolName(args[0])
	args = ctl.JoinWatch(args[1:])
	args, err := unescaped(tool, args)
	if err != nil {
		fmt.Fprintf(errs, "brokerctl: %v\n", err)
		return client.ExitUsage
	}
	completing := slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd)
	root := rootCommand(tool, completing, args...)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errs)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err != nil && !(ctx.Err() != nil && client.ExitCode(err) == client.ExitInterrupted) && (tool == "" || !rabbit.ReportInJSON(cmd, err)) {
		for line := range strings.Lines(err.Error()) {
			fmt.Fprintf(errs, "%s: %s\n", root.Name(), output.Clean(strings.TrimSuffix(line, "\n")))
		}
	}
	return client.ExitCode(err)
}

// unescaped decodes a command line that has --escaped. It parses the line to find that out, because
// the same word may be a name or the value of another flag.
func unescaped(tool string, args []string) ([]string, error) {
	if !slices.Contains(args, "--"+shell.EscapedFlag) {
		return args, nil
	}
	cmd, rest, err := rootCommand(tool, false, args...).Find(args)
	if err != nil || cmd.ParseFlags(rest) != nil || !cmd.Flags().Changed(shell.EscapedFlag) {
		return args, nil // the real run reports any mistake
	}
	return shell.Unescape(args)
}

// Groups of commands in the help.
const (
	groupBroker  = "broker"
	groupCluster = "cluster"
	groupLook    = "look"
	groupTools   = "tools"
	groupRabbit  = rabbit.Group
)

// rootCommand builds the command tree. See ctl.App for tool and completing.
func rootCommand(tool string, completing bool, args ...string) *cobra.Command {
	a := &ctl.App{Tool: tool, Completing: completing, Words: args, Redirect: rabbit.ByCookie}
	root := &cobra.Command{
		Use:   "brokerctl",
		Short: "Operate and measure a broker",
		Long: dailyHelp() + "\nbrokerctl operates brokerd nodes over their admin API. Without --address or a context it uses the socket of the node on\n" +
			"this machine: in --data-dir, BROKERCTL_DATA_DIR, " + client.DefaultDataDir + ", " + client.SystemDataDir + ", or " + client.DevDir + ".",
		Example: "  brokerctl status\n" +
			"  brokerctl --output json queues list\n" +
			"  brokerctl help",
		Version:       version,
		Args:          ctl.NoArguments,
		SilenceErrors: true,
		SilenceUsage:  true,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return ctl.UsageError(err) })
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddGroup(
		&cobra.Group{ID: groupBroker, Title: "Queues, users and other objects:"},
		&cobra.Group{ID: groupCluster, Title: "Nodes and the cluster:"},
		&cobra.Group{ID: groupLook, Title: "Clients and activity:"},
		&cobra.Group{ID: groupTools, Title: "Tools:"},
		&cobra.Group{ID: groupRabbit, Title: "RabbitMQ's commands, for scripts:"},
	)
	// The root has these flags only so that they may precede the command, which reads its own.
	a.GlobalFlags(root.Flags())
	rabbit.Flags(a, root.Flags())
	add := func(group string, commands ...*cobra.Command) {
		for _, cmd := range commands {
			cmd.GroupID = group
			root.AddCommand(cmd)
		}
	}
	verbs := func(group string, verbs ...ctl.Verb) {
		for _, v := range verbs {
			add(group, a.Single(v))
		}
	}
	verbs(groupBroker, ctl.QueuesCommand, ctl.MessagesCommand, ctl.DelayedCommand, ctl.StreamsCommand, ctl.MQTTCommand, ctl.ExchangesCommand, ctl.BindingsCommand, ctl.VHostsCommand, ctl.UsersCommand, ctl.AuthCommand,
		ctl.PermissionsCommand, ctl.PoliciesCommand, ctl.ParametersCommand, ctl.LimitsCommand, ctl.DefinitionsCommand, ctl.BackupCommand, ctl.UndoCommand)
	verbs(groupBroker, ctl.ShovelsCommand, ctl.FederationCommand, ctl.MigrateCommand)
	verbs(groupCluster, ctl.ClusterCommand, ctl.NodesCommand, ctl.UpgradeCommand, ctl.StandbyCommand, rabbit.StatusCommand(a), ctl.HealthCommand, ctl.DoctorCommand, ctl.SupportCommand)
	verbs(groupLook, ctl.ConnectionsCommand, ctl.ChannelsCommand, ctl.ConsumersCommand, ctl.TopCommand, ctl.TimelineCommand, ctl.LossesCommand, ctl.EventsCommand,
		ctl.LogsCommand, ctl.AuditCommand, ctl.TraceCommand, ctl.RouteCommand)
	add(groupTools, ctl.PerfCommand(), ctl.CertsCommand(), a.Single(ctl.ConfigCommand), ctl.CompletionCommand())
	// RabbitMQ's commands are costly to build, so skip them if args select another command.
	if cmd, _, _ := root.Find(args); cmd == root {
		add(groupRabbit, rabbit.Commands(a)...)
	}
	root.SetHelpCommandGroupID(groupTools)
	if tool != "" {
		rabbit.Impersonate(a, root, tool)
	} else {
		foldRabbitHelp(root)
		foldGlobalFlags(a, root)
	}
	helpFlags(a, root)
	return root
}

// helpFlags makes the help command accept and ignore the global flags.
func helpFlags(a *ctl.App, root *cobra.Command) {
	root.InitDefaultHelpCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "help" {
			a.GlobalFlags(cmd.Flags())
			rabbit.Flags(a, cmd.Flags())
			cmd.Flags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })
		}
	}
}
