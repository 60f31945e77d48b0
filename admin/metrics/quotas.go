package metrics

import "github.com/prometheus/client_golang/prometheus"

// maxQuotas bounds the quotas that get series.
const maxQuotas = 3000

var (
	quotaLabels  = []string{"kind", "name", "quota"}
	quotaLimit   = prometheus.NewDesc("brokerd_quota_limit", "A quota of a vhost or user.", quotaLabels, nil)
	quotaUsed    = prometheus.NewDesc("brokerd_quota_used", "The use of a quota in the whole cluster.", quotaLabels, nil)
	quotaReached = prometheus.NewDesc("brokerd_quota_reached", "1 while a quota slows down or blocks publishers.", quotaLabels, nil)
)

func heldFamilies(s *Snapshot) []family {
	blocked := 0
	for _, c := range s.Held {
		if c.Blocked {
			blocked++
		}
	}
	return []family{
		{"brokerd_held_connections_slowed", "", nil, gauge, "Connections whose messages wait for their turn under a quota.", float64(len(s.Held) - blocked)},
		{"brokerd_held_connections_blocked", "", nil, gauge, "Connections whose messages wait for room in a vhost or queue.", float64(blocked)},
		{"brokerd_held_bytes", "", nil, gauge, "Memory of the messages that quotas and full queues hold back.", float64(s.HeldBytes)},
	}
}

func collectQuotas(s *Snapshot, to chan<- prometheus.Metric) {
	for _, q := range s.Quotas[:min(len(s.Quotas), maxQuotas)] {
		labels, reached := []string{q.Type(), valid(q.Name), q.Kind.String()}, 0.0
		if q.Reached {
			reached = 1
		}
		to <- prometheus.MustNewConstMetric(quotaLimit, gauge, float64(q.Limit), labels...)
		to <- prometheus.MustNewConstMetric(quotaUsed, gauge, float64(q.Used), labels...)
		to <- prometheus.MustNewConstMetric(quotaReached, gauge, reached, labels...)
	}
}
