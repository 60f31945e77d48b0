package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/brokerd/brokerd/cluster/records/losses"
)

// lostFamilies has every series from the start, or an alert would miss its first increase.
func lostFamilies(totals map[losses.Total]uint64) (list []family) {
	for _, reason := range losses.Reasons() {
		for _, unexpected := range []bool{false, true} {
			list = append(list, family{"brokerd_messages_lost_total", "", prometheus.Labels{"reason": reason, "unexpected": strconv.FormatBool(unexpected)},
				counter, "Messages that reached neither a consumer nor a dead-letter queue.", float64(totals[losses.Total{Reason: reason, Unexpected: unexpected}])})
		}
	}
	return list
}
