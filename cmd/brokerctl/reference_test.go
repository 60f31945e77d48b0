package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/test/kit/testdoc"
	"github.com/brokerd/brokerd/test/kit/testmanual"
)

const referenceHead = `# Commands of brokerctl

This page is generated from the help. [The guide](../brokerctl.md) has what all commands share. Most commands whose
first argument names an object also take that as ` + "`--name`" + `. Most columns are fields of the
[gRPC API](grpc.md#messages), whose reference explains them.

| command | subcommands |
| --- | --- |
`

// TestReference keeps docs/reference/commands.md equal to the help, and sees to it that every
// command has some.
func TestReference(t *testing.T) {
	t.Parallel()
	var contents, body strings.Builder
	root := rootCommand("", false)
	for _, group := range root.Groups() {
		title := strings.TrimSuffix(group.Title, ":")
		fmt.Fprintf(&contents, "| **[%s](#%s)** | |\n", title, testmanual.Anchor(title))
		fmt.Fprintf(&body, "## %s\n\n", title)
		if group.ID == groupRabbit {
			body.WriteString("| name | stands for |\n| --- | --- |\n")
		}
		for _, top := range root.Commands() {
			switch {
			case top.GroupID != group.ID || top.Name() == "help":
			case group.ID == groupRabbit:
				for _, cmd := range described(t, top) {
					fmt.Fprintf(&body, "| `%s` | %s |\n", cmd.Use, cmd.Short)
				}
			default:
				commands := described(t, top)
				contents.WriteString(contentsRow(top, commands))
				for _, cmd := range commands {
					reference(&body, cmd)
				}
			}
		}
	}
	page := referenceHead + contents.String() + "\n" + strings.TrimRight(body.String(), "\n") + "\n"
	testdoc.File(t, filepath.Join("..", "..", "docs", "reference", "commands.md"), []byte(page))
}

// described returns top and the commands below it, without those that only group others.
func described(t *testing.T, top *cobra.Command) (commands []*cobra.Command) {
	each(top, func(cmd *cobra.Command) {
		if cmd.HasSubCommands() && cmd.Example == "" {
			return
		}
		if cmd.Short == "" || cmd.Example == "" {
			t.Errorf("%s has no description or no example", cmd.CommandPath())
		}
		commands = append(commands, cmd)
	})
	return commands
}

func heading(cmd *cobra.Command) string { return strings.TrimPrefix(cmd.UseLine(), "brokerctl ") }

// contentsRow links to the commands of one top-level command.
func contentsRow(top *cobra.Command, commands []*cobra.Command) string {
	name := top.Name()
	var links []string
	for _, cmd := range commands {
		target := "](#" + testmanual.Anchor(heading(cmd)) + ")"
		if cmd == top {
			name = "[" + name + target
		} else {
			links = append(links, "["+strings.TrimPrefix(cmd.CommandPath(), top.CommandPath()+" ")+target)
		}
	}
	return fmt.Sprintf("| %s | %s |\n", name, strings.Join(links, ", "))
}

// reference describes a command.
func reference(b *strings.Builder, cmd *cobra.Command) {
	long := cmd.Long
	if long == "" {
		long = cmd.Short + "."
	}
	fmt.Fprintf(b, "### %s\n\n%s\n\n", heading(cmd), long)
	flags := flagLines(cmd)
	if parent := cmd.Parent(); len(flags) > 0 && slices.Equal(flags, flagLines(parent)) {
		flags = []string{fmt.Sprintf("the flags of [%s](#%s)", parent.Name(), testmanual.Anchor(heading(parent)))}
	}
	for _, f := range flags {
		fmt.Fprintf(b, "- %s\n", f)
	}
	if len(flags) > 0 {
		b.WriteString("\n")
	}
	b.WriteString("```\n")
	for line := range strings.Lines(cmd.Example) {
		fmt.Fprintf(b, "%s\n", strings.TrimSpace(line))
	}
	b.WriteString("```\n\n")
}

// flagLines describes a command's own flags, except --name, which the page's head explains.
func flagLines(cmd *cobra.Command) (lines []string) {
	cmd.NonInheritedFlags().VisitAll(func(f *pflag.Flag) {
		firstArgument := f.Name == "name" && strings.HasSuffix(f.Usage, "(or as an argument)")
		if cmd.PersistentFlags().Lookup(f.Name) == nil && f.Name != "help" && !f.Hidden && !firstArgument {
			lines = append(lines, "`--"+f.Name+"`: "+f.Usage+shownDefault(f))
		}
	})
	return lines
}

// shownDefault returns a flag's default, unless it is the zero value.
func shownDefault(f *pflag.Flag) string {
	if slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
		return ""
	}
	return " (default: `" + f.DefValue + "`)"
}

func TestGlobalFlagsAreFolded(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"--help", "queues --help", "queues peek --help", "help doctor", "list_queues --help"} {
		if out := try(strings.Fields(line)...).out; strings.Contains(out, "--tls-ca") || !strings.Contains(out, `"brokerctl options"`) {
			t.Errorf("%s: want one line in place of the connection flags:\n%s", line, out)
		}
	}
	for line, flag := range map[string]string{"options": "--tls-ca", "queues peek --help": "--body-bytes", "perf --help": "--output string"} {
		if out := try(strings.Fields(line)...).out; !strings.Contains(out, flag) {
			t.Errorf("%s: no %s in\n%s", line, flag, out)
		}
	}
}

func each(cmd *cobra.Command, fn func(*cobra.Command)) {
	fn(cmd)
	for _, sub := range cmd.Commands() {
		each(sub, fn)
	}
}

func TestOnlyNamedCommandsAreBuilt(t *testing.T) {
	t.Parallel()
	root := rootCommand("", false, "queue", "list")
	for name, want := range map[string]bool{"queues": true, "users": false} {
		if cmd, _, err := root.Find([]string{name}); err != nil || cmd.Name() != name || cmd.HasSubCommands() != want {
			t.Errorf("%s: found %s (%v), want subcommands: %v", name, cmd.Name(), err, want)
		}
	}
}
