//go:build e2e

package differential

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config/rabbit"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// lists asks the running RabbitMQ what it has, and requires a verdict of brokerd on each item.
type lists struct {
	brokers   pair
	known     table
	node      node // brokers[1]
	brokerctl string
}

func (l lists) check(t *testing.T) {
	for _, list := range []struct {
		name  string
		check func(*testing.T, *generator)
	}{{"keys", l.policyKeys}, {"features", l.features}, {"plugins", l.plugins}, {"series", l.series}, {"terms", l.terms}} {
		t.Run(list.name, func(t *testing.T) {
			g := newGenerator(list.name, 0)
			testmust.Succeed(t, new(side).try(func(*side) { list.check(t, g) }))
			g.play(t, l.brokers, l.known)
		})
	}
}

// ask evaluates an Erlang expression for a list of lines, of which there must be some.
func (l lists) ask(t *testing.T, least int, expression string) []string {
	file := filepath.Join(t.TempDir(), "lines")
	l.brokers[0].ctl.output("eval", fmt.Sprintf(`ok = file:write_file(%q, lists:join("\n", begin %s end)).`, file, expression))
	lines := strings.Split(string(must(os.ReadFile(file))), "\n")
	t.Log(len(lines), "items")
	if len(lines) < least {
		t.Fatalf("RabbitMQ lists only %q", lines)
	}
	return slices.Sorted(slices.Values(lines))
}

// policyValues has a valid value for each policy key.
var policyValues = []any{20, 2, "balanced", "drop-head", "at-most-once", "lazy", "7D"}

// policyKeys sets each key in each way, with the first value that RabbitMQ takes.
func (l lists) policyKeys(t *testing.T, g *generator) {
	model := &side{broker: l.brokers[0], vhost: home}
	for _, kind := range []string{"policy", "operator_policy"} {
		for _, key := range l.ask(t, 10, "[atom_to_list(K) || {K, _} <- rabbit_registry:lookup_all("+kind+"_validator)]") {
			var r resource
			if !slices.ContainsFunc(policyValues, func(v any) bool {
				definition := object{key: v}
				if key == "routing-key" {
					definition["shards-per-node"] = 1
				}
				r = policyResource(kind, home, key, "^nothing$", "queues", 0, definition)
				status, _ := model.call("guest", "PUT", r.path, r.body)
				model.call("guest", "DELETE", r.path, nil)
				return status < 300
			}) {
				t.Fatalf("policyValues has no value for %s", key)
			}
			for _, write := range []func(resource){g.writeByHTTP, g.writeByTool, g.writeByImport} {
				write(r)
				g.readByHTTP(r)
				g.deleteByHTTP(r)
			}
		}
	}
}

func (l lists) features(t *testing.T, g *generator) {
	for _, name := range l.ask(t, 30, "[atom_to_list(F) || {F, P} <- maps:to_list(rabbit_feature_flags:list()), not is_map_key(deprecation_phase, P)]") {
		r := resource{path: "feature-flags/" + name + "/enable", body: object{}, set: []string{"enable_feature_flag", name}}
		g.writeByHTTP(r)
		g.writeByTool(r)
	}
	for _, r := range []resource{
		{kind: "flags", path: "feature-flags", fields: "name state", list: []string{"list_feature_flags"}},
		{kind: "deprecated", path: "deprecated-features", fields: "name state deprecation_phase provided_by", list: []string{"list_deprecated_features"}},
	} {
		g.readByHTTP(r)
		g.readByTool(r, "json")
	}
	for _, name := range l.ask(t, 8, "[atom_to_list(F) || F <- maps:keys(rabbit_deprecated_features:list(all))]") {
		key, keyErr := readConfig(t, "rabbitmq.conf", "deprecated_features.permit."+name+" = false")
		term, termErr := readConfig(t, "advanced.config", "[{rabbit, [{permit_deprecated_features, #{"+name+" => false}}]}].")
		if len(key) != 1 || len(term) != 1 || key[0].Text != term[0].Text {
			t.Errorf("to forbid %s gives %v, %v as a key, and %v, %v as a term", name, key, keyErr, term, termErr)
		}
	}
}

// readConfig returns what a node with one file says at its start.
func readConfig(t *testing.T, name, text string, env ...string) ([]rabbit.Note, error) {
	root := t.TempDir()
	check(os.MkdirAll(root+"/etc/rabbitmq", 0o700))
	check(os.WriteFile(root+"/etc/rabbitmq/"+name, []byte(text), 0o600))
	read, err := rabbit.Read(rabbit.Host{Name: "localhost", Root: root, Environ: env})
	if err != nil {
		return nil, err
	}
	_, err = read.Presets.Config()
	return read.Notes, err
}

// plugins requires that the file and rabbitmq-plugins agree on each plugin, and that it reads back
// with those that it needs.
func (l lists) plugins(t *testing.T, _ *generator) {
	run := toolOf(l.node, l.brokerctl, "rabbitmq-plugins", "RABBITMQ_ENABLED_PLUGINS=", "RABBITMQ_IMAGE_DEFAULTS="+os.DevNull,
		"RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(t.TempDir(), "plugins"))
	offered := strings.Fields(run.output("list", "-m"))
	for _, line := range l.ask(t, 40, `All = rabbit_plugins:list(rabbit_plugins:plugins_dir()),
		Names = rabbit_plugins:strictly_plugins([element(2, P) || P <- All], All),
		[[[atom_to_list(N), " "] || N <- [P | lists:sort(rabbit_plugins:dependencies(false, [P], All))], lists:member(N, Names)] || P <- Names]`) {
		name, implied := strings.Fields(line)[0], strings.Fields(line)[1:]
		_, refusal := readConfig(t, "enabled_plugins", "["+name+"].")
		_, failed, err := run("set", "--offline", name)
		check(err)
		guards := name == "rabbitmq_trust_store"
		if !slices.Contains(offered, name) || failed != guards || (refusal != nil) != guards {
			t.Errorf("%s: listed %t, refused by the tool %t, and in the file %v", name, slices.Contains(offered, name), failed, refusal)
		}
		if got := strings.Fields(run.output("list", "-e", "-m")); !failed && !slices.Equal(got, implied) {
			t.Errorf("%s enables %q, want %q", name, got, implied)
		}
	}
}

// terms starts from the defaults of all of RabbitMQ's applications, running or not.
func (l lists) terms(t *testing.T, _ *generator) {
	for _, term := range l.ask(t, 200, `[io_lib:format("~0p.", [[{A, [Term]}]]) ||
		F <- filelib:wildcard(filename:dirname(code:lib_dir(rabbit)) ++ "/{rabbit*,amqp*,ra,aten,osiris,khepri}-*/ebin/*.app"),
		{ok, [{application, A, Keys}]} <- [file:consult(F)], Term <- proplists:get_value(env, Keys, [])]`) {
		for _, enabled := range []string{"", "ALL"} {
			notes, err := readConfig(t, "advanced.config", term, "RABBITMQ_ENABLED_PLUGINS="+enabled)
			if err != nil || slices.ContainsFunc(notes, func(n rabbit.Note) bool { return n.Unknown }) {
				t.Errorf("%s with the plugins %q: %v %v", term, enabled, err, notes)
			}
		}
	}
}

var anySample = regexp.MustCompile(`(?m)^((?:rabbitmq|erlang)_\w+)(\{.*\})? `)

// series compares the metrics of single objects, with their labels.
func (l lists) series(_ *testing.T, g *generator) {
	awaited := []string{`queue_head_message_timestamp\{.*\} 1000000000`, `connection_channels\{`, `channel_consumers\{`,
		`channel_messages_published_total\{.*exchange=""`}
	for _, kind := range []string{"classic", "quorum"} {
		q := g.newQueue(kind, object{})
		awaited = append(awaited, `channel_messages_acked_total\{.*queue="`+q.name+`".*\} 1`)
		g.add("leave one of two messages in "+q.name, func(s *side) {
			for range 2 {
				s.routed(target{key: q.name}, amqp.Publishing{Timestamp: longAgo})
			}
			check(next(must(s.ch.Consume(q.name, kind, false, false, false, false, nil))).Ack(false))
		})
	}
	g.await("scrape each object", func(s *side) {
		var text []byte
		for _, line := range awaited {
			until(line, func() bool {
				_, text = fetch("GET", "http://"+s.metrics+"/metrics/per-object", nil)
				return regexp.MustCompile(line).Match(text)
			})
		}
		if s.broker == l.node.broker { // RabbitMQ has no other node
			until("two links", func() bool {
				_, all := fetch("GET", "http://"+s.metrics+"/metrics", nil)
				return len(regexp.MustCompile(`erlang_vm_dist_node_state\{peer="member\d@localhost"\} 3`).FindAll(all, -1)) == 2
			})
		}
		for _, m := range anySample.FindAllStringSubmatch(string(text), -1) {
			s.facts["metric "+m[1]+" status"] = "present"
			for _, pair := range labelPair.FindAllStringSubmatch(m[2], -1) {
				s.facts["metric "+m[1]+" label "+pair[1]] = "present"
			}
		}
	})
}

func inJSON(v any) string { return string(must(json.Marshal(v))) }
