package metrics

import "github.com/brokerd/brokerd/cluster/pubsub"

// subscriberFamilies describe the clean MQTT sessions of this node.
func subscriberFamilies(s pubsub.Stats) []family {
	return []family{
		{"brokerd_mqtt_backlog_bytes", "", nil, gauge, "Memory of the messages that wait for clean MQTT sessions.", float64(s.Bytes)},
		{"brokerd_mqtt_messages_dropped_total", "", nil, counter, "Deliveries of QoS 0 that found the backlog of a clean MQTT session full.", float64(s.Dropped)},
		{"brokerd_mqtt_subscribers_disconnected_total", "", nil, counter,
			"Clean MQTT sessions that were ended because they read too slowly or may have missed messages.", float64(s.Ended)},
	}
}
