package main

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
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitFlags adds the flags of rabbitmqctl that the others do not have.
func (a *app) rabbitFlags(fs *pflag.FlagSet) {
	fs.StringP("node", "n", "", "node of the cluster that the command is about, such as node1 or rabbit@node1 (the one that is asked)")
	fs.BoolP("longnames", "l", false, "accepted and ignored: names are what they are")
	fs.BoolP("quiet", "q", false, "print no messages beside the result")
	fs.BoolP("silent", "s", false, "print neither messages nor names of columns")
	fs.Bool("no-table-headers", false, "print no names of columns")
	fs.String("formatter", "", "table (tab-separated), json, csv or pretty_table")
	fs.VarP(&a.timeout, "seconds", "t", "as --timeout")
	rabbitIgnored(fs)
	for _, name := range []string{"node", "longnames", "quiet", "silent", "no-table-headers", "formatter", "seconds"} {
		fs.Lookup(name).Hidden = true
	}
}

// rabbit builds a command with a name of rabbitmqctl. It never asks for confirmation, as scripts
// expect.
func (a *app) rabbit(v verb) *cobra.Command {
	return a.single(verb{use: v.use, short: v.short, example: v.example, args: v.args, flags: func(fs *pflag.FlagSet) {
		a.rabbitFlags(fs)
		for _, name := range []string{"node", "quiet", "silent", "no-table-headers", "formatter"} {
			fs.Lookup(name).Hidden = false
		}
		fs.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
			return pflag.NormalizedName(strings.ReplaceAll(name, "_", "-"))
		})
		if v.flags != nil {
			v.flags(fs)
		}
	}, run: func(c *call) error {
		c.yes = true
		if err := c.rabbitFormat(); err != nil {
			return err
		}
		if err := c.rabbitNode(); err != nil {
			return err
		}
		return v.run(c)
	}})
}

// rabbitNode finds the node of --node; without one, the command is about the node that is asked.
func (c *call) rabbitNode() (err error) {
	if name := c.text("node"); name != "" {
		c.node, err = c.nodeNamed(name)
	}
	return err
}

// nodeNamed resolves a node name, which may have RabbitMQ's form.
func (c *call) nodeNamed(name string) (string, error) {
	nodes, err := c.members()
	if err != nil {
		return "", err
	}
	if n := findNode(nodes, name); n != nil {
		return n.GetName(), nil
	}
	var known []string
	for _, n := range nodes {
		if n.GetAsked() && c.ofThisMachine(name) {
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
func (c *call) ofThisMachine(name string) bool {
	if name == "rabbit" {
		return true
	}
	_, host, named := strings.Cut(name, "@")
	own, err := os.Hostname()
	return named && c.target.Local() && (host == "localhost" || err == nil && sameHost(own, host))
}

// rabbitFormat chooses the format: --formatter, or --output, or tab-separated.
func (c *call) rabbitFormat() error {
	switch f := c.text("formatter"); f {
	case "":
		if !c.changed("output") {
			c.format = output.TSV
		}
	case "table", "tsv":
		c.format = output.TSV
	case "pretty_table":
		c.format = output.Table
	case "json", "csv":
		c.format = output.Format(f)
	default:
		return usagef("--formatter %q is none of table, pretty_table, json and csv", f)
	}
	if c.bool("silent") || c.bool("no-table-headers") {
		c.noHeaders = true
	}
	return nil
}

// say prints what rabbitmqctl says before it works, such as "Listing users ...".
func (c *call) say(format string, args ...any) error {
	if format == "" || c.bool("quiet") || c.bool("silent") || c.format != output.TSV {
		return nil
	}
	return c.println(output.Clean(fmt.Sprintf(format, args...)))
}

// tell prints a one-sentence result, which --quiet does not suppress.
func (c *call) tell(format string, args ...any) error {
	text := output.Clean(fmt.Sprintf(format, args...))
	switch {
	case c.format == output.JSON:
		return c.show(output.Object{{Name: "message", Value: text}})
	case c.bool("silent"):
		return nil
	}
	return c.println(text)
}

// need checks that there is one argument for each name.
func (c *call) need(names ...string) error {
	if len(c.args) != len(names) {
		return usagef("%s needs %s, but got %d arguments", c.cmd.CommandPath(), strings.Join(names, " "), len(c.args))
	}
	return nil
}

// rabbitList prints a list with the columns that are named as arguments, or the defaults.
func rabbitList[T any](c *call, columns output.Columns[T], defaults []string, fetch fetcher[T], heading string, args ...any) error {
	if err := c.say(heading, args...); err != nil {
		return err
	}
	names := defaults
	if len(c.args) > 0 {
		names = nil
		for _, arg := range c.args {
			names = append(names, strings.FieldsFunc(arg, func(r rune) bool { return r == ',' || r == ' ' })...)
		}
	}
	if len(c.columns) == 0 {
		c.columns = names
	}
	if c.tool != "" {
		columns = rabbitValues(columns, c.format)
	}
	return list(c, columns, fetch)
}
