package metrics

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/brokerd/brokerd/frontend/federation"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
)

// maxLinks bounds the links of a node that get series of their own.
const maxLinks = 2000

// reports says whether this node reports a link. The metadata leader reports those without a node.
func (s *Snapshot) reports(l *link.Status) bool { return l.Here || l.Node == "" && s.MetadataLeads }

// linkFamilies count shovels and federation links by state, as RabbitMQ's plugins do.
func linkFamilies(s *Snapshot) (list []family) {
	for _, kind := range []struct{ name, metric, failed, help string }{
		{shovel.Component, "rabbitmq_shovel_dynamic", "terminated", "Shovels of this node."},
		{federation.Kind, "rabbitmq_federation_links", "error", "Federation links of this node."},
	} {
		names := map[link.State]string{link.Failed: kind.failed, link.Terminated: kind.failed}
		counts := map[string]float64{string(link.Running): 0}
		for _, l := range s.Links {
			if l.Kind == kind.name && s.reports(&l) {
				counts[cmp.Or(names[l.State], string(l.State))]++
			}
		}
		for status, n := range counts {
			list = append(list, family{"", kind.metric, prometheus.Labels{"status": status}, gauge, kind.help, n})
		}
	}
	return list
}

func linkDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("brokerd_link_"+name, help, []string{"kind", "vhost", "name"}, nil)
}

var perLink = []struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*link.Status) float64
}{
	{linkDesc("up", "Whether a shovel or federation link is running."), gauge,
		func(l *link.Status) float64 { return truth(l.State == link.Running) }},
	{linkDesc("forwarded_total", "Messages that the destination has accepted."), counter,
		func(l *link.Status) float64 { return float64(l.Forwarded) }},
	{linkDesc("dropped_total", "Unroutable messages that the link has dropped."), counter,
		func(l *link.Status) float64 { return float64(l.Dropped) }},
	{linkDesc("failures_total", "Attempts that ended with an error."), counter,
		func(l *link.Status) float64 { return float64(l.Failures) }},
	{linkDesc("pending_messages", "Messages in flight."), gauge,
		func(l *link.Status) float64 { return float64(l.Pending) }},
	{linkDesc("backlog_messages", "Ready messages at the source."), gauge,
		func(l *link.Status) float64 { return float64(max(l.Backlog, 0)) }},
	{linkDesc("last_message_timestamp_seconds", "When the link last forwarded a message; 0 for never."), gauge,
		func(l *link.Status) float64 { return float64(max(l.LastMessage.Unix(), 0)) }},
}

// collectLinks sends the series of each link that is not disabled.
func collectLinks(s *Snapshot, to chan<- prometheus.Metric) {
	left := maxLinks
	for _, l := range s.Links {
		if left == 0 || !s.reports(&l) || l.State == link.Disabled {
			continue
		}
		left--
		for _, m := range perLink {
			to <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(&l), l.Kind, valid(l.VHost), valid(l.Name))
		}
	}
}
