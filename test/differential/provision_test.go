//go:build e2e

package differential

import (
	"fmt"
	"slices"
	"strings"
)

// provisioner writes a program that provisions one vhost and one user, and removes them again.
type provisioner struct {
	*generator
	user string
}

// provision returns the program of a seed. Each step takes any of the ways that its object has.
func provision(seed uint64) *program {
	g := provisioner{generator: newGenerator(fmt.Sprint("t", seed, "t"), seed)}
	g.vhost, g.user = g.oddName(), g.oddName()
	made := []resource{g.vhostResource(), g.userResource()}
	for _, r := range made {
		g.write(r)
	}
	g.add("let guest in", func(s *side) { s.put(route("permissions", g.vhost, "guest"), permissions(".*", ".*", ".*")) })
	kinds := []func(name string) resource{g.permission, g.topicPermission, g.policy, g.operatorPolicy, g.parameter,
		g.globalParameter, g.vhostLimit, g.userLimit}
	for _, i := range g.Perm(len(kinds))[:3] {
		name := g.oddName()
		var r resource
		for range 1 + g.IntN(2) { // the second replaces the first
			r = kinds[i](name)
			g.write(r)
		}
		made = append(made, r)
	}
	for _, r := range g.topology() {
		g.write(r)
		made = append(made, r)
	}
	for _, r := range slices.Backward(made) {
		for range either(g.oneIn(3), 2, 1) { // scripts run twice
			either(r.clear != nil && g.oneIn(2), g.deleteByTool, g.deleteByHTTP)(r)
		}
		g.readByHTTP(r)
	}
	return &g.program
}

func (g provisioner) write(r resource) {
	switch way := g.IntN(3); {
	case way == 0 && r.set != nil:
		g.writeByTool(r)
	case way == 1 && r.section != "":
		g.writeByImport(r)
	default:
		g.writeByHTTP(r)
	}
	g.readByHTTP(r)
	if g.oneIn(2) {
		g.readByTool(r, pick(g.generator, "", "json"))
	}
}

// oddities mean something in a URL, in JSON, in Erlang or in a shell.
var oddities = []string{" ", "/", "%", "%2F", "+", "~", "?", "#", "&", "=", ";", ":", "@", ",", ".", "..", "*", `"`, "'", `\`,
	"<", ">", "{", "]", "$", "|", "é", "日本", "🐇"}

func (g provisioner) oddText() (text string) {
	for range 1 + g.IntN(3) {
		text += pick(g.generator, oddities...) + pick(g.generator, "", "a")
	}
	return text
}

func (g provisioner) oddName() string { return g.newName("n") + g.oddText() }

func (g provisioner) pattern() string {
	return pick(g.generator, ".*", "^$", `^a\.b`, `^(x|y z)$`, `^(?!amq\.)`, `["'<&]`, `^é\d+`, `a/b\\`)
}

// values returns a table with odd keys and values.
func (g provisioner) values() object {
	o := object{}
	for range g.IntN(3) {
		o["k"+g.oddText()] = pick[any](g.generator, g.oddText(), g.oddText(), "", "07", 7, -1, 1<<40, 2.5, true,
			[]any{g.oddText(), 1}, object{"k" + g.oddText(): g.oddText()})
	}
	return o
}

func (g provisioner) inVHost(command string, args ...string) []string {
	return append([]string{command, "-p", g.vhost}, args...)
}

func (g provisioner) vhostResource() resource {
	text, kind := "d"+g.oddText(), pick(g.generator, "classic", "quorum")
	body := object{"description": text, "tags": []any{"qa", "a-b"}, "default_queue_type": kind}
	return resource{kind: "vhost", path: route("vhosts", g.vhost), body: body, fields: "name description tags default_queue_type tracing",
		set:  []string{"add_vhost", g.vhost, "--description", text, "--tags", "qa,a-b", "--default-queue-type", kind},
		list: strings.Fields("list_vhosts name description tags default_queue_type tracing"), mark: g.name,
		clear: []string{"delete_vhost", g.vhost}, section: "vhosts", entry: object{"name": g.vhost, "metadata": body}}
}

func (g provisioner) userResource() resource {
	password := "p" + g.oddText()
	return resource{kind: "user", path: route("users", g.user), fields: "name tags hashing_algorithm limits",
		body: object{"password": password, "tags": pick[any](g.generator, "", "monitoring,management", []any{"policymaker", "own tag"})},
		set:  []string{"add_user", g.user, password}, list: []string{"list_users"}, mark: g.name,
		clear: []string{"delete_user", g.user}, section: "users", entry: object{"name": g.user}}
}

func (g provisioner) permission(string) resource {
	configure, write, read := g.pattern(), pick(g.generator, "", g.pattern()), g.pattern()
	return resource{kind: "permission", path: route("permissions", g.vhost, g.user), body: permissions(configure, write, read),
		set:   g.inVHost("set_permissions", g.user, configure, write, read),
		list:  pick(g.generator, g.inVHost("list_permissions"), []string{"list_user_permissions", g.user}),
		clear: g.inVHost("clear_permissions", g.user), section: "permissions", entry: object{"user": g.user, "vhost": g.vhost}}
}

func (g provisioner) topicPermission(exchange string) resource {
	write, read := g.pattern(), g.pattern()
	return resource{kind: "topic_permission", path: route("topic-permissions", g.vhost, g.user),
		body:    object{"exchange": exchange, "write": write, "read": read},
		set:     g.inVHost("set_topic_permissions", g.user, exchange, write, read),
		list:    pick(g.generator, g.inVHost("list_topic_permissions"), []string{"list_user_topic_permissions", g.user}),
		clear:   g.inVHost("clear_topic_permissions", g.user, exchange),
		section: "topic_permissions", entry: object{"user": g.user, "vhost": g.vhost}}
}

// policyResource takes the kind policy or operator_policy.
func policyResource(kind, vhost, name, pattern, applyTo string, priority int, definition object) resource {
	plural := strings.Replace(kind, "policy", "policies", 1)
	return resource{kind: kind, path: route(strings.ReplaceAll(plural, "_", "-"), vhost, name),
		body: object{"pattern": pattern, "apply-to": applyTo, "priority": priority, "definition": definition},
		set:  []string{"set_" + kind, "-p", vhost, "--apply-to", applyTo, "--priority", fmt.Sprint(priority), name, pattern, inJSON(definition)},
		list: []string{"list_" + plural, "-p", vhost}, clear: []string{"clear_" + kind, "-p", vhost, name},
		section: either(kind == "policy", "policies", "parameters"), entry: object{"vhost": vhost, "name": name}}
}

func (g provisioner) policy(name string) resource {
	definition := g.some(object{"dead-letter-exchange": g.oddText(), "dead-letter-routing-key": g.oddText(), "alternate-exchange": g.oddText(),
		"queue-master-locator": "min-masters", "message-ttl": 1 << 32, "max-age": "7D", "delivery-limit": -1}, 3)
	definition["max-length"] = g.IntN(1000)
	return policyResource("policy", g.vhost, name, g.pattern(), pick(g.generator, "all", "queues", "exchanges", "quorum_queues"), g.IntN(5)-1, definition)
}

func (g provisioner) operatorPolicy(name string) resource {
	key := pick(g.generator, "max-length", "message-ttl", "delivery-limit", "max-length-bytes")
	r := policyResource("operator_policy", g.vhost, name, g.pattern(), pick(g.generator, "queues", "classic_queues"), g.IntN(5), object{key: g.IntN(1000)})
	return either(len(name)%2 == 0, r, g.parameterResource(r.kind, name, r.body))
}

// parameter returns an upstream, or a set of them. No policy uses it, so nothing connects.
func (g provisioner) parameter(name string) resource {
	component, value := "federation-upstream", any(object{"uri": "amqp://", "exchange": g.oddText(), "max-hops": 1 + g.IntN(3)})
	if len(name)%2 == 0 {
		component, value = "federation-upstream-set", []any{object{"upstream": g.oddText()}}
	}
	return g.parameterResource(component, name, value)
}

func (g provisioner) parameterResource(component, name string, value any) resource {
	return resource{kind: "parameter", path: route("parameters", component, g.vhost, name), body: object{"value": value},
		set: g.inVHost("set_parameter", component, name, inJSON(value)), list: g.inVHost("list_parameters"), mark: component,
		clear:   g.inVHost("clear_parameter", component, name),
		section: "parameters", entry: object{"vhost": g.vhost, "component": component, "name": name}}
}

func (g provisioner) globalParameter(name string) resource {
	table := g.values()
	table["text"] = g.oddText()
	value := pick[any](g.generator, table, table, g.oddText(), 7, []any{g.oddText(), true})
	return resource{kind: "global_parameter", path: route("global-parameters", name), body: object{"value": value},
		set: []string{"set_global_parameter", name, inJSON(value)}, list: []string{"list_global_parameters"}, mark: g.name,
		clear: []string{"clear_global_parameter", name}, section: "global_parameters", entry: object{"name": name}}
}

func (g provisioner) vhostLimit(string) resource {
	name, n := pick(g.generator, "max-connections", "max-queues"), pick(g.generator, -1, 100, 1<<40)
	return resource{kind: "vhost_limit", path: route("vhost-limits", g.vhost, name), body: object{"value": n}, readAt: route("vhost-limits", g.vhost),
		set: g.inVHost("set_vhost_limits", inJSON(object{name: n})), list: g.inVHost("list_vhost_limits"), clear: g.inVHost("clear_vhost_limits"),
		section: "parameters", entry: object{"vhost": g.vhost, "component": "vhost-limits", "name": "limits", "value": object{name: n}}}
}

func (g provisioner) userLimit(string) resource {
	name, n := pick(g.generator, "max-connections", "max-channels"), pick(g.generator, -1, 0, 100)
	return resource{kind: "user_limit", path: route("user-limits", g.user, name), body: object{"value": n}, readAt: route("user-limits", g.user),
		set: []string{"set_user_limits", g.user, inJSON(object{name: n})}, list: []string{"list_user_limits", "--user", g.user},
		clear: []string{"clear_user_limits", g.user, pick(g.generator, name, "all")}}
}

// topology returns an exchange, a queue, and a binding to one of them.
func (g provisioner) topology() []resource {
	x, q, arguments := g.oddName(), g.oddName(), g.values()
	arguments["x-queue-type"] = "classic"
	source, kind, destination := x, "queue", q
	if g.oneIn(3) {
		source, kind, destination = "amq.topic", "exchange", x
	}
	bound := g.values()
	const declared = "name vhost type durable auto_delete arguments"
	return []resource{
		{kind: "exchange", path: route("exchanges", g.vhost, x), fields: declared + " internal",
			body: object{"type": pick(g.generator, "direct", "topic", "fanout", "headers"), "durable": true, "auto_delete": false,
				"internal": g.oneIn(4), "arguments": g.values()},
			list: g.inVHost("list_exchanges", "name", "type", "durable", "internal", "arguments"), mark: g.name,
			section: "exchanges", entry: object{"vhost": g.vhost, "name": x}},
		{kind: "queue", path: route("queues", g.vhost, q), fields: declared, body: object{"durable": true, "auto_delete": false, "arguments": arguments},
			list: g.inVHost("list_queues", "name", "durable", "arguments"), clear: g.inVHost("delete_queue", q),
			section: "queues", entry: object{"vhost": g.vhost, "name": q}},
		{kind: "binding", path: route("bindings", g.vhost, "e", source, kind[:1], destination),
			body: object{"routing_key": g.bindingKey(bound), "arguments": bound}, list: g.inVHost("list_bindings"),
			section: "bindings", entry: object{"vhost": g.vhost, "source": source, "destination": destination, "destination_type": kind}},
	}
}

// bindingKey has no tilde beside arguments, because RabbitMQ answers 500 for such a binding.
func (g provisioner) bindingKey(arguments object) string {
	key := pick(g.generator, "", g.oddText(), g.oddText())
	return either(len(arguments) > 0, strings.ReplaceAll(key, "~", "-"), key)
}
