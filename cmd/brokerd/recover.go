package main

import (
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/node"
)

func recoverCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Make this node a cluster of its own when a majority of its cluster is lost for ever",
		Long: "recover makes the node of a data directory, which must not run, a cluster of its own. It keeps its queues with their messages, users\n" +
			"and all else, and can make changes again. Use it on one node only, and only if so many others are lost for ever that there will be no\n" +
			"majority again: the cluster takes none of them back but with an empty data directory.",
		Example: "  brokerd recover --config /etc/brokerd/brokerd.yaml --data-dir /var/lib/brokerd --yes",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, _, err := loadConfig(cmd.Flags())
			if err != nil {
				return err
			}
			if !yes {
				return &usageError{fmt.Sprintf("recover separates the node in %s from its cluster for good: give --yes if the majority of that is lost for ever",
					cfg.DataDir)}
			}
			lost, err := node.Recover(cfg, slog.New(slog.DiscardHandler))
			if err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			fmt.Fprintln(out, "The node is a cluster of its own now. Start it, and remove the nodes that are lost, so that their queues can be declared anew:")
			for _, l := range lost {
				fmt.Fprintf(out, "    brokerctl cluster remove %s --force --yes    # led %d queues\n", l.Name, l.Queues)
			}
			_, err = fmt.Fprintln(out, "Then let other nodes join with empty data directories.")
			return err
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "the majority of the cluster is lost for ever")
	return cmd
}
