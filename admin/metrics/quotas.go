package metrics

import "github.com/prometheus/client_golang/prometheus"

// maxQuotas bounds the quotas that get series.
const maxQuotas = 3000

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

func quotaFamilies(s *Snapshot) (list []family) {
	for _, q := range s.Quotas[:min(len(s.Quotas), maxQuotas)] {
		labels := prometheus.Labels{"kind": q.Type(), "name": valid(q.Name), "quota": q.Kind.String()}
		list = append(list,
			family{"brokerd_quota_limit", "", labels, gauge, "A quota of a vhost or user.", float64(q.Limit)},
			family{"brokerd_quota_used", "", labels, gauge, "The use of a quota in the whole cluster.", float64(q.Used)},
			family{"brokerd_quota_reached", "", labels, gauge, "1 while a quota slows down or blocks publishers.", truth(q.Reached)})
	}
	return append(list, family{"brokerd_quotas_left_out", "", nil, gauge, "Quotas beyond the first 3,000, which have no series.",
		float64(max(len(s.Quotas)-maxQuotas, 0))})
}

func inputFamilies(s *Snapshot) []family {
	list := []family{
		{"brokerd_input_waiting", "", nil, gauge, "Connections and requests that wait for memory.", float64(s.Input.Waiting)},
		{"brokerd_input_evicted_total", "", nil, counter,
			"Clients that were closed because they had stopped sending while others waited for their memory.", float64(s.Input.Evicted)},
		{"brokerd_output_memory_bytes", "", nil, gauge, "Memory of the deliveries that clients have not read.", float64(s.Output.Bytes)},
		{"brokerd_output_waiting", "", nil, gauge, "Consumers and gets that wait for their vhost's share of memory.", float64(s.Output.Waiting)},
	}
	for use, n := range s.Input.Bytes {
		list = append(list, family{"brokerd_input_memory_bytes", "", prometheus.Labels{"use": use}, gauge, "Memory that input from clients holds, by use.", float64(n)})
	}
	for use, n := range s.Input.Copies {
		list = append(list, family{"brokerd_copies_memory_bytes", "", prometheus.Labels{"use": use}, gauge,
			"Memory of the bodies that connections between nodes remember, and of unroutable messages that undo has yet to store.", float64(n)})
	}
	return list
}
