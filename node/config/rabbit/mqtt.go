package rabbit

import "fmt"

// mqttBehaviour translates the settings of the MQTT plugin other than its listeners.
func (t *translator) mqttBehaviour() {
	t.passwords("mqtt")
	t.set("mqtt.vhost", "/", nil) // whatever default_vhost is
	t.set("mqtt.match_routing_keys", "true", nil)
	for _, key := range []string{"vhost", "exchange", "allow_anonymous", "ignore_colons_in_username", "disconnect_on_unauthorized", "topic_alias_maximum", "sparkplug"} {
		t.copy("mqtt."+key, same, "mqtt."+key)
	}
	t.copy("mqtt.prefetch", limit(16383, "0"), "mqtt.prefetch")
	t.copy("mqtt.max_packet_size", limit(255<<20, ""), "mqtt.max_packet_size_authenticated")
	t.copy("mqtt.max_connect_size", limit(512<<10, ""), "mqtt.max_packet_size_unauthenticated")
	t.copy("mqtt.max_session_expiry", sessionExpiry(1000), "mqtt.subscription_ttl")
	t.copy("mqtt.max_session_expiry", sessionExpiry(1), "mqtt.max_session_expiry_interval_seconds")
	t.copy("stamp.mqtt_client_id", either("always", "never"), "mqtt.message_interceptors.incoming.set_client_id_annotation.enabled")
	t.copy("mqtt.tls.cert_login", same, "mqtt.ssl_cert_login")
	san := t.take("mqtt.ssl_cert_login_san_type").or("dns")
	t.copy("mqtt.tls.client_id_from", oneOf(map[string]string{"distinguished_name": "dn", "subject_alternative_name": san}), "mqtt.ssl_cert_client_id_from")
	if e := t.take("mqtt.ssl_cert_login_san_index"); e.or("0") != "0" {
		t.fail(e, "only the first alternative name of a kind can be the client id")
	}
	// Anonymous clients would get the rights of another user than the one that is meant.
	if e := t.take("mqtt.default_user", "mqtt.default_pass"); e != nil {
		if user := t.take("mqtt.default_user").or("guest"); t.take("mqtt.allow_anonymous").or("true") == "true" && user != t.take("anonymous_login_user").or("guest") {
			t.fail(e, "use anonymous_login_user and anonymous_login_pass, as in RabbitMQ 4")
		}
	}
}

// sessionExpiry converts a time that has perSecond units in a second.
func sessionExpiry(perSecond uint64) conversion {
	const tenYears = 87600 * 3600
	return func(s string) (string, error) {
		if s == "infinity" || s == "undefined" {
			return "0", nil
		}
		return whole(func(n uint64) string { return fmt.Sprint(min(max(n/perSecond, 1), tenYears), "s") })(s)
	}
}
