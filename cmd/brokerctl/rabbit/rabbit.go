package rabbit

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Flags adds the flags of rabbitmqctl that the others do not have.
func Flags(a *ctl.App, fs *pflag.FlagSet) {
	fs.StringP("node", "n", "", "node of the cluster that the command is about, such as node1 or rabbit@node1 (the one that is asked)")
	fs.BoolP("longnames", "l", false, "accepted and ignored: names are what they are")
	fs.BoolP("quiet", "q", false, "print no messages beside the result")
	fs.BoolP("silent", "s", false, "print neither messages nor names of columns")
	fs.Bool("no-table-headers", false, "print no names of columns")
	fs.String("formatter", "", "table (tab-separated), json, csv or pretty_table")
	fs.VarP(&a.Timeout, "seconds", "t", "as --timeout")
	fs.String("erlang-cookie", "", "cookie for a --node on another machine")
	rabbitIgnored(fs)
	for _, name := range []string{"node", "longnames", "quiet", "silent", "no-table-headers", "formatter", "seconds", "erlang-cookie"} {
		fs.Lookup(name).Hidden = true
	}
}

// command builds a command with a name of rabbitmqctl. It never asks for confirmation, as scripts
// expect.
func command(a *ctl.App, v ctl.Verb) *cobra.Command {
	return a.Single(ctl.Verb{Use: v.Use, Short: v.Short, Example: v.Example, Args: v.Args, Flags: func(fs *pflag.FlagSet) {
		Flags(a, fs)
		for _, name := range []string{"node", "quiet", "silent", "no-table-headers", "formatter"} {
			fs.Lookup(name).Hidden = false
		}
		fs.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
			return pflag.NormalizedName(strings.ReplaceAll(name, "_", "-"))
		})
		if v.Flags != nil {
			v.Flags(fs)
		}
	}, Run: func(c *ctl.Call) error {
		c.Yes = true
		if err := rabbitFormat(c); err != nil {
			return err
		}
		if err := rabbitNode(c); err != nil {
			return err
		}
		return answered(c, nodeName, v.Run)
	}})
}

// rabbitNode finds the node of --node; without one, the command is about the node that is asked.
func rabbitNode(c *ctl.Call) (err error) {
	if name := c.Text("node"); name != "" && c.Target.Tunnel == nil {
		c.Node, err = nodeNamed(c, name)
	}
	return err
}

// nodeNamed resolves a node name, which may have RabbitMQ's form.
func nodeNamed(c *ctl.Call, name string) (string, error) {
	nodes, err := c.Members()
	if err != nil {
		return "", err
	}
	if n := findNode(nodes, name); n != nil {
		return n.GetName(), nil
	}
	var known []string
	for _, n := range nodes {
		if n.GetAsked() && ofThisMachine(c, name) {
			return n.GetName(), nil
		}
		known = append(known, n.GetName())
	}
	return "", client.Problemf(client.ExitNoNode, "there is no node %q in the cluster; there are %s", name, strings.Join(known, ", "))
}

// findNode finds a node by name, ID or rabbit@HOST. HOST matches the node's name, which defaults to
// its host name, or else its address. The domain is optional if the match is unique.
func findNode(nodes []*adminv1.Node, name string) *adminv1.Node {
	_, host, _ := strings.Cut(name, "@")
	for _, matches := range []func(*adminv1.Node) bool{
		func(n *adminv1.Node) bool { return n.GetName() == name || n.GetId() == name },
		func(n *adminv1.Node) bool { return n.GetName() == host || n.GetId() == host },
		func(n *adminv1.Node) bool { return sameHost(n.GetName(), host) },
		func(n *adminv1.Node) bool {
			at, _, _ := net.SplitHostPort(n.GetAddress())
			return sameHost(at, host)
		},
	} {
		found := slices.DeleteFunc(slices.Clone(nodes), func(n *adminv1.Node) bool { return !matches(n) })
		if len(found) == 1 {
			return found[0]
		}
	}
	return nil
}

// sameHost compares names of hosts, of which one may lack its domain.
func sameHost(a, b string) bool {
	if a == "" || b == "" || net.ParseIP(a) != nil || net.ParseIP(b) != nil {
		return a != "" && a == b
	}
	short, _, qualified := strings.Cut(a, ".")
	other, _, full := strings.Cut(b, ".")
	return strings.EqualFold(a, b) || !(qualified && full) && strings.EqualFold(short, other)
}

// ofThisMachine reports whether name is RabbitMQ's name for the local node that brokerctl is
// connected to. RabbitMQ's tools add the host to a bare name.
func ofThisMachine(c *ctl.Call, name string) bool {
	if name == "rabbit" {
		return true
	}
	_, host, named := strings.Cut(name, "@")
	own, err := os.Hostname()
	return named && c.Target.Local() && (host == "localhost" || err == nil && sameHost(own, host))
}

// rabbitFormat chooses the format: --formatter, or --output, or tab-separated.
func rabbitFormat(c *ctl.Call) error {
	switch f := c.Text("formatter"); f {
	case "":
		if !c.Changed("output") {
			c.Format = output.TSV
		}
	case "table", "tsv":
		c.Format = output.TSV
	case "pretty_table":
		c.Format = output.Table
	case "json", "csv":
		c.Format = output.Format(f)
	default:
		return ctl.Usagef("--formatter %q is none of table, pretty_table, json and csv", f)
	}
	if c.Bool("silent") || c.Bool("no-table-headers") {
		c.NoHeaders = true
	}
	return nil
}

// say prints what rabbitmqctl says before it works, such as "Listing users ...".
func say(c *ctl.Call, format string, args ...any) error {
	if format == "" || c.Bool("quiet") || c.Bool("silent") || c.Format != output.TSV {
		return nil
	}
	return c.Println(output.Clean(fmt.Sprintf(format, args...)))
}

// tell prints a one-sentence result, which --quiet does not suppress.
func tell(c *ctl.Call, format string, args ...any) error {
	text := output.Clean(fmt.Sprintf(format, args...))
	switch {
	case c.Format == output.JSON:
		return c.Show(output.Object{{Name: "message", Value: text}})
	case c.Bool("silent"):
		return nil
	}
	return c.Println(text)
}

// rabbitList prints a list with the columns that are named as arguments, or the defaults.
func rabbitList[T any](c *ctl.Call, columns output.Columns[T], defaults []string, fetch ctl.Fetcher[T], heading string, args ...any) error {
	if err := say(c, heading, args...); err != nil {
		return err
	}
	names := defaults
	if len(c.Args) > 0 {
		names = nil
		for _, arg := range c.Args {
			names = append(names, strings.FieldsFunc(arg, func(r rune) bool { return r == ',' || r == ' ' })...)
		}
	}
	if len(c.Columns) == 0 {
		c.Columns = names
	}
	if c.Tool != "" {
		columns = rabbitValues(columns, c.Format)
	}
	return ctl.List(c, columns, fetch)
}
