package main

import (
	"fmt"
	"io"
	"strings"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/node/config/rabbit"
)

func rabbitNodeName(name string) string {
	if strings.Contains(name, "@") {
		return name
	}
	return "rabbit@" + name
}

// maintained says whether a node is in what RabbitMQ calls maintenance mode.
func maintained(n *adminv1.Node) bool { return n.GetState() == adminv1.NodeState_NODE_STATE_DRAINING }

// rabbitStatus prints a node's status, with the fields that scripts for rabbitmqctl expect.
func (c *call) rabbitStatus(w io.Writer, s *adminv1.GetNodeStatusResponse) error {
	if c.format == output.Table && len(c.columns) == 0 {
		if _, err := fmt.Fprintf(w, "RabbitMQ version: %s\n", rabbitVersion); err != nil {
			return writeProblem(err)
		}
		return c.showIn(w, statusObject(s))
	}
	n, u, objects := s.GetNode(), s.GetUsage(), s.GetObjects()
	listeners := make([]output.Object, 0, len(s.GetListeners()))
	for _, l := range s.GetListeners() {
		listeners = append(listeners, append(output.Object{{Name: "address", Value: l.GetAddress()}, {Name: "node", Value: rabbitNodeName(n.GetName())}},
			listenerColumns.Object(l)...))
	}
	o := nodeStatusObject(s)
	for i := range o {
		if o[i].Name == "listeners" {
			o[i].Value = listeners
		}
	}
	system, _, _ := strings.Cut(s.GetPlatform()[strings.LastIndexByte(s.GetPlatform(), ' ')+1:], "/")
	return c.showIn(w, append(o, output.Object{
		{Name: "rabbitmq_version", Value: rabbitVersion},
		{Name: "product_name", Value: "brokerd"},
		{Name: "product_version", Value: strings.TrimPrefix(n.GetRelease(), "brokerd ")},
		{Name: "is_under_maintenance", Value: maintained(n)},
		{Name: "os", Value: system},
		{Name: "uptime", Value: int64(s.GetUptime().AsDuration().Seconds())},
		{Name: "data_directory", Value: s.GetDataDir()},
		{Name: "disk_free_limit", Value: u.GetDiskMinFreeBytes()},
		{Name: "vm_memory_high_watermark_limit", Value: u.GetMemoryLimitBytes()},
		{Name: "file_descriptors", Value: output.Object{{Name: "total_limit", Value: u.GetFdsLimit()}, {Name: "total_used", Value: u.GetFdsUsed()}}},
		{Name: "memory", Value: output.Object{{Name: "total", Value: output.Object{{Name: "rss", Value: u.GetMemoryUsedBytes()}}}}},
		{Name: "totals", Value: output.Object{{Name: "virtual_host_count", Value: objects.GetVhosts()},
			{Name: "connection_count", Value: objects.GetConnections()}, {Name: "queue_count", Value: objects.GetQueues()}}},
		{Name: "active_plugins", Value: rabbit.BuiltIn},
	}...))
}

// rabbitClusterObject is the state of the cluster with what rabbitmqctl has of it.
func rabbitClusterObject(s *adminv1.GetClusterStatusResponse, format output.Format) output.Object {
	var all, running []string
	versions, maintenance := output.Object{}, output.Object{}
	for _, n := range s.GetNodes() {
		name := rabbitNodeName(n.GetName())
		all = append(all, name)
		if n.GetState() != adminv1.NodeState_NODE_STATE_RUNNING && !maintained(n) {
			continue
		}
		running = append(running, name)
		versions = append(versions, output.Member{Name: name, Value: output.Object{{Name: "rabbitmq_name", Value: "RabbitMQ"}, {Name: "rabbitmq_version", Value: rabbitVersion}}})
		status := "not under maintenance"
		if maintained(n) {
			status = "marked for maintenance"
		}
		maintenance = append(maintenance, output.Member{Name: name, Value: status})
	}
	o := append(clusterObject(s, format), output.Object{
		{Name: "running_nodes", Value: running},
		{Name: "disk_nodes", Value: all},
	}...)
	if format == output.Table {
		return o
	}
	return append(o, output.Object{
		{Name: "ram_nodes", Value: []string{}},
		{Name: "partitions", Value: output.Object{}},
		{Name: "versions", Value: versions},
		{Name: "maintenance_status", Value: maintenance},
	}...)
}
