package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// family is one figure of a node under its own name and, if it has one, RabbitMQ's.
type family struct {
	own, rabbit string // either may be empty
	labels      prometheus.Labels
	kind        prometheus.ValueType
	help        string
	value       func(*Snapshot) float64
}

const (
	counter = prometheus.CounterValue
	gauge   = prometheus.GaugeValue
)

// eachProtocol, as the value of the label protocol, repeats a family for every client protocol.
// Its value function then finds only that protocol's stats in Snapshot.Server.
const eachProtocol = "*"

// Labels of RabbitMQ's global counters, and of the Raft group of its metadata.
var (
	protocol      = prometheus.Labels{"protocol": eachProtocol}
	metadataGroup = prometheus.Labels{"module": "rabbit_khepri", "ra_system": "coordination"}
)

// Values of the label queue_type.
const (
	classicQueue = "rabbit_classic_queue"
	quorumQueue  = "rabbit_quorum_queue"
)

// families returns the table of all figures of a node but histograms and information.
func families() []family {
	list := []family{
		{"brokerd_ready", "", nil, gauge, "Whether the node serves clients.", func(s *Snapshot) float64 { return truth(s.Ready) }},
		{"brokerd_uptime_seconds", "rabbitmq_erlang_uptime_seconds", nil, gauge, "Time since the node was started.",
			func(s *Snapshot) float64 { return s.Uptime.Seconds() }},
		{"brokerd_cluster_links_relayed", "", nil, gauge, "Nodes that this one reaches only through another, because the link is cut.",
			func(s *Snapshot) float64 { return float64(s.RelayedLinks) }},
		{"brokerd_unreachable_nodes", "rabbitmq_unreachable_cluster_peers_count", nil, gauge, "Nodes of the cluster that this node cannot reach.",
			func(s *Snapshot) float64 { return float64(s.UnreachableNodes) }},
		{"brokerd_metadata_has_leader", "", nil, gauge, "Whether the metadata group has a leader, as far as this node knows.",
			func(s *Snapshot) float64 { return truth(s.MetadataHasLeader) }},
		{"brokerd_metadata_is_leader", "", nil, gauge, "Whether this node leads the metadata group.",
			func(s *Snapshot) float64 { return truth(s.MetadataLeads) }},

		{"brokerd_connections", "rabbitmq_connections", nil, gauge, "Open client connections.",
			func(s *Snapshot) float64 { return float64(s.Server.Connections) }},
		{"brokerd_connections_opened_total", "rabbitmq_connections_opened_total", nil, counter, "Client connections opened.",
			func(s *Snapshot) float64 { return float64(s.Server.ConnectionsOpened) }},
		{"brokerd_connections_closed_total", "rabbitmq_connections_closed_total", nil, counter, "Client connections closed.",
			func(s *Snapshot) float64 { return float64(s.Server.ConnectionsClosed) }},
		{"brokerd_handshakes_failed_total", "", nil, counter, "Connections that ended before they were open.",
			func(s *Snapshot) float64 { return float64(s.Server.HandshakesFailed) }},
		{"brokerd_logins_refused_total", "", nil, counter, "AMQP logins refused.",
			func(s *Snapshot) float64 { return float64(s.Server.LoginsRefused) }},
		{"brokerd_channels", "rabbitmq_channels", nil, gauge, "Open channels.",
			func(s *Snapshot) float64 { return float64(s.Server.Channels) }},
		{"", "rabbitmq_connection_channels", nil, gauge, "Open channels.",
			func(s *Snapshot) float64 { return float64(s.Server.Channels) }},
		{"", "rabbitmq_queue_consumers", nil, gauge, "Consumers of the queues that this node leads.",
			func(s *Snapshot) float64 { return float64(s.Queues.Consumers) }},
		{"brokerd_channels_opened_total", "rabbitmq_channels_opened_total", nil, counter, "Channels opened.",
			func(s *Snapshot) float64 { return float64(s.Server.ChannelsOpened) }},
		{"brokerd_channels_closed_total", "rabbitmq_channels_closed_total", nil, counter, "Channels closed.",
			func(s *Snapshot) float64 { return float64(s.Server.ChannelsClosed) }},
		{"brokerd_publishers", "rabbitmq_global_publishers", protocol, gauge, "Open channels that have published.",
			func(s *Snapshot) float64 { return float64(s.Server.Publishers) }},
		{"brokerd_consumers", "rabbitmq_consumers", nil, gauge, "Consumers of the queues that this node leads.",
			func(s *Snapshot) float64 { return float64(s.Queues.Consumers) }},
		// Queues do not know the protocols of their consumers.
		{"", "rabbitmq_global_consumers", prometheus.Labels{"protocol": "amqp091"}, gauge, "Consumers of the queues that this node leads.",
			func(s *Snapshot) float64 { return float64(s.Queues.Consumers) }},

		{"brokerd_received_bytes_total", "rabbitmq_connection_incoming_bytes_total", nil, counter, "Bytes of AMQP frames read from clients.",
			func(s *Snapshot) float64 { return float64(s.Server.BytesRead) }},
		{"brokerd_sent_bytes_total", "rabbitmq_connection_outgoing_bytes_total", nil, counter, "Bytes of AMQP frames written to clients.",
			func(s *Snapshot) float64 { return float64(s.Server.BytesWritten) }},
		{"brokerd_reads_total", "rabbitmq_connection_incoming_packets_total", nil, counter, "Reads from clients that brought frames.",
			func(s *Snapshot) float64 { return float64(s.Server.Reads) }},
		{"brokerd_writes_total", "rabbitmq_connection_outgoing_packets_total", nil, counter, "Writes of frames to clients.",
			func(s *Snapshot) float64 { return float64(s.Server.Writes) }},

		{"brokerd_queues", "rabbitmq_queues", nil, gauge, "Queues that this node leads.",
			func(s *Snapshot) float64 { return float64(s.Queues.Queues) }},
		{"brokerd_queues_declared_total", "rabbitmq_queues_declared_total", nil, counter, "Declarations of queues, new or not.",
			func(s *Snapshot) float64 { return float64(s.Server.QueuesDeclared) }},
		{"brokerd_queues_created_total", "rabbitmq_queues_created_total", nil, counter, "Queues that were made on this node.",
			func(s *Snapshot) float64 { return float64(s.Broker.QueuesCreated) }},
		{"brokerd_queues_deleted_total", "rabbitmq_queues_deleted_total", nil, counter, "Queues that were deleted on this node.",
			func(s *Snapshot) float64 { return float64(s.Broker.QueuesDeleted) }},
		{"brokerd_queue_messages", "rabbitmq_queue_messages", nil, gauge, "Messages in the queues that this node leads.",
			func(s *Snapshot) float64 {
				return float64(s.Queues.Ready + s.Queues.Unacked + s.Queues.Delayed + s.Queues.DeadLetters)
			}},
		{"brokerd_queue_messages_ready", "rabbitmq_queue_messages_ready", nil, gauge, "Messages ready to be delivered.",
			func(s *Snapshot) float64 { return float64(s.Queues.Ready) }},
		{"brokerd_queue_messages_unacked", "rabbitmq_queue_messages_unacked", nil, gauge, "Messages delivered and not acknowledged yet.",
			func(s *Snapshot) float64 { return float64(s.Queues.Unacked) }},
		{"brokerd_queue_messages_delayed", "", nil, gauge, "Messages that wait for their next delivery after consumers gave them back.",
			func(s *Snapshot) float64 { return float64(s.Queues.Delayed) }},
		{"brokerd_queue_messages_dlx", "", nil, gauge, "Dead letters that wait for the queues that are to get them.",
			func(s *Snapshot) float64 { return float64(s.Queues.DeadLetters) }},

		{"brokerd_cluster_vhosts", "", nil, gauge, "Virtual hosts of the cluster.", func(s *Snapshot) float64 { return float64(s.VHosts) }},
		{"brokerd_cluster_users", "", nil, gauge, "Users of the cluster.", func(s *Snapshot) float64 { return float64(s.Users) }},
		{"brokerd_cluster_exchanges", "", nil, gauge, "Exchanges of the cluster.",
			func(s *Snapshot) float64 { return float64(s.Exchanges) }},
		{"brokerd_cluster_queues", "", nil, gauge, "Queues of the cluster.",
			func(s *Snapshot) float64 { return float64(s.ClusterQueues) }},
		{"brokerd_cluster_bindings", "", nil, gauge, "Bindings of the cluster.",
			func(s *Snapshot) float64 { return float64(s.Bindings) }},
	}
	return slices.Concat(list, publishFamilies(), deliveryFamilies(), deadLetterFamilies(), channelFamilies(),
		loginFamilies(eachProtocol, func(s *Snapshot) (uint64, uint64) { return s.Server.LoginsAccepted, s.Server.LoginsRefused }),
		loginFamilies("http", func(s *Snapshot) (uint64, uint64) { return s.HTTPLoginsAccepted, s.HTTPLoginsRefused }),
		quorumFamilies(), metadataFamilies(), resourceFamilies())
}

// loginFamilies count the logins by one protocol.
func loginFamilies(name string, count func(*Snapshot) (accepted, refused uint64)) []family {
	labels := prometheus.Labels{"protocol": name}
	return []family{
		{"", "rabbitmq_auth_attempts_total", labels, counter, "Logins tried.",
			func(s *Snapshot) float64 { accepted, refused := count(s); return float64(accepted + refused) }},
		{"", "rabbitmq_auth_attempts_succeeded_total", labels, counter, "Logins accepted.",
			func(s *Snapshot) float64 { accepted, _ := count(s); return float64(accepted) }},
		{"", "rabbitmq_auth_attempts_failed_total", labels, counter, "Logins refused.",
			func(s *Snapshot) float64 { _, refused := count(s); return float64(refused) }},
	}
}

// resourceFamilies are memory, disk and what limits them.
func resourceFamilies() []family {
	return []family{
		{"brokerd_memory_used_bytes", "", nil, gauge, "Memory of the process that counts against its limit.",
			func(s *Snapshot) float64 { return float64(s.MemoryUsed) }},
		{"brokerd_memory_limit_bytes", "rabbitmq_resident_memory_limit_bytes", nil, gauge, "Memory above which publishers are blocked.",
			func(s *Snapshot) float64 { return float64(s.MemoryLimit) }},
		{"brokerd_message_memory_bytes", "rabbitmq_queue_process_memory_bytes", nil, gauge, "Messages that queues hold in memory.",
			func(s *Snapshot) float64 { return float64(s.MessageMemory) }},
		{"brokerd_message_memory_limit_bytes", "", nil, gauge, "Memory that queues may take for messages.",
			func(s *Snapshot) float64 { return float64(s.MessageBudget) }},
		{"brokerd_disk_free_bytes", "rabbitmq_disk_space_available_bytes", nil, gauge, "Free space in the file system of the messages.",
			func(s *Snapshot) float64 { return float64(s.Store.Free) }},
		{"brokerd_disk_free_limit_bytes", "rabbitmq_disk_space_available_limit_bytes", nil, gauge,
			"Free space below which publishers are blocked.", func(s *Snapshot) float64 { return float64(s.DiskMinFree) }},
		{"brokerd_alarm_memory", "rabbitmq_alarms_memory_used_watermark", nil, gauge, "Whether publishers are blocked for want of memory.",
			func(s *Snapshot) float64 { return truth(s.MemoryAlarm) }},
		{"brokerd_alarm_disk", "rabbitmq_alarms_free_disk_space_watermark", nil, gauge,
			"Whether publishers are blocked for want of disk space.", func(s *Snapshot) float64 { return truth(s.DiskAlarm) }},
		{"brokerd_alarm_file_descriptors", "rabbitmq_alarms_file_descriptor_limit", nil, gauge,
			"Whether new connections are refused for want of file descriptors.", func(s *Snapshot) float64 { return truth(s.FewFiles) }},
		{"", "rabbitmq_process_open_fds", nil, gauge, "Open file descriptors.", func(s *Snapshot) float64 { return s.OpenFiles }},
		{"", "rabbitmq_process_max_fds", nil, gauge, "File descriptors that may be open.", func(s *Snapshot) float64 { return s.MaxFiles }},
		{"", "rabbitmq_process_resident_memory_bytes", nil, gauge, "Resident memory of the process.",
			func(s *Snapshot) float64 { return s.Resident }},

		{"brokerd_store_trouble", "", nil, gauge, "Whether something keeps the store from storing messages or giving space back.",
			func(s *Snapshot) float64 { return truth(s.Store.Trouble != "") }},
		{"brokerd_store_commits_total", "rabbitmq_io_write_ops_total", nil, counter, "Group commits.", func(s *Snapshot) float64 { return float64(s.Store.Commits) }},
		{"brokerd_store_syncs_total", "rabbitmq_io_sync_ops_total", nil, counter, "Files synced.", func(s *Snapshot) float64 { return float64(s.Store.Syncs) }},
		{"brokerd_store_operations_total", "", nil, counter, "Operations completed.",
			func(s *Snapshot) float64 { return float64(s.Store.Ops) }},
		{"brokerd_store_written_bytes_total", "rabbitmq_io_write_bytes_total", nil, counter, "Blocks of messages written.",
			func(s *Snapshot) float64 { return float64(s.Store.Bytes) }},
		{"brokerd_store_loads_total", "rabbitmq_io_read_ops_total", nil, counter, "Blocks loaded back into memory.",
			func(s *Snapshot) float64 { return float64(s.Store.Loads) }},
		{"brokerd_store_damaged_blocks_total", "", nil, counter, "Damaged blocks of classic queues met.",
			func(s *Snapshot) float64 { return float64(s.Store.Corrupt) }},
		{"brokerd_store_damaged_copies_total", "", nil, counter, "Damaged blocks of quorum queues met.",
			func(s *Snapshot) float64 { return float64(s.Store.CorruptCopies) }},
		{"brokerd_store_damaged_files_total", "", nil, counter, "Times that a file of messages was found damaged.",
			func(s *Snapshot) float64 { return float64(s.Store.Damaged) }},
		{"brokerd_store_scrubs_total", "", nil, counter, "Complete passes that verified the stored messages.",
			func(s *Snapshot) float64 { return float64(s.Store.Scrubs) }},
		{"brokerd_metadata_damages_total", "", nil, counter, "Times that the files of the metadata were found damaged.",
			func(s *Snapshot) float64 { return float64(s.MetadataDamages) }},
		{"brokerd_store_reclaimed_files_total", "", nil, counter, "Files of deleted messages reclaimed.",
			func(s *Snapshot) float64 { return float64(s.Store.GCRuns) }},
		{"brokerd_store_live_bytes", "", nil, gauge, "Stored messages.", func(s *Snapshot) float64 { return float64(s.Store.Live) }},
		{"brokerd_store_disk_bytes", "", nil, gauge, "Disk space that the store takes.",
			func(s *Snapshot) float64 { return float64(s.Store.Disk) }},
	}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
