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

// eachLinkFamilies returns the series of each link that is not disabled.
func eachLinkFamilies(s *Snapshot) (list []family) {
	left, leftOut := maxLinks, 0
	for _, l := range s.Links {
		if !s.reports(&l) || l.State == link.Disabled {
			continue
		}
		if left == 0 {
			leftOut++
			continue
		}
		left--
		labels := prometheus.Labels{"kind": l.Kind, "vhost": valid(l.VHost), "name": valid(l.Name)}
		list = append(list, []family{
			{"brokerd_link_up", "", labels, gauge, "Whether a shovel or federation link is running.", truth(l.State == link.Running)},
			{"brokerd_link_forwarded_total", "", labels, counter, "Messages that the destination has accepted.", float64(l.Forwarded)},
			{"brokerd_link_dropped_total", "", labels, counter, "Unroutable messages that the link has dropped.", float64(l.Dropped)},
			{"brokerd_link_failures_total", "", labels, counter, "Attempts that ended with an error.", float64(l.Failures)},
			{"brokerd_link_pending_messages", "", labels, gauge, "Messages in flight.", float64(l.Pending)},
			{"brokerd_link_backlog_messages", "", labels, gauge, "Ready messages at the source.", float64(max(l.Backlog, 0))},
			{"brokerd_link_last_message_timestamp_seconds", "", labels, gauge, "When the link last forwarded a message; 0 for never.", float64(max(l.LastMessage.Unix(), 0))},
		}...)
	}
	return append(list, family{"brokerd_links_left_out", "", nil, gauge, "Links beyond the first 2,000, which have no series of their own.", float64(leftOut)})
}
