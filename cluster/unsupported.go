package cluster

import (
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// Some parameters and policy keys have an effect in RabbitMQ but none here. They are stored so that
// definitions survive an import and export, and the operator gets a warning.

// idleComponents are the components of parameters that belong to plugins of RabbitMQ.
var idleComponents = map[string]string{
	"shovel":                  "there are no shovels here: it moves no messages; run a program that consumes and publishes, or RabbitMQ's own shovel beside",
	"federation-upstream":     "there is no federation here: no messages come from this upstream",
	"federation-upstream-set": "there is no federation here: no messages come from these upstreams",
	"federation":              "there is no federation here: it does nothing",
}

// IdleParameter returns a warning if a runtime parameter has no effect here. It returns "" for
// supported parameters and for global ones that are merely notes.
func IdleParameter(p *meta.Parameter) string {
	if p.VHost == "" {
		if strings.HasPrefix(p.Name, "mqtt_") {
			return "there is no MQTT here: it does nothing"
		}
		return ""
	}
	if _, ok := limited(p); ok {
		return ""
	}
	if why := idleComponents[p.Component]; why != "" {
		return why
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
	return strings.Join(names, ", ") + does + ": there is no federation, and there are no streams"
}
