package metrics

// quorumFamilies are about the quorum queues of the node. Queues share Raft groups, and what
// RabbitMQ counts for each queue is counted for each group.
func quorumFamilies(s *Snapshot) []family {
	return []family{
		{"brokerd_quorum_groups", "", nil, gauge, "Raft groups of quorum queues of which this node is a member.", float64(s.Quorum.Groups)},
		{"brokerd_quorum_groups_led", "", nil, gauge, "Raft groups of quorum queues that this node leads.", float64(s.Quorum.Led)},
		{"brokerd_quorum_queues_without_majority", "", nil, gauge,
			"Quorum queues of the cluster that have no leader, or of whose voters this node cannot reach a majority.",
			float64(s.WithoutMajority)},
		{"brokerd_quorum_groups_faulty", "", nil, gauge, "Raft groups of quorum queues of which this node's copy is damaged or being repaired.",
			float64(s.Quorum.Faulty)},
		{"brokerd_quorum_damage_total", "", nil, counter, "Times that damage was found in this node's files of quorum queues.",
			float64(s.Quorum.Damages)},
		{"brokerd_stream_missing_bytes", "", nil, gauge, "Bytes of streams that this node has yet to copy or repair.",
			float64(s.Quorum.Standing.Missing)},
		{"brokerd_quorum_lag_entries", "", nil, gauge,
			"Entries that the member lacks which is furthest behind, of the groups that this node leads.",
			float64(s.Quorum.Lag.Entries)},
		{"brokerd_quorum_lag_seconds", "", nil, gauge,
			"For how long a member has been behind at most, of the groups that this node leads.",
			s.Quorum.Lag.Time.Seconds()},
		{"brokerd_quorum_unsynced_bytes", "", nil, gauge,
			"Bytes by which the groups that this node leads are ahead of its disk; see quorum.max_unsynced.",
			float64(s.Quorum.Unsynced)},

		{"", "rabbitmq_raft_term_total", nil, counter, "Terms of the Raft groups of quorum queues, added up.",
			float64(s.Quorum.Standing.Term)},
		{"", "rabbitmq_raft_log_last_written_index", nil, gauge, "Last entries of these groups on this node, added up.",
			float64(s.Quorum.Standing.Last)},
		{"", "rabbitmq_raft_log_commit_index", nil, gauge, "Last entries that a majority is known to have, added up.",
			float64(s.Quorum.Standing.Committed)},
		{"", "rabbitmq_raft_log_last_applied_index", nil, gauge, "Last entries that have taken effect on this node, added up.",
			float64(s.Quorum.Standing.Applied)},
		{"", "rabbitmq_raft_log_snapshot_index", nil, gauge, "Last entries that were cut off the logs on this node, added up.",
			float64(s.Quorum.Standing.Cut)},
		{"", "rabbitmq_raft_max_commit_latency_seconds", map[string]string{"ra_system": "quorum_queues"}, gauge,
			"Highest commit latency of the groups that this node leads.", s.Quorum.Standing.CommitLatency.Seconds()},
	}
}

// metadataFamilies are about the Raft group of the metadata.
func metadataFamilies(s *Snapshot) (list []family) {
	for _, m := range perMember {
		list = append(list, family{"", "rabbitmq_" + m.name, metadataGroup, gauge, m.help,
			m.value(&s.Metadata)})
	}
	return list
}
