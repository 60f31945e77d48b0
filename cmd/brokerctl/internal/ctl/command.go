package ctl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
)

// Verb describes a command. Verbs are constant: App.verb builds a cobra command from one for each
// command line.
type Verb struct {
	Use, Short, Long, Example string
	Aliases                   []string
	Args                      cobra.PositionalArgs // nil for none
	Flags                     func(*pflag.FlagSet)
	Run                       func(*Call) error
	Complete                  completer
	Columns                   []string // of a list, for the help
	Changes                   bool     // the list is of what the command has changed
	Offline                   bool     // the command connects to no node
	Verbs                     []Verb   // the subcommands of a noun

	// Subject is the kind of object that the command acts on, such as "queue". If it is set, the
	// command accepts the object's name as --name or as the first argument, and run finds it in
	// Call.name. The name is required unless optional is set.
	Subject  string
	Optional bool

	// Question, if set, must be confirmed first. It formats the name %[1], vhost %[2] and target %[3].
	Question string
	// Removes, if set, is the kind of PreviewRemovalRequest that describes the command. The command then
	// has --dry-run, and shows the preview before its Question.
	Removes string
}

// verb builds the cobra command for v and its subcommands.
func (a *App) verb(v Verb) *cobra.Command {
	cmd := &cobra.Command{Use: v.Use, Short: v.Short, Long: v.describe(), Example: Indent(v.Example), Aliases: v.Aliases, Args: v.Args}
	if cmd.Args == nil {
		cmd.Args = NoArguments
	}
	for _, sub := range v.Verbs {
		cmd.AddCommand(a.verb(sub))
	}
	if v.Run == nil {
		cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		return cmd
	}
	runner := a.Connected
	if v.Offline {
		runner = a.offline
	}
	cmd.RunE = runner(v.execute)
	cmd.Flags().SortFlags = false
	if v.Subject != "" {
		nameFlag(cmd.Flags(), v.Subject)
	}
	if v.Flags != nil {
		v.Flags(cmd.Flags())
	}
	if v.Removes != "" {
		dryRunFlag(cmd.Flags())
	}
	if v.sortable() {
		cmd.Flags().String("sort-by", "", "column to sort by")
	}
	noteRepeats(cmd.Flags())
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	if v.Complete != nil {
		cmd.ValidArgsFunction = firstArgument(a.completion(runner, v.Complete))
	}
	return cmd
}

// execute reads the name of v's subject, and runs v.
func (v Verb) execute(c *Call) (err error) {
	if err := c.checkFilters(v); err != nil {
		return err
	}
	if c.Bool("all-vhosts") && c.Changed("vhost") {
		return Usagef("--vhost and --all-vhosts are both given; use one")
	}
	c.warnOfTargets()
	if v.Subject != "" {
		if c.name, err = c.flagOrArgument("name"); err != nil {
			return err
		}
		if c.name == "" && !v.Optional {
			return Usagef("name the %s: %s NAME", v.Subject, c.Cmd.CommandPath())
		}
	}
	if v.Removes != "" && c.Bool("dry-run") {
		return c.showDryRun(c.previewRemoval(v.Removes))
	}
	if v.Removes != "" && !c.Yes && Terminal(c.Cmd.InOrStdin()) {
		foreseen, _ := c.previewRemoval(v.Removes) // see tellEffects
		c.tellEffects(foreseen, false)
	}
	if v.Question != "" {
		if err := c.confirm(v.Question, c.name, c.VHost, c.Target); err != nil {
			return err
		}
	}
	return v.Run(c)
}

// describe is the long help: what the command does, and the columns of its list.
func (v Verb) describe() string {
	if len(v.Columns) == 0 {
		return v.Long
	}
	text, line := cmp.Or(v.Long, v.Short+".")+"\n\n", "Columns:"
	for word := range strings.FieldsSeq(strings.Join(v.Columns, ", ")) {
		if len(line)+1+len(word) > 120 {
			text, line = text+line+"\n", word
		} else {
			line += " " + word
		}
	}
	return text + line
}

// noun describes a command that only groups others. singular, unless empty, is its alias.
func noun(name, singular, short string, verbs ...Verb) Verb {
	return Verb{Use: name, Aliases: strings.Fields(singular), Short: short, Verbs: verbs}
}

// Single builds a top-level command. One that the command line does not name can only be listed or
// suggested, so it gets no flags and no subcommands, which are costly to build.
func (a *App) Single(v Verb) *cobra.Command {
	name, _, _ := strings.Cut(v.Use, " ")
	names := func(word string) bool { return word == name || slices.Contains(v.Aliases, word) }
	if len(a.Words) > 0 && !slices.ContainsFunc(a.Words, names) {
		return &cobra.Command{Use: v.Use, Short: v.Short, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	}
	cmd := a.verb(v)
	a.persistentFlags(cmd)
	return cmd
}

func Indent(s string) string {
	if s == "" {
		return ""
	}
	return "  " + strings.ReplaceAll(strings.TrimSpace(s), "\n", "\n  ")
}

// JoinWatch turns --watch 5s into --watch=5s, because pflag requires = for an optional value.
func JoinWatch(args []string) []string {
	var joined []string
	for i := 0; i < len(args); i++ {
		if args[i] == "--" {
			return append(joined, args[i:]...)
		}
		if args[i] == "--watch" && i+1 < len(args) && new(Duration).Set(args[i+1]) == nil {
			joined = append(joined, "--watch="+args[i+1])
			i++
			continue
		}
		joined = append(joined, args[i])
	}
	return joined
}

// Exit codes that commands without a connection use.
const (
	ExitFailure = client.ExitFailure
	ExitUsage   = client.ExitUsage
)

// UsageError marks err as a mistake in the command line.
func UsageError(err error) error { return &client.Problem{Code: ExitUsage, Err: err} }

func Usagef(format string, args ...any) error { return UsageError(fmt.Errorf(format, args...)) }

// NoArguments refuses all arguments, and suggests a subcommand if one was misspelt.
func NoArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if cmd.HasAvailableSubCommands() {
		return Usagef("%s has no command %q%s (see %s --help)", cmd.CommandPath(), args[0], suggestion(cmd, args[0]), cmd.CommandPath())
	}
	return Usagef("%s takes no arguments, but got %q", cmd.CommandPath(), args[0])
}

// suggestion names the command that was probably meant.
func suggestion(cmd *cobra.Command, arg string) string {
	cmd.SuggestionsMinimumDistance = 2
	if s := cmd.SuggestionsFor(arg); len(s) > 0 {
		return fmt.Sprintf("; did you mean %s?", s[0])
	}
	return ""
}

// AtMost returns a check for up to n arguments; names say what they are.
func AtMost(n int, names string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > n {
			return Usagef("%s takes %s, but got %q as well", cmd.CommandPath(), names, args[n])
		}
		return nil
	}
}
