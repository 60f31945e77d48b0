package main

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// verb describes a command. Verbs are constant: [app.verb] builds a cobra command from one for each
// command line.
type verb struct {
	use, short, long, example string
	aliases                   []string
	args                      cobra.PositionalArgs // nil for none
	flags                     func(*pflag.FlagSet)
	run                       func(*call) error
	complete                  completer
	columns                   []string // of a list, for the help
	offline                   bool     // the command connects to no node
	verbs                     []verb   // the subcommands of a noun

	// subject is the kind of object that the command acts on, such as "queue". If it is set, the
	// command accepts the object's name as --name or as the first argument, and run finds it in
	// call.name. The name is required unless optional is set.
	subject  string
	optional bool
}

// verb builds the cobra command for v and its subcommands.
func (a *app) verb(v verb) *cobra.Command {
	cmd := &cobra.Command{Use: v.use, Short: v.short, Long: v.describe(), Example: indent(v.example), Aliases: v.aliases, Args: v.args}
	if cmd.Args == nil {
		cmd.Args = noArguments
	}
	if len(v.verbs) > 0 {
		cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		for _, sub := range v.verbs {
			cmd.AddCommand(a.verb(sub))
		}
		return cmd
	}
	runner := a.connected
	if v.offline {
		runner = a.offline
	}
	cmd.RunE = runner(v.execute)
	cmd.Flags().SortFlags = false
	if v.subject != "" {
		nameFlag(cmd.Flags(), v.subject)
	}
	if v.flags != nil {
		v.flags(cmd.Flags())
	}
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	if v.complete != nil {
		cmd.ValidArgsFunction = firstArgument(a.completion(runner, v.complete))
	}
	return cmd
}

// execute reads the name of v's subject, and runs v.
func (v verb) execute(c *call) (err error) {
	if v.subject != "" {
		if c.name, err = c.flagOrArgument("name"); err != nil {
			return err
		}
		if c.name == "" && !v.optional {
			return usagef("name the %s: %s NAME", v.subject, c.cmd.CommandPath())
		}
	}
	return v.run(c)
}

// describe is the long help: what the command does, and the columns of its list.
func (v verb) describe() string {
	if len(v.columns) == 0 {
		return v.long
	}
	text, line := cmp.Or(v.long, v.short+".")+"\n\n", "Columns:"
	for word := range strings.FieldsSeq(strings.Join(v.columns, ", ")) {
		if len(line)+1+len(word) > 120 {
			text, line = text+line+"\n", word
		} else {
			line += " " + word
		}
	}
	return text + line
}

// noun describes a command that only groups others. singular, unless empty, is its alias.
func noun(name, singular, short string, verbs ...verb) verb {
	return verb{use: name, aliases: strings.Fields(singular), short: short, verbs: verbs}
}

// single builds a top-level command.
func (a *app) single(v verb) *cobra.Command {
	cmd := a.verb(v)
	a.persistentFlags(cmd)
	return cmd
}

func indent(s string) string {
	if s == "" {
		return ""
	}
	return "  " + strings.ReplaceAll(strings.TrimSpace(s), "\n", "\n  ")
}

// joinWatch turns --watch 5s into --watch=5s, because pflag requires = for an optional value.
func joinWatch(args []string) []string {
	var joined []string
	for i := 0; i < len(args); i++ {
		if args[i] == "--" {
			return append(joined, args[i:]...)
		}
		if args[i] == "--watch" && i+1 < len(args) && new(duration).Set(args[i+1]) == nil {
			joined = append(joined, "--watch="+args[i+1])
			i++
			continue
		}
		joined = append(joined, args[i])
	}
	return joined
}
