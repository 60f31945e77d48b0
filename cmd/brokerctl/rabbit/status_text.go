package rabbit

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/features"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/internal/ports"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// This file has the lines of RabbitMQ's status and cluster_status that scripts search for. They
// follow brokerd's own text, under RabbitMQ's headings and in its order.

// sections is a text in RabbitMQ's layout.
type sections struct{ strings.Builder }

// add appends a heading and its lines.
func (s *sections) add(heading string, lines ...string) {
	if len(lines) == 0 {
		lines = []string{"(none)"}
	}
	fmt.Fprintf(s, "\n%s\n\n", heading)
	for _, line := range lines {
		fmt.Fprintln(s, output.Clean(line))
	}
}

func (s *sections) print(w io.Writer) error {
	if _, err := io.WriteString(w, s.String()); err != nil {
		return ctl.WriteProblem(err)
	}
	return nil
}

// printNodeSections prints those of status.
func printNodeSections(c *ctl.Call, w io.Writer, s *adminv1.GetNodeStatusResponse) error {
	n, u, objects := s.GetNode(), s.GetUsage(), s.GetObjects()
	var text sections
	text.add("Runtime", fmt.Sprint("OS PID: ", s.GetPid()), "OS: "+strings.Replace(systemOf(s), "linux", "Linux", 1),
		fmt.Sprint("Uptime (seconds): ", int64(s.GetUptime().AsDuration().Seconds())),
		fmt.Sprint("Is under maintenance?: ", maintained(n)), "Product name: brokerd", "Product version: "+productVersion(n),
		"Node name: "+ctl.RabbitNodeName(n.GetName()))
	text.WriteString("\nEnabled plugins:\n\n")
	for _, name := range slices.Sorted(slices.Values(activePlugins(s))) {
		if !lacksListener(name, s) {
			fmt.Fprintf(&text, " * %s\n", name)
		}
	}
	text.add("Data directory", "Node data directory: "+s.GetDataDir())
	text.add("Log file(s)", " * "+cmp.Or(s.GetLogFile(), "<stdout>"))
	text.add("Alarms", alarmLines(s.GetAlarms())...)
	unit := c.Text("unit")
	text.add("Memory", "Total memory used: "+inUnit(u.GetMemoryUsedBytes(), unit),
		fmt.Sprintf("Memory high watermark setting: %s, computed to: %[1]s", inUnit(u.GetMemoryLimitBytes(), unit)))
	text.add("File Descriptors", fmt.Sprintf("Total: %d, limit: %d", u.GetFdsUsed(), u.GetFdsLimit()))
	text.add("Free Disk Space", "Low free disk space watermark: "+inUnit(u.GetDiskMinFreeBytes(), unit),
		"Free disk space: "+inUnit(u.GetDiskFreeBytes(), unit))
	text.add("Totals", fmt.Sprint("Connection count: ", objects.GetConnections()), fmt.Sprint("Queue count: ", objects.GetQueues()),
		fmt.Sprint("Virtual host count: ", objects.GetVhosts()))
	text.add("Listeners", listenerLines("Interface", s)...)
	return text.print(w)
}

// printClusterSections prints those of cluster_status.
func printClusterSections(c *ctl.Call, s *adminv1.GetClusterStatusResponse) error {
	var all, running, versions, cores, maintenance, listeners []string
	for _, n := range s.GetNodes() {
		name := ctl.RabbitNodeName(n.GetName())
		all = append(all, name)
		if !runs(n) {
			continue
		}
		running = append(running, name)
		versions = append(versions, fmt.Sprintf("%s: RabbitMQ %s on brokerd %s", name, versionOf(c), productVersion(n)))
		maintenance = append(maintenance, fmt.Sprintf("Node: %s, status: %s", name, maintenanceStatus(n)))
		if slices.Contains(s.GetUnreachableNodes(), n.GetName()) {
			continue
		}
		if status, err := c.NodeStatus(n.GetName()); err == nil { // it may have stopped meanwhile
			cores = append(cores, fmt.Sprintf("Node: %s, available CPU cores: %d", name, status.GetUsage().GetProcessors()))
			listeners = append(listeners, listenerLines("Node: "+name+", interface", status)...)
		}
	}
	var flags []string
	for _, flag := range features.Flags {
		flags = append(flags, "Flag: "+flag+", state: enabled")
	}
	var text sections
	text.add("Disk Nodes", all...)
	text.add("Running Nodes", running...)
	text.add("Versions", versions...)
	text.add("CPU Cores", cores...)
	text.add("Maintenance status", maintenance...)
	text.add("Alarms", alarmLines(s.GetAlarms())...)
	text.add("Network Partitions") // as with Khepri, the metadata cannot diverge
	text.add("Listeners", listeners...)
	text.add("Feature flags", flags...)
	return text.print(c.Out)
}

func alarmLines(alarms []*adminv1.Alarm) (lines []string) {
	for _, a := range alarms {
		what := "Memory"
		if a.GetResource() == "disk" {
			what = "Free disk space"
		}
		lines = append(lines, what+" alarm on node "+ctl.RabbitNodeName(a.GetNode()))
	}
	return lines
}

func listenerLines(label string, s *adminv1.GetNodeStatusResponse) (lines []string) {
	for _, l := range s.GetListeners() {
		host, port := ports.Split(l.GetAddress())
		protocol := strings.Replace(l.GetProtocol(), "amqps", "amqp/ssl", 1)
		lines = append(lines, fmt.Sprintf("%s: %s, port: %d, protocol: %s, purpose: %s", label, host, port, protocol, purposeOf(l.GetProtocol())))
	}
	return lines
}

// inUnit writes a size in the unit that --unit names, or else in RabbitMQ's default.
func inUnit(bytes uint64, unit string) string {
	factor := 1e9
	switch strings.ToLower(unit) {
	case "bytes":
		return fmt.Sprint(bytes, " bytes")
	case "kb", "kilobytes":
		factor = 1e3
	case "mb", "megabytes":
		factor = 1e6
	case "gb", "gigabytes":
	default:
		unit = "gb"
	}
	return fmt.Sprintf("%.4f %s", float64(bytes)/factor, unit)
}
