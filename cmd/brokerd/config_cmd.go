package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/node"
)

// filesError is a configuration whose files a node cannot start with.
type filesError struct{ error }

func (e *filesError) Unwrap() error { return e.error }

func configCommand() *cobra.Command {
	group := &cobra.Command{
		Use:   "config",
		Short: "Check, print or convert the configuration",
		Args:  noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var names []string
			for _, c := range cmd.Commands() {
				names = append(names, c.Name())
			}
			return &usageError{fmt.Sprintf("%s needs a command: %s", cmd.CommandPath(), strings.Join(names, " or "))}
		},
	}
	group.AddCommand(
		convertCommand(),
		&cobra.Command{
			Use:   "check",
			Short: "Check the configuration and the files that it names, as brokerd would start with them",
			Args:  noArguments,
			RunE: func(cmd *cobra.Command, _ []string) error {
				cfg, notes, err := loadConfig(cmd.Flags())
				if err != nil {
					return err
				}
				for _, n := range notes {
					fmt.Fprintln(cmd.ErrOrStderr(), n)
				}
				if err := node.Check(cfg); err != nil {
					return &filesError{err}
				}
				_, err = fmt.Fprintln(cmd.OutOrStdout(), "configuration is valid")
				return err
			},
		},
		&cobra.Command{
			Use:   "print",
			Short: "Print the effective configuration as YAML, with the source of each value",
			Args:  noArguments,
			RunE: func(cmd *cobra.Command, _ []string) error {
				cfg, _, err := loadConfig(cmd.Flags())
				if err != nil {
					return err
				}
				return cfg.WriteYAML(cmd.OutOrStdout())
			},
		},
	)
	return group
}
