package ctl

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/amqp/wire"
)

func TestJoinWatch(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"queues list --watch":             "queues list --watch",
		"queues list --watch 5s":          "queues list --watch=5s",
		"queues list --watch 2 -o json":   "queues list --watch=2 -o json",
		"queues show --watch orders":      "queues show --watch orders",
		"queues get -- --watch 5":         "queues get -- --watch 5",
		"--watch=1s queues list --watch ": "--watch=1s queues list --watch",
	} {
		if got := strings.Join(JoinWatch(strings.Fields(in)), " "); got != want {
			t.Errorf("%s became %s, want %s", in, got, want)
		}
	}
}

func TestProperties(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ args, want string }{
		{"--property priority=256", "from 0 to 255"},
		{"--property timestamp=now", "timestamp is a time such as"},
		{"--property color=red", `no property "color"`},
		{"--property x", "is not k=v"},
		{"--header x", "neither name=value nor name:=JSON"},
		{"--body a --body-file b", "more than once"},
		{"--exchange e", "both given"},
	} {
		a := &App{}
		cmd := a.verb(queuesPublish)
		a.GlobalFlags(cmd.Flags())
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			return runPublish(&Call{App: a, Cmd: cmd, Ctx: context.Background(), Args: args})
		}
		cmd.SetArgs(append([]string{"orders"}, strings.Fields(c.args)...))
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		if err := cmd.Execute(); err == nil || client.ExitCode(err) != ExitUsage || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.args, err, c.want)
		}
	}
}

// TestConfirmation shows that nothing is destroyed without a terminal to ask on or --yes.
func TestConfirmation(t *testing.T) {
	t.Parallel()
	cmd := &cobra.Command{}
	cmd.SetIn(strings.NewReader("y\n"))
	c := &Call{App: &App{}, Cmd: cmd}
	if err := c.confirm("Delete queue %q", "a\x1b[2Jb"); client.ExitCode(err) != ExitUsage || !strings.Contains(err.Error(), `delete queue "a\x1b[2Jb": give --yes`) {
		t.Errorf("no terminal: %v", err)
	}
	c.Yes = true
	if err := c.confirm("Delete"); err != nil {
		t.Errorf("--yes: %v", err)
	}
}

func TestClusterAddress(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"rabbit@one": "one:25672", "one": "one:25672", "one:1": "one:1", "hare@one:1": "one:1", "rabbit@::1": "[::1]:25672"} {
		if got := ClusterAddress(name, "two:25672"); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestDuration(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]time.Duration{"30": 30 * time.Second, "0.5": 500 * time.Millisecond, "1m30s": 90 * time.Second} {
		var d Duration
		if err := d.Set(in); err != nil || time.Duration(d) != want {
			t.Errorf("%s: %v, %v, want %v", in, time.Duration(d), err, want)
		}
	}
}

func TestArgument(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]wire.Value{"7": wire.Int64(7), "true": wire.Bool(true), "false": wire.Bool(false), "lazy": wire.String("lazy")} {
		if got := argument(in); !got.Equal(want) {
			t.Errorf("%s: %+v, want %+v", in, got, want)
		}
	}
}
