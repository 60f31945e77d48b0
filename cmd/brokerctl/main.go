// Command brokerctl operates a brokerd cluster. It is a thin client of the gRPC admin API
// (proto/admin/v1), which it reaches through a node's Unix socket or over TCP.
//
// Most commands are a noun and a verb, such as "queues list". Each noun has a file, in which its
// commands are values of type verb (command.go). The files rabbit*.go add the commands of
// rabbitmqctl and RabbitMQ's other tools, so that existing scripts work. When it is started under
// the name of such a tool, brokerctl also imitates the tool's output. "brokerctl perf" generates
// load on any AMQP 0-9-1 broker.
//
// Exit codes follow sysexits.h (see admin/client). Code 1 reports a difference or a failed check.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
)

// Exit codes that commands without a connection use.
const (
	exitFailure = client.ExitFailure
	exitUsage   = client.ExitUsage
)

// version overrides the build information. Releases set it with -X main.version=1.2.3.
var version string

func versionText() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // so that a second signal ends the process at once
	os.Exit(run(ctx, os.Args, os.Stdin, os.Stdout, os.Stderr))
}

// run executes a command line, including the program name, and returns the exit code.
func run(ctx context.Context, args []string, in io.Reader, out, errs io.Writer) int {
	tool := toolName(args[0])
	args = joinWatch(args[1:])
	completing := slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd)
	root := rootCommand(tool, completing, args...)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errs)
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if err != nil && !(ctx.Err() != nil && client.ExitCode(err) == client.ExitInterrupted) {
		for line := range strings.Lines(err.Error()) {
			fmt.Fprintf(errs, "%s: %s\n", root.Name(), strings.TrimSuffix(line, "\n"))
		}
	}
	return client.ExitCode(err)
}

// usageError marks err as a mistake in the command line.
func usageError(err error) error { return &client.Problem{Code: exitUsage, Err: err} }

func usagef(format string, args ...any) error { return usageError(fmt.Errorf(format, args...)) }

// Groups of commands in the help.
const (
	groupBroker  = "broker"
	groupCluster = "cluster"
	groupLook    = "look"
	groupTools   = "tools"
	groupRabbit  = "rabbit"
)

// rootCommand builds the command tree. See app for tool and completing.
func rootCommand(tool string, completing bool, args ...string) *cobra.Command {
	a := &app{tool: tool, completing: completing}
	root := &cobra.Command{
		Use:   "brokerctl",
		Short: "Operate and measure a broker",
		Long: "brokerctl operates brokerd nodes over their admin API. Without --address it uses the socket of the node on this machine, in the\n" +
			"data directory (--data-dir, BROKERCTL_DATA_DIR, " + client.DefaultDataDir + ", or else " + client.SystemDataDir + ").",
		Example: "  brokerctl status\n" +
			"  brokerctl --output json queues list\n" +
			"  brokerctl help",
		Version:       versionText(),
		Args:          noArguments,
		SilenceErrors: true,
		SilenceUsage:  true,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return usageError(err) })
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddGroup(
		&cobra.Group{ID: groupBroker, Title: "What the broker holds:"},
		&cobra.Group{ID: groupCluster, Title: "Nodes and the cluster:"},
		&cobra.Group{ID: groupLook, Title: "Look at what happens:"},
		&cobra.Group{ID: groupTools, Title: "Tools:"},
		&cobra.Group{ID: groupRabbit, Title: "Names of rabbitmqctl, for scripts:"},
	)
	// The root has these flags only so that they may precede the command, which reads its own.
	a.globalFlags(root.Flags())
	a.rabbitFlags(root.Flags())
	add := func(group string, commands ...*cobra.Command) {
		for _, cmd := range commands {
			cmd.GroupID = group
			root.AddCommand(cmd)
		}
	}
	verbs := func(group string, verbs ...verb) {
		for _, v := range verbs {
			add(group, a.single(v))
		}
	}
	verbs(groupBroker, queuesCommand, streamsCommand, mqttCommand, exchangesCommand, bindingsCommand, vhostsCommand, usersCommand, authCommand,
		permissionsCommand, policiesCommand, parametersCommand, limitsCommand, definitionsCommand, backupCommand)
	verbs(groupBroker, shovelsCommand, federationCommand, migrateCommand)
	verbs(groupCluster, clusterCommand, nodesCommand, a.statusCommand(), healthCommand, doctorCommand)
	verbs(groupLook, connectionsCommand, channelsCommand, consumersCommand, topCommand, eventsCommand,
		logsCommand, traceCommand, routeCommand)
	add(groupTools, perfCommand(), certsCommand(), a.single(configCommand), completionCommand())
	// RabbitMQ's commands are costly to build, so skip them if args select another command.
	if cmd, _, _ := root.Find(args); cmd == root {
		add(groupRabbit, a.rabbitCommands()...)
	}
	root.SetHelpCommandGroupID(groupTools)
	if tool != "" {
		a.impersonate(root, tool)
	} else {
		foldRabbitHelp(root)
	}
	a.helpFlags(root)
	return root
}

// helpFlags makes the help command accept and ignore the global flags.
func (a *app) helpFlags(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "help" {
			a.globalFlags(cmd.Flags())
			a.rabbitFlags(cmd.Flags())
			cmd.Flags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })
		}
	}
}

// noArguments refuses all arguments, and suggests a subcommand if one was misspelt.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if cmd.HasAvailableSubCommands() {
		return usagef("%s has no command %q%s (see %s --help)", cmd.CommandPath(), args[0], suggestion(cmd, args[0]), cmd.CommandPath())
	}
	return usagef("%s takes no arguments, but got %q", cmd.CommandPath(), args[0])
}

// suggestion names the command that was probably meant.
func suggestion(cmd *cobra.Command, arg string) string {
	cmd.SuggestionsMinimumDistance = 2
	if s := cmd.SuggestionsFor(arg); len(s) > 0 {
		return fmt.Sprintf("; did you mean %s?", s[0])
	}
	return ""
}

// atMost returns a check for up to n arguments; names say what they are.
func atMost(n int, names string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > n {
			return usagef("%s takes %s, but got %q as well", cmd.CommandPath(), names, args[n])
		}
		return nil
	}
}
