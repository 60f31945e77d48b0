package features

// Deprecated is a feature that RabbitMQ is phasing out.
type Deprecated struct {
	Name       string
	State      string // permitted if brokerd has the feature, or else denied
	Phase      string // in RabbitMQ
	ProvidedBy string
}

// AllDeprecated are those of RabbitMQ 4.2. brokerd keeps the permitted ones, so it reports no use of
// them as an obstacle to an upgrade.
var AllDeprecated = []Deprecated{
	{"amqp_address_v1", "permitted", "permitted_by_default", "rabbit"},
	{"amqp_filter_set_bug", "permitted", "permitted_by_default", "rabbit"},
	{"classic_queue_mirroring", "denied", "removed", "rabbit"},
	{"global_qos", "permitted", "permitted_by_default", "rabbit"},
	{"management_metrics_collection", "permitted", "permitted_by_default", "rabbitmq_management_agent"},
	{"queue_master_locator", "permitted", "permitted_by_default", "rabbit"},
	{"ram_node_type", "denied", "permitted_by_default", "rabbit"},
	{"transient_nonexcl_queues", "permitted", "permitted_by_default", "rabbit"},
}
