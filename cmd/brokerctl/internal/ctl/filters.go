package ctl

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// single is a flag that refuses a second value, where pflag would silently keep the last.
type single struct {
	pflag.Value
	flag *pflag.Flag
}

func (s single) Set(value string) error {
	if s.flag.Changed && value != s.String() {
		return fmt.Errorf("it is already %q, and takes one value; run the command once for each", s.String())
	}
	return s.Value.Set(value)
}

// isFilter reports whether a flag narrows what its command acts on. The help of each says so.
func isFilter(f *pflag.Flag) bool {
	return f.Value.Type() == "string" && strings.HasPrefix(strings.TrimPrefix(f.Usage, "the "), "only ")
}

// refuseRepeats makes the flags that choose objects take one value.
func refuseRepeats(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		if isFilter(f) || f.Value.Type() == "string" && (f.Name == "name" || f.Name == "to" || f.Name == "queue") {
			f.Value = single{f.Value, f}
		}
	})
}

// refuseEmptyFilters keeps a filter without a value, such as an unset variable of a script, from
// selecting more for a change than was meant.
func (c *Call) refuseEmptyFilters() (err error) {
	c.Cmd.Flags().Visit(func(f *pflag.Flag) {
		if (isFilter(f) || f.Name == "vhost") && f.Value.String() == "" {
			err = emptyFilter(f.Name)
		}
	})
	return err
}

func emptyFilter(flag string) error {
	return Usagef("--%s is empty, and would match everything; give a value or leave it out", flag)
}
