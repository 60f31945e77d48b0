// Package features lists the feature flags and deprecated features that the HTTP API and brokerctl report.
package features

// Flags are the feature flags of RabbitMQ 4.2 and its plugins. All are enabled.
var Flags = []string{
	"classic_mirrored_queue_version", "classic_queue_type_delivery_support", "delete_ra_cluster_mqtt_node",
	"detailed_queues_endpoint", "direct_exchange_routing_v2", "drop_unroutable_metric", "empty_basic_get_metric",
	"feature_flags_v2", "implicit_default_bindings", "khepri_db", "listener_records_in_ets",
	"maintenance_mode_status", "message_containers", "message_containers_deaths_v2", "mqtt_v5", "quorum_queue",
	"quorum_queue_non_voters", "rabbit_exchange_type_local_random", "rabbit_mqtt_qos0_queue", "rabbitmq_4.0.0",
	"rabbitmq_4.1.0", "rabbitmq_4.2.0", "restart_streams", "stream_filtering", "stream_queue",
	"stream_sac_coordinator_unblock_group", "stream_single_active_consumer", "stream_update_config_command",
	"tracking_records_in_ets", "user_limits", "virtual_host_metadata",
}
