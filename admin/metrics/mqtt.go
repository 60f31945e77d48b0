package metrics

// mqttFamilies describe the persistent sessions and the stores that the node leads.
func mqttFamilies(s *Snapshot) []family {
	m := &s.MQTT
	return []family{
		{"brokerd_mqtt_sessions", "", nil, gauge, "Persistent MQTT sessions whose queue this node leads.", float64(m.Sessions)},
		{"brokerd_mqtt_retained_messages", "", nil, gauge, "Retained messages in the MQTT stores that this node leads.", float64(m.Retained)},
		{"brokerd_mqtt_retained_bytes", "", nil, gauge, "Size of these, as counted against mqtt.max_retained_bytes.", float64(m.RetainedBytes)},
		{"brokerd_mqtt_retained_refused_total", "", nil, counter, "Messages not retained for lack of room.", float64(m.Refused)},
		{"brokerd_mqtt_store_memory_bytes", "", nil, gauge, "Memory of this node's copies of MQTT stores, as counted against mqtt.max_store_memory.", float64(m.Memory)},
		{"brokerd_mqtt_wills", "", nil, gauge, "Wills in the MQTT stores that this node leads.", float64(m.Wills)},
		{"brokerd_mqtt_wills_inherited_total", "", nil, counter, "Wills that this node has taken over from lost nodes.", float64(m.WillsPublished)},
		{"brokerd_mqtt_wills_unstored_total", "", nil, counter, "Wills that only their client's node has, for lack of room in the store.", float64(m.WillsRefused)},
		{"brokerd_mqtt_qos2_waiting_messages", "", nil, gauge, "Accepted QoS 2 messages that have not reached all their queues.", float64(m.Waiting)},
		{"brokerd_mqtt_qos2_resent_total", "", nil, counter, "Accepted QoS 2 messages that a queue got again because it could not write them to its disk.", float64(m.Resent)},
	}
}
