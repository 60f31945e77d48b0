package metrics

import "github.com/brokerd/brokerd/cluster/leadership"

// lossFamilies count what this node has given up because it did not reach another.
func lossFamilies(l leadership.Losses) []family {
	return []family{
		{"brokerd_unreachable_publishes_total", "", nil, counter,
			"Messages that were dropped or nacked because their queue could not be reached.", float64(l.Publishes)},
		{"brokerd_unreachable_deliveries_total", "", nil, counter,
			"Deliveries with automatic acknowledgement that may be lost with the link to their consumer's node.", float64(l.Deliveries)},
	}
}
