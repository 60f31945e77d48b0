package ctl

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// harmless has patterns for the commands, other than lists, in which an empty filter or --vhost
// cannot widen a change: they only read, or they are about no virtual host.
var harmless = []string{
	"*status", "* show", "* explain", "top", "support", "policies effective", "queues books", "delayed count",
	"definitions export", "definitions diff", "backup create", "backup verify", "migrate plan",
	"users *", "vhosts *", "nodes *", "auth *", "upgrade *",
	"cluster join", "cluster leave", "cluster remove", "cluster transfer-leader",

	"list*", "check_*", "await_*", "is_*", "log_tail*", "ping", "wait", "peek", "report", "alarms", "environment",
	"node_health_check", "memory_breakdown", "server_version", "export_definitions",
	"*_user", "*_password", "set_user_*", "add_vhost",
}

// after04 has patterns for the commands with filters that no script for 0.4.0 can contain.
var after04 = []string{"undo *", "losses*", "standby *"}

// isOneOf reports whether the command, without the name of the program, matches a pattern.
func (c *Call) isOneOf(patterns []string) bool {
	_, command, _ := strings.Cut(c.Cmd.CommandPath(), " ")
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := path.Match(pattern, command) // the patterns are constant
		return matches
	})
}

// single is a flag that notes a second value, where pflag would silently keep the last.
type single struct {
	pflag.Value
	flag     *pflag.Flag
	repeated bool
}

func (s *single) Set(value string) error {
	if s.flag.Changed && value != s.String() {
		s.repeated = true
	}
	return s.Value.Set(value)
}

// isFilter reports whether a flag narrows what its command acts on. The help of each says so.
func isFilter(f *pflag.Flag) bool {
	return strings.HasPrefix(strings.TrimPrefix(f.Usage, "the "), "only ")
}

// noteRepeats prepares the flags that choose objects for repeatedFilter.
func noteRepeats(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "string" && (isFilter(f) || slices.Contains([]string{"name", "to", "queue", "filename"}, f.Name)) {
			f.Value = &single{Value: f.Value, flag: f}
		}
	})
}

func (c *Call) repeatedFilter() (err error) {
	c.Cmd.Flags().Visit(func(f *pflag.Flag) {
		if s, ok := f.Value.(*single); ok && s.repeated {
			err = Usagef("--%s is repeated, but takes one value; run the command once for each", f.Name)
			if f.Name == "filename" { // a prune for each file would delete what the others have
				err = Usagef("-f is repeated, but takes one value; name a directory that holds the files")
			}
		}
	})
	return err
}

// emptyFilter finds a filter without a value, such as an unset variable of a script.
func (c *Call) emptyFilter() (err error) {
	c.Cmd.Flags().Visit(func(f *pflag.Flag) {
		empty := f.Value.String() == ""
		if f.Value.Type() == "stringArray" {
			empty = len(c.list(f.Name)) == 0 // pflag drops a sole empty value
		}
		if empty && (isFilter(f) || f.Name == "vhost") {
			err = Usagef("--%s is empty, and would match everything; give a value or leave it out", f.Name)
		}
	})
	return err
}

// checkFilters refuses a command line that may select other objects than were meant. Where a script
// for 0.4.0 may rely on it, it only warns.
func (c *Call) checkFilters(v Verb) error {
	empty := c.emptyFilter()
	isList := len(v.Columns) > 0 && !v.Changes
	switch {
	case empty == nil:
	case isList, v.Offline, c.isOneOf(harmless):
		empty = nil
	case c.Tool != "" && !c.isOneOf(after04): // RabbitMQ's tools take an empty pattern for all
		empty = nil
	case c.Bool("dry-run"):
		c.Warn("%v", empty)
		empty = nil
	case c.Bool("prune"):
		return empty // it would delete the queues of all other virtual hosts
	}
	doubt := cmp.Or(empty, c.repeatedFilter())
	if doubt == nil || c.isOneOf(after04) {
		return doubt
	}
	if !v.Offline {
		old, err := c.Like04()
		if !old {
			return cmp.Or(err, doubt)
		}
	}
	c.Warn("%v", doubt)
	return nil
}
