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
)

// TestReference keeps docs/reference/commands.md equal to the help, and sees to it that
// every command has some.
func TestReference(t *testing.T) {
	t.Parallel()
	file := filepath.Join("..", "..", "docs", "reference", "commands.md")
	var b strings.Builder
	b.WriteString("# Commands of brokerctl\n\nThis page is generated from the help: `go test ./cmd/brokerctl -run TestReference -update`.\n\n")
	root := rootCommand("", false)
	for _, group := range root.Groups() {
		fmt.Fprintf(&b, "## %s\n\n", strings.TrimSuffix(group.Title, ":"))
		rows := 0
		each(root, func(cmd *cobra.Command) {
			top := cmd
			for top.HasParent() && top.Parent() != root {
				top = top.Parent()
			}
			if top.GroupID != group.ID || cmd.HasSubCommands() && cmd.Example == "" || cmd.Name() == "help" {
				return
			}
			if cmd.Short == "" || cmd.Example == "" {
				t.Errorf("%s has no description or no example", cmd.CommandPath())
			}
			if group.ID == groupRabbit {
				if rows++; rows == 1 {
					b.WriteString("| name | stands for |\n| --- | --- |\n")
				}
				fmt.Fprintf(&b, "| `%s` | %s |\n", cmd.Use, cmd.Short)
				return
			}
			reference(&b, cmd)
		})
		if rows > 0 {
			b.WriteString("\n")
		}
	}
	testdoc.File(t, file, []byte(strings.TrimRight(b.String(), "\n")+"\n"))
}

// reference describes a command.
func reference(b *strings.Builder, cmd *cobra.Command) {
	long := cmd.Long
	if long == "" {
		long = cmd.Short + "."
	}
	fmt.Fprintf(b, "### %s\n\n%s\n\n", strings.TrimPrefix(cmd.UseLine(), "brokerctl "), long)
	var flags []string
	cmd.NonInheritedFlags().VisitAll(func(f *pflag.Flag) {
		if cmd.PersistentFlags().Lookup(f.Name) == nil && f.Name != "help" && !f.Hidden {
			flags = append(flags, "`--"+f.Name+"`: "+f.Usage+shownDefault(f))
		}
	})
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
