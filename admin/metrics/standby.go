package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// standbyFamilies exist on all nodes of both clusters of a pair.
func standbyFamilies(s *adminv1.Standby) []family {
	if s.GetRole() == 0 {
		return nil
	}
	role := prometheus.Labels{"role": strings.ToLower(strings.TrimPrefix(s.GetRole().String(), "STANDBY_ROLE_"))}
	return []family{
		{"brokerd_standby_role", "", role, gauge, "1 for this cluster's role in its pair.", 1},
		{"brokerd_standby_complete_until_timestamp_seconds", "", nil, gauge, "The instant up to which the standby has everything, or 0.",
			float64(s.GetCompleteUntil().AsTime().UnixMilli()) / 1000},
		{"brokerd_standby_lag_seconds", "", nil, gauge, "Age of the standby's complete copy, or else of this cluster's role.", s.GetLag().AsDuration().Seconds()},
		{"brokerd_standby_lagging_queues", "", nil, gauge, "Queues that hold the standby back.", float64(s.GetLaggingCount())},
		{"brokerd_standby_failing", "", nil, gauge, "Whether an error stops the copy.", truth(s.GetError() != "")},
		{"brokerd_standby_kept_queues", "", nil, gauge, "Queues of which the standby keeps what the primary has lost.", float64(s.GetKeptCount())},
		{"brokerd_standby_kept_messages", "", nil, gauge, "Messages that the primary has lost, and the standby keeps.", float64(s.GetKeptMessages())},
		{"brokerd_standby_rescue_pending", "", nil, gauge, "Whether a former primary may hold messages that its successor lacks.", truth(s.GetRescuePending())},
	}
}
