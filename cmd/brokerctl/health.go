package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var healthColumns = output.Columns[*adminv1.HealthCheck]{
	{Name: "name", Get: func(h *adminv1.HealthCheck) any { return h.GetName() }},
	{Name: "node", Get: func(h *adminv1.HealthCheck) any { return h.GetNode() }},
	{Name: "ok", Get: func(h *adminv1.HealthCheck) any { return h.GetOk() }},
	{Name: "reason", Get: func(h *adminv1.HealthCheck) any { return h.GetReason() }},
}

func (c *call) diagnostics() adminv1.DiagnosticServiceClient {
	return adminv1.NewDiagnosticServiceClient(c.conn)
}

var healthCommand = verb{
	use: "health", short: "Say whether the cluster can serve",
	columns: healthColumns.Names(),
	long:    "health checks all nodes, or with --local the one that is asked. The exit code is 69 if a check fails or a node does not answer.",
	example: "brokerctl health\nbrokerctl health --local --output json",
	flags:   func(fs *pflag.FlagSet) { fs.Bool("local", false, "only the node that is asked") },
	run: func(c *call) error {
		var bad error
		err := c.repeat(func(w io.Writer) error {
			r, err := c.diagnostics().CheckHealth(c.ctx, &adminv1.CheckHealthRequest{LocalOnly: c.bool("local")})
			if err != nil {
				return err
			}
			bad = unhealthy(r)
			if c.format == output.JSON || c.format == output.YAML {
				checks := healthColumns.Objects(r.GetChecks())
				return c.showIn(w, output.Object{{Name: "ok", Value: bad == nil}, {Name: "checks", Value: checks},
					{Name: "unreachable_nodes", Value: r.GetUnreachableNodes()}})
			}
			return printRows(c, w, healthColumns, r.GetChecks(), 0)
		})
		return errors.Join(err, bad)
	},
}

// unhealthy says what is wrong, nil for nothing.
func unhealthy(r *adminv1.CheckHealthResponse) error {
	var wrong []string
	for _, h := range r.GetChecks() {
		if !h.GetOk() {
			wrong = append(wrong, fmt.Sprintf("%s on %s: %s", h.GetName(), h.GetNode(), h.GetReason()))
		}
	}
	if nodes := r.GetUnreachableNodes(); len(nodes) > 0 {
		wrong = append(wrong, "no answer from "+strings.Join(nodes, ", "))
	}
	if len(wrong) == 0 && r.GetOk() {
		return nil
	}
	if len(wrong) == 0 {
		wrong = []string{"the node says so"}
	}
	return client.Problemf(client.ExitUnavailable, "not healthy: %s", output.Clean(strings.Join(wrong, "; ")))
}

func (a *app) statusCommand() verb {
	return verb{
		use: "status [NODE]", short: "Show what a node uses and does (the one that is asked)",
		example: "brokerctl status\nbrokerctl status --output yaml",
		args:    atMost(1, "one node"), complete: completeNodes,
		flags: func(fs *pflag.FlagSet) { // rabbitmqctl has a command of this name
			a.rabbitFlags(fs)
			ignoredOptions("unit")(fs)
		},
		run: func(c *call) error {
			if err := c.rabbitNode(); err != nil {
				return err
			}
			if c.text("formatter") != "" {
				if err := c.rabbitFormat(); err != nil {
					return err
				}
				c.forPeople()
			}
			return c.repeat(func(w io.Writer) error {
				s, err := c.nodeStatus(c.arg(0, c.node))
				if err != nil {
					return err
				}
				if c.likeRabbit() {
					return c.rabbitStatus(w, s)
				}
				if c.format != output.Table || len(c.columns) > 0 {
					return c.showIn(w, nodeStatusObject(s))
				}
				return c.showIn(w, statusObject(s))
			})
		},
	}
}

// statusObject is the short status for people.
func statusObject(s *adminv1.GetNodeStatusResponse) output.Object {
	n, u, m := s.GetNode(), s.GetUsage(), s.GetMessages()
	objects := s.GetObjects()
	o := output.Object{
		{Name: "node", Value: fmt.Sprintf("%s (%s)", n.GetName(), enum(n.GetState().String(), "NODE_STATE_"))},
		{Name: "release", Value: n.GetRelease()},
		{Name: "platform", Value: s.GetPlatform()},
		{Name: "uptime", Value: upTime(s.GetUptime().AsDuration())},
		{Name: "pid", Value: s.GetPid()},
		{Name: "data directory", Value: s.GetDataDir()},
		{Name: "memory", Value: fmt.Sprintf("%s of %s, %s of it messages", size(u.GetMemoryUsedBytes()), size(u.GetMemoryLimitBytes()), size(u.GetMessageMemoryBytes()))},
		{Name: "disk", Value: fmt.Sprintf("%s free, at least %s needed; the store has %s", size(u.GetDiskFreeBytes()), size(u.GetDiskMinFreeBytes()), size(u.GetStoreBytes()))},
		{Name: "file descriptors", Value: fmt.Sprintf("%d of %d", u.GetFdsUsed(), u.GetFdsLimit())},
		{Name: "objects", Value: fmt.Sprintf("%d queues, %d connections, %d channels, %d consumers", objects.GetQueues(), objects.GetConnections(), objects.GetChannels(), objects.GetConsumers())},
		{Name: "messages", Value: messagesOf(s)},
		{Name: "since the start", Value: fmt.Sprintf("%d published, %d delivered, %d acknowledged, %d unroutable", m.GetPublished(), m.GetDelivered()+m.GetGot(), m.GetAcknowledged(), m.GetReturned()+m.GetDropped())},
	}
	if n.GetUnfit() != "" {
		o = append(o, output.Member{Name: "unfit", Value: n.GetUnfit()})
	}
	listeners := endpointColumns.Objects(s.GetListeners())
	return append(o, output.Member{Name: "listeners", Value: listeners}, output.Member{Name: "alarms", Value: alarmColumns.Objects(s.GetAlarms())},
		output.Member{Name: "certificates", Value: certificateColumns.Objects(s.GetCertificates())})
}

// messagesOf counts the messages of the queues that a node leads.
func messagesOf(s *adminv1.GetNodeStatusResponse) string {
	text := fmt.Sprintf("%d ready, %d unacknowledged", s.GetMessagesReady(), s.GetMessagesUnacknowledged())
	if n := s.GetMessagesDelayed(); n > 0 {
		text += fmt.Sprintf(", %d waiting for a retry", n)
	}
	if n := s.GetMessagesDlx(); n > 0 {
		text += fmt.Sprintf(", %d dead letters for other nodes", n)
	}
	return text
}
