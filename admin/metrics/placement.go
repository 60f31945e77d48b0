package metrics

// placementFamilies are about zones and balancing. A node without a zone reports no loss.
func placementFamilies(s *Snapshot) []family {
	metadata := 0.0
	if s.Zone.Metadata {
		metadata = 1
	}
	return []family{
		{"brokerd_replicas", "", nil, gauge, "Quorum queues, streams and internal stores of which this node is a member.", float64(s.Replicas)},
		{"brokerd_zone_critical_queues", "", nil, gauge,
			"Quorum queues, streams and internal stores that have no majority without this node's zone.", float64(s.Zone.Replicated)},
		{"brokerd_zone_critical_metadata", "", nil, gauge, "1 if the metadata has no majority without this node's zone.", metadata},
		{"brokerd_balance_leader_moves_total", "", nil, counter, "Leaders that balancing moved while this node directed it.", float64(s.Moves.Leaders)},
		{"brokerd_balance_replica_moves_total", "", nil, counter, "Followers that balancing moved while this node directed it.", float64(s.Moves.Replicas)},
		{"brokerd_balance_failed_moves_total", "", nil, counter, "Moves of balancing that failed while this node directed it.", float64(s.Moves.Failed)},
	}
}
