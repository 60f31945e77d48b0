package rabbit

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
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitDiagnostics are the commands that RabbitMQ has in rabbitmq-diagnostics and rabbitmq-queues.
func rabbitDiagnostics(a *ctl.App) []*cobra.Command {
	return []*cobra.Command{
		ofNode(a, "listeners", "nodes show", "Asking the node for its listeners ...", func(c *ctl.Call, s *adminv1.GetNodeStatusResponse) error {
			return showReshaped(c, listenerColumns, s.GetListeners(), func() error {
				return showResult(c, "listeners", listenerObjects(s))
			})
		}),
		versionOfTool(a),
		checkPortListener(a),
		checkPortConnectivity(a),
		messageSizeStats(a),
		ofNode(a, "list_node_auth_attempt_stats", "logins since the start or the last reset", "Listing authentication attempts ...",
			func(c *ctl.Call, s *adminv1.GetNodeStatusResponse) error {
				return showReshaped(c, loginColumns, s.GetLogins(), func() error {
					return showResult(c, "attempts", loginColumns.Objects(s.GetLogins()))
				})
			}),
		change(a, "reset_node_auth_attempt_metrics", "count the node's logins from 0 again", "brokerctl reset_node_auth_attempt_metrics",
			"Resetting the counts of authentication attempts ...", nil, func(c *ctl.Call) error {
				_, err := c.Nodes().ResetLogins(c.Ctx, &adminv1.ResetLoginsRequest{Node: c.Node})
				return err
			}),
		change(a, "clear_auth_backend_cache", "auth clear-cache", "brokerctl clear_auth_backend_cache",
			"Clearing the cache of the authentication backends ...", nil, (*ctl.Call).ClearLoginCache),
		listMatchingPolicies(a),
		checkCertificates(a),
		ofNode(a, "memory_breakdown", "status", "Reporting memory breakdown of the node ...", func(c *ctl.Call, s *adminv1.GetNodeStatusResponse) error {
			u := s.GetUsage()
			used, messages := u.GetMemoryUsedBytes(), min(u.GetMessageMemoryBytes(), u.GetMemoryUsedBytes())
			shares, rest := []share{{"messages", messages, used}}, used-messages
			for _, use := range slices.Sorted(maps.Keys(u.GetInputMemoryBytes())) {
				n := min(u.GetInputMemoryBytes()[use], rest)
				shares, rest = append(shares, share{use, n, used}), rest-n
			}
			return showShares(c, append(shares, share{"other", rest, used}))
		}, ignoredOptions("unit")),
		ofNode(a, "server_version", "status", "Asking the node for its version ...", func(c *ctl.Call, s *adminv1.GetNodeStatusResponse) error {
			release := s.GetNode().GetRelease()
			if c.Tool != "" {
				release = versionOf(c)
			}
			return showValue(c, release)
		}),
		ofNode(a, "tls_versions", "nodes environment", "Listing the TLS versions of the node ...", func(c *ctl.Call, _ *adminv1.GetNodeStatusResponse) error {
			oldest, err := setting(c, "amqp.tls.min_version")
			versions := []string{"tlsv1.2", "tlsv1.3"}
			if err != nil {
				return err
			} else if oldest == "1.3" {
				versions = versions[1:]
			}
			if c.Text("formatter") == "json" {
				return showResult(c, "versions", versions)
			}
			return c.Println(strings.Join(versions, "\n"))
		}),
		change(a, "metadata_store_status", "cluster status", "brokerctl metadata_store_status", "Status of the metadata on all nodes ...", nil, func(c *ctl.Call) error {
			nodes, err := c.Members()
			if err != nil {
				return err
			}
			return rabbitList(c, raftColumns, raftColumns.Names(), ctl.OnePage(nodes), "")
		}),
		command(a, ctl.Verb{Use: "list_feature_flags [COLUMN...]", Short: "those of RabbitMQ whose features every node has", Args: cobra.ArbitraryArgs,
			Example: "brokerctl list_feature_flags", Run: func(c *ctl.Call) error {
				return rabbitList(c, flagColumns, []string{"name", "state"}, ctl.OnePage(features.Flags), "Listing feature flags ...")
			}}),
		listDeprecated(a),
		logTail(a, "log_tail", "logs --local", "brokerctl log_tail -N 5", false),
		logTail(a, "log_tail_stream", "logs --local --follow", "brokerctl log_tail_stream --duration 0.1", true),
		consumeEvents(a),
		peekAt(a),
		change(a, "report", "cluster status, the status of each node, and the findings of doctor", "brokerctl report", "Reporting server status ...", nil,
			report),
	}
}

// ofNode makes a command about the status of a node.
func ofNode(a *ctl.App, name, short, heading string, run func(*ctl.Call, *adminv1.GetNodeStatusResponse) error,
	flags ...func(*pflag.FlagSet)) *cobra.Command {
	return change(a, name, short, "brokerctl "+name, heading, nil, func(c *ctl.Call) error {
		s, err := c.NodeStatus(c.Node)
		if err != nil {
			return err
		}
		return run(c, s)
	}, flags...)
}

// versionOfTool prints the version of brokerctl, or of the RabbitMQ tool that it imitates.
func versionOfTool(a *ctl.App) *cobra.Command {
	cmd := command(a, ctl.Verb{Use: "version", Short: "--version", Example: "brokerctl version"})
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		text := "brokerctl " + cmd.Root().Version
		if a.Tool != "" {
			text = Version
			_ = a.Connected(func(c *ctl.Call) error { text = versionOf(c); return nil })(cmd, nil) // it needs no node
		}
		if format, _ := cmd.Flags().GetString("formatter"); format == "json" {
			result := output.Object{{Name: "result", Value: "ok"}, {Name: "value", Value: output.Object{{Name: "version", Value: text}}}}
			return ctl.WriteProblem(output.Item(cmd.OutOrStdout(), output.JSON, result))
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
		return ctl.WriteProblem(err)
	}
	return cmd
}

// purposes describe the listeners that are not for clients.
var purposes = map[string]string{"admin": "admin API", "metrics": "metrics for Prometheus", "http": "metrics and health over HTTP",
	"metrics/ssl": "metrics for Prometheus over TLS", "cluster": "inter-node communication"}

func purposeOf(listener string) string {
	k, ok := ports.Named(listener)
	if ok && listener == k.TLSName {
		return k.Purpose + " over TLS"
	}
	return cmp.Or(k.Purpose, purposes[listener])
}

var listenerColumns = output.Columns[*adminv1.Listener]{
	{Name: "interface", Get: func(l *adminv1.Listener) any { host, _ := ports.Split(l.GetAddress()); return host }},
	{Name: "port", Get: func(l *adminv1.Listener) any { _, port := ports.Split(l.GetAddress()); return port }},
	{Name: "protocol", Get: func(l *adminv1.Listener) any { return l.GetProtocol() }},
	{Name: "purpose", Get: func(l *adminv1.Listener) any { return purposeOf(l.GetProtocol()) }},
}

func checkPortListener(a *ctl.App) *cobra.Command {
	return change(a, "check_port_listener", "does the node listen on the port?", "brokerctl check_port_listener PORT", "Asking the node if there is a listener on port %s ...", []string{"PORT"},
		func(c *ctl.Call) error {
			s, err := c.NodeStatus(c.Node)
			if err != nil {
				return err
			}
			for _, l := range s.GetListeners() {
				if _, port := ports.Split(l.GetAddress()); port != 0 && strconv.Itoa(port) == c.Args[0] {
					if rabbitJSON(c) {
						return showResult(c, "port", c.Args[0])
					}
					return say(c, "A listener for %s is on port %s", l.GetProtocol(), c.Args[0])
				}
			}
			return client.Problemf(client.ExitUnavailable, "the node does not listen on port %s; %s shows where it does", c.Args[0],
				shell.Offer(c.ClusterID(), "listeners"))
		})
}

func checkPortConnectivity(a *ctl.App) *cobra.Command {
	host := ""
	return ofNode(a, "check_port_connectivity", "connect to each listener of the node", "Testing TCP connections to all listeners of the node ...",
		func(c *ctl.Call, s *adminv1.GetNodeStatusResponse) error {
			if c.Target.Tunnel != nil && host == "" {
				host, _ = ports.Split(c.Target.Addresses[0])
			}
			if err := connectToAll(c, s.GetListeners(), cmp.Or(host, "localhost")); err != nil || !rabbitJSON(c) {
				return err
			}
			return showResult(c, "listeners", listenerObjects(s))
		},
		func(fs *pflag.FlagSet) {
			if a.Tool != "" { // brokerctl's own --address names the admin listener
				fs.StringVarP(&host, "address", "a", "", "where to reach listeners that are open on all addresses (localhost)")
			}
		})
}

// connectTimeout bounds a connection to a listener.
const connectTimeout = 5 * time.Second

// connectToAll opens a TCP connection to each listener and closes it again.
func connectToAll(c *ctl.Call, listeners []*adminv1.Listener, anyHost string) error {
	var failed []string
	for _, l := range listeners {
		host, port := ports.Split(l.GetAddress())
		if port == 0 {
			continue
		}
		if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
			host = anyHost // it listens on all addresses
		}
		dialer := net.Dialer{Timeout: connectTimeout}
		conn, err := dialer.DialContext(c.Ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			failed = append(failed, fmt.Sprintf("%s: %v", l.GetProtocol(), err))
			continue
		}
		_ = conn.Close()
	}
	if len(failed) > 0 {
		return client.Problemf(client.ExitUnavailable, "cannot connect: %s", strings.Join(failed, "; "))
	}
	return say(c, "Successfully connected to all listeners")
}

func checkCertificates(a *ctl.App) *cobra.Command {
	units := map[string]int{"days": 1, "weeks": 7, "months": 30, "years": 365}
	return change(a, "check_certificate_expiration", "do certificates of the node expire soon?", "brokerctl check_certificate_expiration --within 2 --unit weeks",
		"Checking certificates of the node ...", nil, func(c *ctl.Call) error {
			days, ok := units[c.Text("unit")]
			if !ok {
				return ctl.Usagef("--unit %q is none of days, weeks, months and years", c.Text("unit"))
			}
			s, err := c.NodeStatus(c.Node)
			if err != nil {
				return err
			}
			limit := time.Now().AddDate(0, 0, days*int(min(c.Number("within"), 100_000)))
			var soon []string
			for _, x := range s.GetCertificates() {
				if x.GetExpires().AsTime().Before(limit) {
					soon = append(soon, fmt.Sprintf("%s (%s) on %s", x.GetListener(), x.GetSubject(), x.GetExpires().AsTime().Format(time.DateOnly)))
				}
			}
			if len(soon) > 0 {
				return client.Problemf(client.ExitUnavailable, "certificates expire: %s", strings.Join(soon, "; "))
			}
			return say(c, "No certificate expires within %d %s", c.Number("within"), c.Text("unit"))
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

func showShares(c *ctl.Call, shares []share) error {
	return showReshaped(c, shareColumns, shares, func() error {
		var o output.Object
		for _, s := range shares {
			o = append(o, output.Member{Name: s.category, Value: shareColumns[1:].Object(s)})
		}
		return c.Show(o)
	})
}

var flagColumns = withUnknown(output.Columns[string]{
	{Name: "name", Get: func(name string) any { return name }},
	{Name: "state", Get: func(string) any { return "enabled" }},
	{Name: "stability", Get: func(string) any { return "required" }},
	{Name: "provided_by", Get: func(string) any { return "brokerd" }},
}, "desc doc_url")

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
	{Name: "state", Get: func(n *adminv1.Node) any { return ctl.Enum(n.GetState().String(), "NODE_STATE_") }},
}

// secondsFlag adds --duration, in seconds as everywhere in RabbitMQ's tools.
func secondsFlag(fs *pflag.FlagSet) {
	fs.VarP(new(ctl.Duration), "duration", "d", "stop after this time (default: no limit)")
	fs.Lookup("duration").DefValue = ""
}

func logTail(a *ctl.App, name, short, example string, on bool) *cobra.Command {
	return change(a, name, short, example, "", nil, func(c *ctl.Call) error {
		c.NoHeaders = true
		r := &adminv1.WatchLogsRequest{NoFollow: !on, LocalOnly: c.Node == ""}
		if !on {
			tail, err := c.Bounded("number", 1000)
			if err != nil {
				return err
			}
			r.Tail = tail
		}
		return ctl.Follow(c, ctl.LogColumns, c.Watches().WatchLogs, r, func(l *adminv1.WatchLogsResponse) bool {
			return c.Node == "" || l.GetNode() == c.Node
		})
	}, func(fs *pflag.FlagSet) {
		if on {
			secondsFlag(fs)
		} else {
			fs.Uint64P("number", "N", 50, "lines, at most 1000")
		}
	})
}

func consumeEvents(a *ctl.App) *cobra.Command {
	return change(a, "consume_event_stream", "events", "brokerctl consume_event_stream --pattern 'queue.*' --duration 0.1", "", nil, func(c *ctl.Call) error {
		if !c.Changed("output") && c.Text("formatter") == "" {
			c.Format = output.JSON
		}
		return ctl.Follow(c, ctl.EventColumns, c.Watches().WatchEvents, &adminv1.WatchEventsRequest{Patterns: []string{c.Text("pattern")}}, nil)
	}, secondsFlag, func(fs *pflag.FlagSet) { fs.String("pattern", "#", "names of events, as of a topic exchange") })
}

func peekAt(a *ctl.App) *cobra.Command {
	return change(a, "peek", "queues peek", "brokerctl peek orders 1", "Peeking at queue %s at position %s ...", []string{"QUEUE", "POSITION"}, func(c *ctl.Call) error {
		position, err := strconv.ParseUint(c.Args[1], 10, 32)
		if err != nil || position < 1 || position > 1000 {
			return client.Problemf(client.ExitData, "position %q is not from 1 to 1000; to look further, see --from in %s", c.Args[1],
				shell.Help("queues peek"))
		}
		r := &adminv1.PeekMessagesRequest{Vhost: c.VHost, Name: c.Args[0], Count: uint32(position)}
		for { // large messages fill an answer early
			found, err := c.Queues().PeekMessages(c.Ctx, r)
			if err != nil {
				return err
			}
			messages := found.GetMessages()
			if len(messages) >= int(r.Count) {
				forPeople(c)
				return c.Show(ctl.MessageColumns.Object(messages[r.Count-1]))
			}
			if found.GetEnd() || len(messages) == 0 {
				return client.Problemf(client.ExitNotThere, "queue %q has no message at position %d", c.Args[0], position)
			}
			r.From, r.Offset, r.Count = adminv1.PeekFrom_PEEK_FROM_OFFSET, found.GetNextOffset(), r.Count-uint32(len(messages))
		}
	})
}

// report prints a support report, which contains no messages and no secrets.
func report(c *ctl.Call) error {
	if c.Format == output.TSV {
		c.Format = output.YAML
	}
	s, err := c.Cluster().GetClusterStatus(c.Ctx, &adminv1.GetClusterStatusRequest{})
	if err != nil {
		return err
	}
	o := output.Object{{Name: "cluster", Value: ctl.ClusterObject(s, output.JSON)}}
	var nodes []output.Object
	for _, n := range s.GetNodes() {
		st, err := c.NodeStatus(n.GetId())
		if err != nil {
			nodes = append(nodes, output.Object{{Name: "name", Value: n.GetName()}, {Name: "error", Value: client.Explain(err, c.Target).Error()}})
			continue
		}
		env, err := c.Nodes().GetEnvironment(c.Ctx, &adminv1.GetEnvironmentRequest{Node: n.GetId()})
		if err != nil {
			return err
		}
		settings := output.Object{}
		for _, x := range env.GetSettings() {
			if x.GetValue() != x.GetDefaultValue() {
				settings = append(settings, output.Member{Name: x.GetKey(), Value: x.GetValue()})
			}
		}
		nodes = append(nodes, append(ctl.NodeStatusObject(st), output.Member{Name: "environment", Value: settings}))
	}
	found, err := c.Diagnostics().Diagnose(c.Ctx, &adminv1.DiagnoseRequest{})
	if err != nil {
		return err
	}
	findings := ctl.FindingColumns.Objects(found.GetFindings())
	o = append(o, output.Member{Name: "nodes", Value: nodes}, output.Member{Name: "findings", Value: findings})
	return c.Show(o)
}

func messageSizeStats(a *ctl.App) *cobra.Command {
	return change(a, "message_size_stats", "sizes of the messages published since the nodes started", "brokerctl message_size_stats",
		"Gathering message sizes from all nodes ...", nil, func(c *ctl.Call) error {
			counts, total, err := messageSizes(c)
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
				{Name: "Percentage", Get: func(bound uint64) any { return ctl.Rounded(100 * float64(counts[bound]) / float64(max(total, 1))) }},
			}
			return ctl.List(c, columns, ctl.OnePage(slices.Sorted(maps.Keys(counts))))
		})
}

// messageSizes adds up the histograms of all nodes.
func messageSizes(c *ctl.Call) (counts map[uint64]uint64, total uint64, _ error) {
	nodes, err := c.Members()
	counts = map[uint64]uint64{}
	for _, n := range nodes {
		s, err := c.NodeStatus(n.GetId())
		if err != nil && n.GetAsked() {
			return nil, 0, err
		}
		if len(s.GetMessageSizes()) == 0 {
			c.Warn("node %s is not counted: it does not answer, or runs an earlier release", n.GetName())
		}
		for bound, count := range s.GetMessageSizes() {
			counts[bound] += count
			total += count
		}
	}
	return counts, total, err
}
