package ctl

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

func (c *Call) Diagnostics() adminv1.DiagnosticServiceClient {
	return adminv1.NewDiagnosticServiceClient(c.conn)
}

var HealthCommand = Verb{
	Use: "health", Short: "Check whether the cluster can serve clients",
	Columns: healthColumns.Names(),
	Long:    "health checks all nodes, or with --local the connected node. The exit code is 69 if a check fails or a node does not answer.",
	Example: "brokerctl health\nbrokerctl health --local --output json",
	Flags:   func(fs *pflag.FlagSet) { fs.Bool("local", false, "only the connected node") },
	Run: func(c *Call) error {
		var bad error
		err := c.Repeat(func(w io.Writer) error {
			r, err := c.Diagnostics().CheckHealth(c.Ctx, &adminv1.CheckHealthRequest{LocalOnly: c.Bool("local")})
			if err != nil {
				return err
			}
			bad = Unhealthy(r)
			if c.Format == output.JSON || c.Format == output.YAML {
				checks := healthColumns.Objects(r.GetChecks())
				return c.ShowIn(w, output.Object{{Name: "ok", Value: bad == nil}, {Name: "checks", Value: checks},
					{Name: "unreachable_nodes", Value: r.GetUnreachableNodes()}})
			}
			return printRows(c, w, healthColumns, r.GetChecks(), 0)
		})
		return errors.Join(err, bad)
	},
}

// Unhealthy says what is wrong, nil for nothing.
func Unhealthy(r *adminv1.CheckHealthResponse) error {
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

// StatusObject is the short status for people.
func StatusObject(s *adminv1.GetNodeStatusResponse) output.Object {
	n, u, m := s.GetNode(), s.GetUsage(), s.GetMessages()
	objects := s.GetObjects()
	o := output.Object{
		{Name: "node", Value: fmt.Sprintf("%s (%s)", n.GetName(), Enum(n.GetState().String(), "NODE_STATE_"))},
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
	if n.GetSlow() != "" {
		o = append(o, output.Member{Name: "slow", Value: n.GetSlowReason()})
	}
	if n.GetUnfit() != "" {
		o = append(o, output.Member{Name: "unfit", Value: n.GetUnfit()})
	}
	listeners := endpointColumns.Objects(s.GetListeners())
	return append(o, output.Member{Name: "listeners", Value: listeners}, output.Member{Name: "alarms", Value: AlarmColumns.Objects(s.GetAlarms())},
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
