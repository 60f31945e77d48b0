package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/brokerd/brokerd/cluster/records"
)

// recorderFamilies describe message history, the audit trail and spans.
func recorderFamilies(stats map[string]records.Stats) (list []family) {
	for _, name := range []string{"audit", "history", "spans"} {
		s, labels := stats[name], prometheus.Labels{"recorder": name}
		list = append(list,
			family{"brokerd_records_written_total", "", labels, counter, "Audit entries and history events that were stored, and spans that the collector accepted.", float64(s.Written)},
			family{"brokerd_records_dropped_total", "", labels, counter, "Audit entries, history events and spans that were dropped.", float64(s.Dropped)})
	}
	return list
}
