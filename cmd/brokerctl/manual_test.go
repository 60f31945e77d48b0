package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/test/kit/testmanual"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func checkout() fs.FS { return os.DirFS(filepath.Join(goldenDir, "../../../..")) }

func TestManualCommands(t *testing.T) {
	t.Parallel()
	root := func(args []string) *cobra.Command { return rootCommand("", false, args...) }
	testmanual.CheckCommands(t, checkout(), "brokerctl", root)
	for _, wrong := range []string{
		"Run `brokerctl\nqueues lsit`.", "    until brokerctl health --locale; do\n", "`brokerctl queues show a b`",
		"```sh\necho | brokerctl queues peek 'a|b' \\\n  --count many\n```",
	} {
		if calls := testmanual.Commands(wrong, "brokerctl"); len(calls) != 1 || testmanual.Parse(root(calls[0]), calls[0]) == nil {
			t.Errorf("the mistake in %q was not found: %q", wrong, calls)
		}
	}
}

// TestRetriesManual follows the guide to retries, and waits for the output that it shows.
func TestRetriesManual(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := newNode(t, "node1")
	page := testmanual.Pages(t, checkout())["docs/retries.md"]
	steps := regexp.MustCompile("(?m)^(    brokerctl (?:.*\\\\\n)*.*\n)(?:\n```output\n([^`]*)```)?").FindAllStringSubmatch(page, -1)
	if len(steps) < 15 {
		t.Fatalf("found only %d commands", len(steps))
	}
	for _, step := range steps {
		switch args := testmanual.Commands(step[1], "brokerctl")[0]; {
		case args[1] == "get":
			for range 3 {
				testwait.Until(t, "a delivery", func() bool { return strings.Contains(n.must(t, args...), "shoes") })
			}
		case step[2] != "":
			testwait.Until(t, step[0], func() bool { return n.must(t, args...) == step[2] })
		default:
			n.must(t, args...)
		}
	}
}

// inCheckout gives the examples that a command line names their absolute paths.
func inCheckout(args []string) []string {
	for i, arg := range args {
		if strings.HasPrefix(arg, "examples/") {
			args[i] = filepath.Join(goldenDir, "../../../..", arg)
		}
	}
	return args
}

// TestReadmeStory types the README's first commands into three nodes, each through the one that
// it names.
func TestReadmeStory(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	story := regexp.MustCompile("(```sh\n[^`]*```)\n\n```output\n([^`]*)```").FindStringSubmatch(testmanual.Pages(t, checkout())["README.md"])
	if story == nil {
		t.Fatal("the README has no commands with their output")
	}
	nodes, _ := startNodes(t, "node1", "node2", "node3")
	calls := testmanual.Commands(story[1], "brokerctl")
	if len(calls) != len(nodes) {
		t.Fatalf("found %q, want a command for each node", calls)
	}
	var out string
	for i, args := range calls {
		if args[0] != "--data-dir" || args[1] != "brokerd-dev/"+nodes[i].name {
			t.Fatalf("%q does not go through %s of brokerd dev", args, nodes[i].name)
		}
		out = nodes[i].must(t, inCheckout(args[2:])...)
	}
	if out != story[2] {
		t.Errorf("got\n%swant\n%s", out, story[2])
	}
}
