package metrics

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// family is one metric of a node under its own name and, if it has one, RabbitMQ's.
type family struct {
	own, rabbit string // either may be empty
	labels      prometheus.Labels
	kind        prometheus.ValueType
	help        string
	value       float64
}

const (
	counter = prometheus.CounterValue
	gauge   = prometheus.GaugeValue
)

// peerState is the metric by which RabbitMQ's alerts count the links of a cluster.
const peerState = "erlang_vm_dist_node_state"

// metadataGroup holds RabbitMQ's labels for the Raft group of the metadata.
var metadataGroup = prometheus.Labels{"module": "rabbit_khepri", "ra_system": "coordination"}

// Values of the label queue_type.
const (
	classicQueue = "rabbit_classic_queue"
	quorumQueue  = "rabbit_quorum_queue"
	streamQueue  = "rabbit_stream_queue"
)

// families returns the table of all metrics of a node except histograms and info metrics.
func families(s *Snapshot) []family {
	list := []family{
		{"brokerd_ready", "", nil, gauge, "Whether the node serves clients, or would as part of a primary.", truth(s.Ready)},
		{"brokerd_uptime_seconds", "rabbitmq_erlang_uptime_seconds", nil, gauge, "Time since the node was started.", s.Uptime.Seconds()},
		{"brokerd_clock_skew_seconds", "", nil, gauge, "How far the system clock is ahead of the time by which messages expire.", s.ClockSkew.Round(time.Millisecond).Seconds()},
		{"brokerd_cluster_links_relayed", "", nil, gauge, "Nodes that this one reaches only through another, because the link is cut.",
			float64(s.RelayedLinks)},
		{"brokerd_cluster_links_choked", "", nil, gauge, "Nodes to which the link carries heartbeats but no data.", float64(s.ChokedLinks)},
		{"brokerd_unreachable_nodes", "rabbitmq_unreachable_cluster_peers_count", nil, gauge, "Nodes of the cluster that this node cannot reach.",
			float64(s.UnreachableNodes)},
		{"brokerd_metadata_has_leader", "", nil, gauge, "Whether the metadata group has a leader, as far as this node knows.",
			truth(s.MetadataHasLeader)},
		{"brokerd_metadata_is_leader", "", nil, gauge, "Whether this node leads the metadata group.", truth(s.MetadataLeads)},

		{"brokerd_connections", "rabbitmq_connections", nil, gauge, "Open client connections.", float64(s.Server.Connections)},
		{"brokerd_connections_opened_total", "rabbitmq_connections_opened_total", nil, counter, "Client connections opened.",
			float64(s.Server.ConnectionsOpened)},
		{"brokerd_connections_closed_total", "rabbitmq_connections_closed_total", nil, counter, "Client connections closed.",
			float64(s.Server.ConnectionsClosed)},
		{"brokerd_handshakes_failed_total", "", nil, counter, "Connections that ended before they were open.",
			float64(s.Server.HandshakesFailed)},
		{"brokerd_logins_refused_total", "", nil, counter, "AMQP logins refused.", float64(s.Server.LoginsRefused)},
		{"brokerd_channels", "rabbitmq_channels", nil, gauge, "Open channels.", float64(s.Server.Channels)},
		{"", "rabbitmq_connection_channels", nil, gauge, "Open channels.", float64(s.Server.Channels)},
		{"", "rabbitmq_queue_consumers", nil, gauge, "Consumers of the queues that this node leads.", float64(s.Queues.Consumers)},
		{"brokerd_channels_opened_total", "rabbitmq_channels_opened_total", nil, counter, "Channels opened.",
			float64(s.Server.ChannelsOpened)},
		{"brokerd_channels_closed_total", "rabbitmq_channels_closed_total", nil, counter, "Channels closed.",
			float64(s.Server.ChannelsClosed)},
		{"brokerd_publishers", "", nil, gauge, "Open channels that have published.",
			float64(s.Server.Publishers)},
		{"brokerd_consumers", "rabbitmq_consumers", nil, gauge, "Consumers of the queues that this node leads.",
			float64(s.Queues.Consumers)},

		{"brokerd_received_bytes_total", "rabbitmq_connection_incoming_bytes_total", nil, counter, "Bytes of AMQP frames read from clients.",
			float64(s.Server.BytesRead)},
		{"brokerd_sent_bytes_total", "rabbitmq_connection_outgoing_bytes_total", nil, counter, "Bytes of AMQP frames written to clients.",
			float64(s.Server.BytesWritten)},
		{"brokerd_reads_total", "rabbitmq_connection_incoming_packets_total", nil, counter, "Reads from clients that brought frames.",
			float64(s.Server.Reads)},
		{"brokerd_writes_total", "rabbitmq_connection_outgoing_packets_total", nil, counter, "Writes of frames to clients.",
			float64(s.Server.Writes)},
		{"brokerd_leases_expired_total", "", nil, counter, "Deliveries that were requeued because their leases ended.",
			float64(s.Server.LeasesExpired)},
		{"brokerd_leases_extended_total", "", nil, counter, "Extensions of leases.", float64(s.Server.LeasesExtended)},
		{"brokerd_consumer_timeouts_total", "", nil, counter, "Channels or consumers that the consumer timeout has stopped.",
			float64(s.Server.ConsumerTimeouts)},

		{"brokerd_queues", "rabbitmq_queues", nil, gauge, "Queues that this node leads.", float64(s.Queues.Queues)},
		{"brokerd_queues_declared_total", "rabbitmq_queues_declared_total", nil, counter, "Declarations of queues, new or not.",
			float64(s.Server.QueuesDeclared)},
		{"brokerd_queues_created_total", "rabbitmq_queues_created_total", nil, counter, "Queues that were made on this node.",
			float64(s.Broker.QueuesCreated)},
		{"brokerd_queues_deleted_total", "rabbitmq_queues_deleted_total", nil, counter, "Queues that were deleted on this node.",
			float64(s.Broker.QueuesDeleted)},
		{"brokerd_queue_messages", "rabbitmq_queue_messages", nil, gauge, "Messages in the queues that this node leads.",
			float64(s.Queues.Ready + s.Queues.Unacked + s.Queues.Delayed + s.Queues.DeadLetters)},
		{"brokerd_queue_messages_ready", "rabbitmq_queue_messages_ready", nil, gauge, "Messages ready to be delivered.",
			float64(s.Queues.Ready)},
		{"brokerd_queue_messages_unacked", "rabbitmq_queue_messages_unacked", nil, gauge, "Messages delivered and not acknowledged yet.",
			float64(s.Queues.Unacked)},
		{"brokerd_queue_messages_delayed", "", nil, gauge, "Messages that wait for their next delivery after consumers gave them back.",
			float64(s.Queues.Delayed)},
		{"brokerd_queue_messages_dlx", "", nil, gauge, "Dead letters that wait for the queues that are to get them.",
			float64(s.Queues.DeadLetters)},
		{"brokerd_exchange_messages_delayed", "", nil, gauge, delayedHelp, sumDelayed(s.Delaying)},

		{"brokerd_upgrade_unfinished", "", nil, gauge, "Whether the cluster keeps the behaviour of an earlier release.", truth(s.UpgradeUnfinished)},
		{"brokerd_cluster_vhosts", "", nil, gauge, "Virtual hosts of the cluster.", float64(s.VHosts)},
		{"brokerd_cluster_users", "", nil, gauge, "Users of the cluster.", float64(s.Users)},
		{"brokerd_cluster_exchanges", "", nil, gauge, "Exchanges of the cluster.", float64(s.Exchanges)},
		{"brokerd_cluster_queues", "", nil, gauge, "Queues of the cluster.", float64(s.ClusterQueues)},
		{"brokerd_cluster_bindings", "", nil, gauge, "Bindings of the cluster.", float64(s.Bindings)},
	}
	for protocol, p := range s.Protocols {
		list = append(list, protocolFamilies(protocol, &p.Stats)...)
		list = append(list, family{"", "rabbitmq_global_consumers", prometheus.Labels{"protocol": protocol}, gauge,
			"Consumers on the connections to this node.", float64(p.Consumers)})
	}
	for _, peer := range slices.Compact(slices.Sorted(slices.Values(s.Peers))) { // two nodes may have one name
		list = append(list, family{"", peerState, prometheus.Labels{"peer": valid(peer)}, gauge,
			"3 for each other node that this one reaches, which is Erlang's number for a link that is up.", 3})
	}
	list = append(list, lossFamilies(s.Broker.Losses)...)
	list = append(list, subscriberFamilies(s.Broker.Subscribers)...)
	return slices.Concat(list, linkFamilies(s), messageFamilies(&s.Server), deadLetterFamilies(s), channelFamilies(s),
		loginFamilies("http", s.HTTPLoginsAccepted, s.HTTPLoginsRefused), migrationFamilies(s), trialFamilies(s), heldFamilies(s),
		contentFamilies(s), quorumFamilies(s), placementFamilies(s), streamFamilies(s), mqttFamilies(s), undoFamilies(s.Undo), metadataFamilies(s), resourceFamilies(s))
}

// loginFamilies count the logins by one protocol.
func loginFamilies(name string, accepted, refused uint64) []family {
	labels := prometheus.Labels{"protocol": name}
	return []family{
		{"", "rabbitmq_auth_attempts_total", labels, counter, "Logins tried.", float64(accepted + refused)},
		{"", "rabbitmq_auth_attempts_succeeded_total", labels, counter, "Logins accepted.", float64(accepted)},
		{"", "rabbitmq_auth_attempts_failed_total", labels, counter, "Logins refused.", float64(refused)},
	}
}

// resourceFamilies are memory, disk and what limits them.
func resourceFamilies(s *Snapshot) []family {
	return []family{
		{"brokerd_memory_used_bytes", "", nil, gauge, "Memory of the process that counts against its limit.", float64(s.MemoryUsed)},
		{"brokerd_memory_limit_bytes", "rabbitmq_resident_memory_limit_bytes", nil, gauge, "Memory above which publishers are blocked.",
			float64(s.MemoryLimit)},
		{"brokerd_message_memory_bytes", "rabbitmq_queue_process_memory_bytes", nil, gauge, "Messages that queues hold in memory.",
			float64(s.MessageMemory)},
		{"brokerd_message_memory_limit_bytes", "", nil, gauge, "Memory that queues may take for messages.", float64(s.MessageBudget)},
		{"brokerd_disk_free_bytes", "rabbitmq_disk_space_available_bytes", nil, gauge, "Free space in the file system of the messages.",
			float64(s.Store.Free)},
		{"brokerd_disk_free_limit_bytes", "rabbitmq_disk_space_available_limit_bytes", nil, gauge,
			"Free space below which publishers are blocked.", float64(s.DiskMinFree)},
		{"brokerd_alarm_memory", "rabbitmq_alarms_memory_used_watermark", nil, gauge, "Whether publishers are blocked for want of memory.",
			truth(s.MemoryAlarm)},
		{"brokerd_alarm_disk", "rabbitmq_alarms_free_disk_space_watermark", nil, gauge,
			"Whether publishers are blocked for want of disk space.", truth(s.DiskAlarm)},
		{"brokerd_alarm_file_descriptors", "rabbitmq_alarms_file_descriptor_limit", nil, gauge,
			"Whether new connections are refused for want of file descriptors.", truth(s.FewFiles)},
		{"", "rabbitmq_process_open_fds", nil, gauge, "Open file descriptors.", s.OpenFiles},
		{"", "rabbitmq_process_max_fds", nil, gauge, "File descriptors that may be open.", s.MaxFiles},
		{"", "rabbitmq_process_resident_memory_bytes", nil, gauge, "Resident memory of the process.", s.Resident},

		{"brokerd_store_trouble", "", nil, gauge, "Whether something keeps the store from storing messages or giving space back.",
			truth(s.Store.Trouble != "")},
		{"brokerd_store_commits_total", "rabbitmq_io_write_ops_total", nil, counter, "Group commits.", float64(s.Store.Commits)},
		{"brokerd_store_syncs_total", "rabbitmq_io_sync_ops_total", nil, counter, "Files synced.", float64(s.Store.Syncs)},
		{"brokerd_store_operations_total", "", nil, counter, "Operations completed.", float64(s.Store.Ops)},
		{"brokerd_store_written_bytes_total", "rabbitmq_io_write_bytes_total", nil, counter, "Blocks of messages written.",
			float64(s.Store.Bytes)},
		{"brokerd_store_loads_total", "rabbitmq_io_read_ops_total", nil, counter, "Blocks loaded back into memory.",
			float64(s.Store.Loads)},
		{"brokerd_store_damaged_blocks_total", "", nil, counter, "Damaged blocks of classic queues met.", float64(s.Store.Corrupt)},
		{"brokerd_store_damaged_copies_total", "", nil, counter, "Damaged blocks of quorum queues met.", float64(s.Store.CorruptCopies)},
		{"brokerd_store_damaged_files_total", "", nil, counter, "Times that a file of messages was found damaged.",
			float64(s.Store.Damaged)},
		{"brokerd_store_scrubs_total", "", nil, counter, "Complete passes that verified the stored messages.", float64(s.Store.Scrubs)},
		{"brokerd_metadata_damages_total", "", nil, counter, "Times that the files of the metadata were found damaged.",
			float64(s.MetadataDamages)},
		{"brokerd_store_reclaimed_files_total", "", nil, counter, "Files of deleted messages reclaimed.", float64(s.Store.GCRuns)},
		{"brokerd_store_thinned_blocks_total", "", nil, counter, "Blocks written again without their settled messages.", float64(s.Store.Thinned)},
		{"brokerd_store_shared_bodies", "", nil, gauge, "Large bodies that are stored once for all queues.", float64(s.Store.Bodies)},
		{"brokerd_store_live_bytes", "", nil, gauge, "Stored messages.", float64(s.Store.Live)},
		{"brokerd_store_disk_bytes", "", nil, gauge, "Disk space that the store takes.", float64(s.Store.Disk)},
	}
}

// summed returns a gauge for each series of table, and a function that adds an object to them.
func summed[T any](table []series[T]) (list []family, add func(T)) {
	for _, m := range table {
		f := family{rabbit: "rabbitmq_" + m.name, kind: gauge, help: m.help}
		if strings.HasPrefix(m.name, "brokerd_") {
			f.own, f.rabbit = m.name, ""
		}
		list = append(list, f)
	}
	var current T // escapes once, not for each object
	return list, func(object T) {
		current = object
		for i, m := range table {
			list[i].value += m.value(&current)
		}
	}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
