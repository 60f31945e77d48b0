package cluster

import (
	"encoding/json"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/losses"
)

// Some parameters and policy keys have an effect in RabbitMQ but none here. They are stored so that
// definitions survive an import and export, and the operator gets a warning.

// IdleShovelKeys are the keys of a shovel that have had no effect since RabbitMQ 4.2.
var IdleShovelKeys = []string{"dest-properties", "dest-application-properties", "dest-message-annotations"}

// IdleParameter returns a warning if a runtime parameter has no effect here. It returns "" for
// supported parameters and for global ones that are merely notes.
func IdleParameter(p *meta.Parameter) string {
	if p.VHost == "" {
		if (p.Name == MQTTCertificateVHosts || p.Name == MQTTPortVHosts) && json.Unmarshal(p.Value, new(map[string]string)) != nil {
			return "it is not an object of vhost names: the MQTT clients that it applies to are refused"
		}
		return ""
	}
	if _, ok := limited(p); ok || p.HoldsUndoDefaults() {
		return ""
	}
	switch p.Component {
	case "shovel":
		var keys map[string]any
		_ = json.Unmarshal(p.Value, &keys) // a malformed shovel reports itself
		for _, key := range IdleShovelKeys {
			if keys[key] != nil {
				return key + " does nothing: a shovel does not change a message of AMQP 1.0"
			}
		}
		return ""
	case "federation-upstream", "federation-upstream-set", losses.IntentComponent:
		return ""
	}
	return "parameters of the component '" + p.Component + "' do nothing here"
}

// IdlePolicy returns a warning that names the keys of p that only RabbitMQ acts on, or "".
func IdlePolicy(p *meta.Policy) string {
	names := policy.IdleKeys(p)
	if len(names) == 0 {
		return ""
	}
	does := " does nothing here"
	if len(names) > 1 {
		does = " do nothing here"
	}
	return strings.Join(names, ", ") + does
}

// Global parameters that choose the vhost of an MQTT client. Each is a JSON object of vhost names.
const (
	MQTTCertificateVHosts = "mqtt_default_vhosts"        // by the subject of the certificate
	MQTTPortVHosts        = "mqtt_port_to_vhost_mapping" // by the port of the listener
)
