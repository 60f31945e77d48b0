package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/node"
)

func rejoinCommand() *cobra.Command {
	var yes, verbose bool
	cmd := &cobra.Command{
		Use:   "rejoin",
		Short: "Bring a node whose history has forked back into its cluster, with its messages",
		Long: "rejoin backs up the queues of a node that does not run, replaces its metadata and replicas with those of the cluster, and restores\n" +
			"the queues that the cluster never had or that only this node holds. It deletes nothing, and needs disk space for two more copies of the\n" +
			"node's messages. Give it the settings of the node, and use it only on a node that brokerctl doctor or its own log names as forked.",
		Example: "  brokerd rejoin --config /etc/brokerd/brokerd.yaml --data-dir /var/lib/brokerd --yes",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, _, err := loadConfig(cmd.Flags())
			if err != nil {
				return err
			}
			if !yes {
				return &usageError{fmt.Sprintf("rejoin replaces the metadata in %s with that of the other nodes: give --yes if this node has forked from them",
					cfg.DataDir)}
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			log, out := slog.New(slog.DiscardHandler), cmd.OutOrStdout()
			if verbose {
				log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			}
			r, err := node.Rejoin(ctx, cfg, log, func(line string) { fmt.Fprintln(out, line) })
			if err != nil && ctx.Err() != nil {
				return errors.New("rejoin was interrupted: run it again before you start the node")
			} else if err != nil {
				return err
			}
			return errors.Join(printRejoined(out, r), check.Err(r.Check))
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "this node is on the smaller side of a fork")
	cmd.Flags().BoolVar(&verbose, "verbose", false, "print the log of the node")
	return cmd
}

func printRejoined(out io.Writer, r *node.Rejoined) error {
	fmt.Fprintf(out, "The node is a member of its cluster again, with %d messages in %d queues. Start it.\n", r.Restored.Messages, r.Restored.Queues)
	list := func(title string, queues []*backup.Queue) {
		if len(queues) == 0 {
			return
		}
		fmt.Fprintln(out, title)
		for _, q := range queues {
			fmt.Fprintf(out, "    '%s' in vhost '%s': %d messages\n", q.Name, q.VHost, q.Messages)
		}
		fmt.Fprintf(out, "To get them in a virtual host of their own:\n    %s\n", r.RestoreCommand(queues[0].VHost))
	}
	list("The cluster has its own copy of these queues, which may lack some of the messages that this node had:", r.Left)
	list("The cluster has deleted these queues, or may have, so they are not restored:", r.Deleted)
	if r.OwnRoutes {
		fmt.Fprintf(out, "The cluster may lack bindings or policies of this node. Before you start it, add those that its dead letters and delayed\n"+
			"messages need:\n    %s\n", r.DiffCommand())
	}
	_, err := fmt.Fprintf(out, "Its former data and definitions are in %s. Delete that when you no longer need it.\n", r.Kept)
	return err
}
