package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/features"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitDiagnostics are the commands that RabbitMQ has in rabbitmq-diagnostics and rabbitmq-queues.
func (a *app) rabbitDiagnostics() []*cobra.Command {
	return []*cobra.Command{
		a.ofNode("listeners", "nodes show", "Asking the node for its listeners ...", func(c *call, s *adminv1.GetNodeStatusResponse) error {
			return rabbitList(c, listenerColumns, listenerColumns.Names(), onePage(s.GetListeners()), "")
		}),
		a.versionOfTool(),
		a.checkPortListener(),
		a.checkPortConnectivity(),
		a.messageSizeStats(),
		a.ofNode("list_node_auth_attempt_stats", "logins since the start or the last reset", "Listing authentication attempts ...",
			func(c *call, s *adminv1.GetNodeStatusResponse) error {
				return rabbitList(c, loginColumns, loginColumns.Names(), onePage(s.GetLogins()), "")
			}),
		a.change("reset_node_auth_attempt_metrics", "count the node's logins from 0 again", "brokerctl reset_node_auth_attempt_metrics",
			"Resetting the counts of authentication attempts ...", nil, func(c *call) error {
				_, err := c.nodes().ResetLogins(c.ctx, &adminv1.ResetLoginsRequest{Node: c.node})
				return err
			}),
		a.change("clear_auth_backend_cache", "auth clear-cache", "brokerctl clear_auth_backend_cache",
			"Clearing the cache of the authentication backends ...", nil, (*call).clearLoginCache),
		a.listMatchingPolicies(),
		a.checkCertificates(),
		a.ofNode("memory_breakdown", "status", "Reporting memory breakdown of the node ...", func(c *call, s *adminv1.GetNodeStatusResponse) error {
			u := s.GetUsage()
			used, messages := u.GetMemoryUsedBytes(), min(u.GetMessageMemoryBytes(), u.GetMemoryUsedBytes())
			shares, rest := []share{{"messages", messages, used}}, used-messages
			for _, use := range slices.Sorted(maps.Keys(u.GetInputMemoryBytes())) {
				n := min(u.GetInputMemoryBytes()[use], rest)
				shares, rest = append(shares, share{use, n, used}), rest-n
			}
			return rabbitList(c, shareColumns, shareColumns.Names(), onePage(append(shares, share{"other", rest, used})), "")
		}, ignoredOptions("unit")),
		a.ofNode("server_version", "status", "Asking the node for its version ...", func(c *call, s *adminv1.GetNodeStatusResponse) error {
			release := s.GetNode().GetRelease()
			if c.tool != "" {
				release = rabbitVersion
			}
			_, err := fmt.Fprintln(c.out, release)
			return err
		}),
		a.ofNode("tls_versions", "nodes environment", "Listing the TLS versions of the node ...", func(c *call, _ *adminv1.GetNodeStatusResponse) error {
			oldest, err := c.setting("amqp.tls.min_version")
			if err == nil && oldest != "1.3" {
				_, err = fmt.Fprintln(c.out, "tlsv1.2")
			}
			if err == nil {
				_, err = fmt.Fprintln(c.out, "tlsv1.3")
			}
			return err
		}),
		a.change("metadata_store_status", "cluster status", "brokerctl metadata_store_status", "Status of the metadata on all nodes ...", nil, func(c *call) error {
			nodes, err := c.members()
			if err != nil {
				return err
			}
			return rabbitList(c, raftColumns, raftColumns.Names(), onePage(nodes), "")
		}),
		a.change("list_feature_flags", "those of RabbitMQ whose features every node has", "brokerctl list_feature_flags", "Listing feature flags ...", nil, func(c *call) error {
			columns := output.Columns[string]{{Name: "name", Get: func(name string) any { return name }}, {Name: "state", Get: func(string) any { return "enabled" }}}
			return rabbitList(c, columns, columns.Names(), onePage(features.Flags), "")
		}),
		a.logTail("log_tail", "logs --local", "brokerctl log_tail -N 5", false),
		a.logTail("log_tail_stream", "logs --local --follow", "brokerctl log_tail_stream --duration 0.1", true),
		a.consumeEvents(),
		a.peekAt(),
		a.change("report", "status of all nodes, configuration, lists", "brokerctl report", "Reporting server status ...", nil,
			(*call).report),
	}
}

// ofNode makes a command about the status of a node.
func (a *app) ofNode(name, short, heading string, run func(*call, *adminv1.GetNodeStatusResponse) error,
	flags ...func(*pflag.FlagSet)) *cobra.Command {
	return a.change(name, short, "brokerctl "+name, heading, nil, func(c *call) error {
		s, err := c.nodeStatus(c.node)
		if err != nil {
			return err
		}
		return run(c, s)
	}, flags...)
}

// versionOfTool prints the version of brokerctl, or of the RabbitMQ tool that it imitates.
func (a *app) versionOfTool() *cobra.Command {
	cmd := a.rabbit(verb{use: "version", short: "--version", example: "brokerctl version"})
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		text := "brokerctl " + versionText()
		if a.tool != "" {
			text = rabbitVersion
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
		return writeProblem(err)
	}
	return cmd
}

// onePage returns a fetcher for items that are already known.
func onePage[T any](items []T) fetcher[T] {
	return func(string) (page[T], error) { return page[T]{items: items}, nil }
}

// purposes describe the listeners that are not for clients.
var purposes = map[string]string{"admin": "admin API", "metrics": "metrics for Prometheus", "http": "metrics and health over HTTP",
	"cluster": "inter-node communication"}

func purposeOf(listener string) string {
	k, ok := ports.Named(listener)
	if ok && listener == k.TLSName {
		return k.Purpose + " over TLS"
	}
	return cmp.Or(k.Purpose, purposes[listener])
}

var listenerColumns = output.Columns[*adminv1.Listener]{
	{Name: "interface", Get: func(l *adminv1.Listener) any { host, _ := hostPort(l); return host }},
	{Name: "port", Get: func(l *adminv1.Listener) any { _, port := hostPort(l); return port }},
	{Name: "protocol", Get: func(l *adminv1.Listener) any { return l.GetProtocol() }},
	{Name: "purpose", Get: func(l *adminv1.Listener) any { return purposeOf(l.GetProtocol()) }},
}

// hostPort takes the address of a listener apart; a socket has a path and port 0.
func hostPort(l *adminv1.Listener) (host string, port int) {
	host, text, err := net.SplitHostPort(l.GetAddress())
	if err != nil {
		return l.GetAddress(), 0
	}
	port, _ = strconv.Atoi(text) // a listener has a number
	return host, port
}

func (a *app) checkPortListener() *cobra.Command {
	return a.change("check_port_listener", "does the node listen on the port?", "brokerctl check_port_listener PORT", "Asking the node if there is a listener on port %s ...", []string{"PORT"},
		func(c *call) error {
			s, err := c.nodeStatus(c.node)
			if err != nil {
				return err
			}
			for _, l := range s.GetListeners() {
				if _, port := hostPort(l); port != 0 && strconv.Itoa(port) == c.args[0] {
					return c.say("A listener for %s is on port %s", l.GetProtocol(), c.args[0])
				}
			}
			return client.Problemf(client.ExitUnavailable, "the node does not listen on port %s; brokerctl listeners shows where it does", c.args[0])
		})
}

func (a *app) checkPortConnectivity() *cobra.Command {
	host := ""
	return a.ofNode("check_port_connectivity", "connect to each listener of the node", "Testing TCP connections to all listeners of the node ...",
		func(c *call, s *adminv1.GetNodeStatusResponse) error {
			return c.connectToAll(s.GetListeners(), cmp.Or(host, "localhost"))
		},
		func(fs *pflag.FlagSet) {
			if a.tool != "" { // brokerctl's own --address names the admin listener
				fs.StringVarP(&host, "address", "a", "", "where to reach listeners that are open on all addresses (localhost)")
			}
		})
}

// connectTimeout bounds a connection to a listener.
const connectTimeout = 5 * time.Second

// connectToAll opens a TCP connection to each listener and closes it again.
func (c *call) connectToAll(listeners []*adminv1.Listener, anyHost string) error {
	var failed []string
	for _, l := range listeners {
		host, port := hostPort(l)
		if port == 0 {
			continue
		}
		if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
			host = anyHost // it listens on all addresses
		}
		dialer := net.Dialer{Timeout: connectTimeout}
		conn, err := dialer.DialContext(c.ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			failed = append(failed, fmt.Sprintf("%s: %v", l.GetProtocol(), err))
			continue
		}
		_ = conn.Close()
	}
	if len(failed) > 0 {
		return client.Problemf(client.ExitUnavailable, "cannot connect: %s", strings.Join(failed, "; "))
	}
	return c.say("Successfully connected to all listeners")
}

func (a *app) checkCertificates() *cobra.Command {
	units := map[string]int{"days": 1, "weeks": 7, "months": 30, "years": 365}
	return a.change("check_certificate_expiration", "do certificates of the node expire soon?", "brokerctl check_certificate_expiration --within 2 --unit weeks",
		"Checking certificates of the node ...", nil, func(c *call) error {
			days, ok := units[c.text("unit")]
			if !ok {
				return usagef("--unit %q is none of days, weeks, months and years", c.text("unit"))
			}
			s, err := c.nodeStatus(c.node)
			if err != nil {
				return err
			}
			limit := time.Now().AddDate(0, 0, days*int(min(c.number("within"), 100_000)))
			var soon []string
			for _, x := range s.GetCertificates() {
				if x.GetExpires().AsTime().Before(limit) {
					soon = append(soon, fmt.Sprintf("%s (%s) on %s", x.GetListener(), x.GetSubject(), x.GetExpires().AsTime().Format(time.DateOnly)))
				}
			}
			if len(soon) > 0 {
				return client.Problemf(client.ExitUnavailable, "certificates expire: %s", strings.Join(soon, "; "))
			}
			return c.say("No certificate expires within %d %s", c.number("within"), c.text("unit"))
		}, func(fs *pflag.FlagSet) {
			fs.Uint64("within", 4, "how soon")
			fs.String("unit", "weeks", "days, weeks, months or years")
		})
}

// share is a part of the memory.
type share struct {
	category  string
	bytes, of uint64
}

var shareColumns = output.Columns[share]{
	{Name: "category", Get: func(s share) any { return s.category }},
	{Name: "bytes", Get: func(s share) any { return s.bytes }},
	{Name: "percentage", Get: func(s share) any { return float64(s.bytes*1000/max(s.of, 1)) / 10 }},
}

var loginColumns = output.Columns[*adminv1.LoginCounts]{
	{Name: "protocol", Get: func(l *adminv1.LoginCounts) any { return l.GetProtocol() }},
	{Name: "auth_attempts", Get: func(l *adminv1.LoginCounts) any { return l.GetAccepted() + l.GetRefused() }},
	{Name: "auth_attempts_failed", Get: func(l *adminv1.LoginCounts) any { return l.GetRefused() }},
	{Name: "auth_attempts_succeeded", Get: func(l *adminv1.LoginCounts) any { return l.GetAccepted() }},
}

var raftColumns = output.Columns[*adminv1.Node]{
	{Name: "node_name", Get: func(n *adminv1.Node) any { return n.GetName() }},
	{Name: "raft_state", Get: func(n *adminv1.Node) any {
		if n.GetLeader() {
			return "leader"
		}
		return "follower"
	}},
	{Name: "membership", Get: func(n *adminv1.Node) any {
		if n.GetVoter() {
			return "voter"
		}
		return "non_voter"
	}},
	{Name: "state", Get: func(n *adminv1.Node) any { return enum(n.GetState().String(), "NODE_STATE_") }},
}

// secondsFlag adds --duration, in seconds as everywhere in RabbitMQ's tools.
func secondsFlag(fs *pflag.FlagSet) {
	fs.VarP(new(duration), "duration", "d", "end after this time (never)")
	fs.Lookup("duration").DefValue = ""
}

func (a *app) logTail(name, short, example string, on bool) *cobra.Command {
	return a.change(name, short, example, "", nil, func(c *call) error {
		c.noHeaders = true
		r := &adminv1.WatchLogsRequest{NoFollow: !on, LocalOnly: c.node == ""}
		if !on {
			tail, err := c.bounded("number", 1000)
			if err != nil {
				return err
			}
			r.Tail = tail
		}
		return follow(c, logColumns, c.watches().WatchLogs, r, func(l *adminv1.WatchLogsResponse) bool {
			return c.node == "" || l.GetNode() == c.node
		})
	}, func(fs *pflag.FlagSet) {
		if on {
			secondsFlag(fs)
		} else {
			fs.Uint64P("number", "N", 50, "lines, at most 1000")
		}
	})
}

func (a *app) consumeEvents() *cobra.Command {
	return a.change("consume_event_stream", "events", "brokerctl consume_event_stream --pattern 'queue.*' --duration 0.1", "", nil, func(c *call) error {
		if !c.changed("output") && c.text("formatter") == "" {
			c.format = output.JSON
		}
		return follow(c, eventColumns, c.watches().WatchEvents, &adminv1.WatchEventsRequest{Patterns: []string{c.text("pattern")}}, nil)
	}, secondsFlag, func(fs *pflag.FlagSet) { fs.String("pattern", "#", "names of events, as of a topic exchange") })
}

func (a *app) peekAt() *cobra.Command {
	return a.change("peek", "queues peek", "brokerctl peek orders 1", "Peeking at queue %s at position %s ...", []string{"QUEUE", "POSITION"}, func(c *call) error {
		position, err := strconv.ParseUint(c.args[1], 10, 32)
		if err != nil || position < 1 || position > 1000 {
			return client.Problemf(client.ExitData, "position %q is not from 1 to 1000; brokerctl queues peek --from OFFSET looks further", c.args[1])
		}
		found, err := c.queues().PeekMessages(c.ctx, &adminv1.PeekMessagesRequest{Vhost: c.vhost, Name: c.args[0], Count: uint32(position)})
		if err != nil {
			return err
		}
		if len(found.GetMessages()) < int(position) {
			return client.Problemf(client.ExitNotThere, "queue %q has no message at position %d", c.args[0], position)
		}
		c.forPeople()
		return c.show(messageColumns.Object(found.GetMessages()[position-1]))
	})
}

// report prints a support report, which contains no messages and no secrets.
func (c *call) report() error {
	if c.format == output.TSV {
		c.format = output.YAML
	}
	s, err := c.cluster().GetClusterStatus(c.ctx, &adminv1.GetClusterStatusRequest{})
	if err != nil {
		return err
	}
	o := output.Object{{Name: "cluster", Value: clusterObject(s, output.JSON)}}
	var nodes []output.Object
	for _, n := range s.GetNodes() {
		st, err := c.nodeStatus(n.GetId())
		if err != nil {
			nodes = append(nodes, output.Object{{Name: "name", Value: n.GetName()}, {Name: "error", Value: client.Explain(err, c.target).Error()}})
			continue
		}
		env, err := c.nodes().GetEnvironment(c.ctx, &adminv1.GetEnvironmentRequest{Node: n.GetId()})
		if err != nil {
			return err
		}
		settings := output.Object{}
		for _, x := range env.GetSettings() {
			if x.GetValue() != x.GetDefaultValue() {
				settings = append(settings, output.Member{Name: x.GetKey(), Value: x.GetValue()})
			}
		}
		nodes = append(nodes, append(nodeStatusObject(st), output.Member{Name: "environment", Value: settings}))
	}
	found, err := c.diagnostics().Diagnose(c.ctx, &adminv1.DiagnoseRequest{})
	if err != nil {
		return err
	}
	findings := findingColumns.Objects(found.GetFindings())
	o = append(o, output.Member{Name: "nodes", Value: nodes}, output.Member{Name: "findings", Value: findings})
	return c.show(o)
}

func (a *app) messageSizeStats() *cobra.Command {
	return a.change("message_size_stats", "sizes of the messages published since the nodes started", "brokerctl message_size_stats",
		"Gathering message sizes from all nodes ...", nil, func(c *call) error {
			counts, total, err := c.messageSizes()
			if err != nil {
				return err
			}
			columns := output.Columns[uint64]{
				{Name: "Message Size", Get: func(bound uint64) any {
					if bound == math.MaxUint64 {
						return "larger"
					}
					return fmt.Sprintf("up to %d B", bound)
				}},
				{Name: "Count", Get: func(bound uint64) any { return counts[bound] }},
				{Name: "Percentage", Get: func(bound uint64) any { return rounded(100 * float64(counts[bound]) / float64(max(total, 1))) }},
			}
			return list(c, columns, onePage(slices.Sorted(maps.Keys(counts))))
		})
}

// messageSizes adds up the histograms of all nodes.
func (c *call) messageSizes() (counts map[uint64]uint64, total uint64, _ error) {
	nodes, err := c.members()
	counts = map[uint64]uint64{}
	for _, n := range nodes {
		s, err := c.nodeStatus(n.GetId())
		if err != nil && n.GetAsked() {
			return nil, 0, err
		}
		if len(s.GetMessageSizes()) == 0 {
			c.warn("node %s is not counted: it does not answer, or runs an earlier release", n.GetName())
		}
		for bound, count := range s.GetMessageSizes() {
			counts[bound] += count
			total += count
		}
	}
	return counts, total, err
}
