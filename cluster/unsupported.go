package cluster

import (
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// What RabbitMQ would act on and nobody does here. It is stored all the same, so that definitions come out as they went in, but whoever
// sets it must know.

// idleComponents are the components of parameters that belong to plugins of RabbitMQ.
var idleComponents = map[string]string{
	"shovel":                  "there are no shovels here: it moves no messages; run a program that consumes and publishes, or RabbitMQ's own shovel beside",
	"federation-upstream":     "there is no federation here: no messages come from this upstream",
	"federation-upstream-set": "there is no federation here: no messages come from these upstreams",
	"federation":              "there is no federation here: it does nothing",
}

// IdleParameter says that a runtime parameter does nothing here, and what it would do; "" for one that acts, and for global ones that are
// only notes.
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

// IdlePolicy says which keys of a policy do nothing here although RabbitMQ acts on them, "" for none.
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
