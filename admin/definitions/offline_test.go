package definitions

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckFiles(t *testing.T) {
	t.Parallel()
	const bound = "queues: [{name: q}]\nexchanges: [{name: orders, type: fanout}]\nbindings:\n- {source: orders, destination: q, destination_type: queue}\n"
	const theirs = bound + "- {source: payments, destination: q, destination_type: queue}\n"
	for _, c := range []struct{ file, external, want string }{
		{"$schema: s.json\n" + bound, "", "3 objects, 0+0 routes []"},
		{"queus: []", "", "a.yaml:1:1: queus: no field of definitions, did you mean queues?"},
		{"routes: []", "", "did you mean expected_routes?"},
		{"queues:\n- name: q\n  autoDelete: true", "", "a.yaml:3:3: queues[0].autoDelete: no field of queues here, did you mean auto_delete?"},
		{"expected_routes: [{exchange: x, key: k, queues: []}]", "", "did you mean routing_key?"},
		{"vhosts: [{name: v, metadata: {descripton: a}}]", "", "did you mean description?"},
		{"vhosts: [{name: v}]\nlimits: {max-queues: 1}", "", "a.yaml:2:1: limits: no field of the definitions of a cluster"},
		{"policies: [{name: p, pattern: a, definition: {mesage-ttl: 1}}]", "", "did you mean message-ttl?"},
		{"queues: [{name: q, arguments: {message-ttl: 1, x-team: a}}]", "", "routes [a.yaml:1:32: queues[0].arguments.message-ttl: has no effect, did you mean x-message-ttl?]"},
		{strings.Replace(bound, "source: orders", "source: oders", 1), "", `a.yaml:4:3: bindings[0].source = "oders": the files define no such exchange, did you mean "orders"?`},
		{theirs, "", `"payments": the files define no such exchange; add it to exchanges, or name it with --external`},
		{theirs, "payments", "4 objects"},
		{bound + "- {source: amq.rabbitmq.event, destination: q, destination_type: queue}", "", "4 objects"},
		{bound + "- {source: amq.match, destination: q, destination_type: queue, arguments: {x-match: some}}", "", "Invalid x-match field value"},
		{"permissions: [{user: u, vhost: v, configure: a, write: a, read: a}]", "", "1 objects"},
		{"vhosts: [{name: w}]\nqueues: [{name: q, vhost: v}]", "", `queues[0].vhost = "v": the files define no such vhost`},
		{"limits: {max-queues: 1}\nqueues: [{name: q}, {name: r}]", "", "4 objects"}, // as in an import
		{"parameters: [{component: shovel, name: s, value: {src-uri: 'amqp://', dest-uri: 'amqp://', src-qeue: a}}]", "", "a.yaml:1:102: parameters[0].value.src-qeue: no key of shovel, did you mean src-queue?"},
		{"parameters: [{component: shovel, name: s, value: {src-uri: 'amqp://', dest-uri: 'amqp://', src-queue: a, dest-queue: a}}]", "", "feeds itself"},
		{"parameters: [{component: federation-upstream, name: u, value: {}}]", "", "parameters[0].value.uri: want"},
		{theirs + "expected_routes: [{exchange: payments, queues: []}, {exchange: orders, queues: [q]}]", "payments",
			`1+1 routes [a.yaml:6:19: expected_routes[0]: only a cluster can verify this route: it passes the external exchange "payments"]`},
		{bound + "expected_routes: [{exchange: orders, queues: [q, audit]}]", "audit", `0+1 routes`},
		{bound + "expected_routes: [{exchange: orders, queues: [audit]}]", "audit", `reaches "q", which is not expected`},
		{bound + "expected_routes: [{exchange: orders, queues: [q, audit]}]", "", `does not reach "audit"`},
	} {
		r, err := CheckFiles(t.Context(), filesOf(c.file), CheckOptions{External: strings.Fields(c.external)})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%d objects, %d+%d routes %v", r.Objects, r.Routes, r.Unverified, r.Warnings)
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "\n") {
			t.Errorf("%s\n got %s\nwant one line with %s", c.file, got, c.want)
		}
	}
}

// TestCheckNamesEachMistakeOnce: what refers to a definition with a mistake is none.
func TestCheckNamesEachMistakeOnce(t *testing.T) {
	t.Parallel()
	_, err := CheckFiles(t.Context(), filesOf("queues: [{name: q, durable: maybe}]\nexchanges: [{name: x, type: topic, intern: true}]",
		"bindings: [{source: x, destination: q, destination_type: queue}, {source: x, destination: r, destination_type: queue}]"), CheckOptions{})
	if list, _ := err.(Errors); len(list) != 3 {
		t.Errorf("want 3 mistakes, got\n%v", err)
	}
}

func TestCheckInAVHost(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		"queues: [{name: q, brokerd_owner: 010}]": "<nil>",
		"queues: [{nmae: q}]":                     "did you mean name?",
		"queues: [{name: q, vhost: v}]":           "definitions of a whole cluster",
	} {
		if _, err := CheckFiles(t.Context(), filesOf(file), CheckOptions{VHost: "shop"}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", file, err, want)
		}
	}
}

func TestExportsPassTheCheck(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustApply(t, b, mustParse(t, readFile(t, "rabbitmq-4.json"), "f"), ApplyOptions{})
	complete := Export(b.State(), "")
	complete.WriteAllFields("c")
	files := []File{{"cluster.json", export(b, "")}, {"vhost.json", export(b, "/")}, {"http.json", complete.AppendJSON(nil)}}
	for _, name := range realExports {
		files = append(files, File{name, readFile(t, name)})
	}
	for _, f := range files {
		if _, err := CheckFiles(t.Context(), []File{f}, CheckOptions{}); err != nil {
			t.Error(err)
		}
	}
}
