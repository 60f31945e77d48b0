package rabbit

import "slices"

// Lacking are the plugins that come with RabbitMQ, and whose features brokerd does not have.
var Lacking = []string{
	"rabbitmq_auth_backend_internal_loopback", "rabbitmq_peer_discovery_aws", "rabbitmq_peer_discovery_consul",
	"rabbitmq_peer_discovery_etcd", "rabbitmq_sharding", "rabbitmq_top", "rabbitmq_tracing", trustStore,
	"rabbitmq_web_mqtt_examples", "rabbitmq_web_stomp_examples",
}

// needs holds the plugins that RabbitMQ enables along with another.
var needs = map[string][]string{
	"rabbitmq_exchange_federation":   {"rabbitmq_federation_common"},
	"rabbitmq_federation":            {"rabbitmq_queue_federation", "rabbitmq_exchange_federation"},
	"rabbitmq_federation_management": {"rabbitmq_management", "rabbitmq_federation"},
	"rabbitmq_federation_prometheus": {"rabbitmq_federation", "rabbitmq_prometheus"},
	"rabbitmq_management":            {"rabbitmq_web_dispatch", "rabbitmq_management_agent"},
	"rabbitmq_management_agent":      {"rabbitmq_web_dispatch"},
	"rabbitmq_peer_discovery_aws":    {"rabbitmq_peer_discovery_common"},
	"rabbitmq_peer_discovery_consul": {"rabbitmq_peer_discovery_common"},
	"rabbitmq_peer_discovery_etcd":   {"rabbitmq_peer_discovery_common"},
	"rabbitmq_peer_discovery_k8s":    {"rabbitmq_peer_discovery_common"},
	"rabbitmq_prometheus":            {"rabbitmq_management_agent", "rabbitmq_web_dispatch"},
	"rabbitmq_queue_federation":      {"rabbitmq_federation_common"},
	"rabbitmq_shovel_management":     {"rabbitmq_management", "rabbitmq_shovel"},
	"rabbitmq_shovel_prometheus":     {"rabbitmq_shovel", "rabbitmq_prometheus"},
	"rabbitmq_stream_management":     {"rabbitmq_management", "rabbitmq_stream"},
	"rabbitmq_top":                   {"rabbitmq_management"},
	"rabbitmq_tracing":               {"rabbitmq_management"},
	"rabbitmq_web_mqtt":              {"rabbitmq_mqtt"},
	"rabbitmq_web_mqtt_examples":     {"rabbitmq_web_dispatch", "rabbitmq_web_mqtt"},
	"rabbitmq_web_stomp":             {"rabbitmq_stomp"},
	"rabbitmq_web_stomp_examples":    {"rabbitmq_web_dispatch", "rabbitmq_web_stomp"},
}

// Implies reports whether RabbitMQ counts a plugin as enabled with this list. Unlike Enabled, it does
// not say whether the feature works.
func Implies(listed []string, plugin string) bool {
	return slices.ContainsFunc(listed, func(name string) bool { return name == plugin || Implies(needs[name], plugin) })
}

// Known returns RabbitMQ's plugins and the listed ones, sorted.
func Known(listed []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(BuiltIn, Lacking, listed))))
}

// Implied returns the listed plugins and those that they need, sorted.
func Implied(listed []string) []string {
	return slices.DeleteFunc(Known(listed), func(name string) bool { return !Implies(listed, name) })
}
