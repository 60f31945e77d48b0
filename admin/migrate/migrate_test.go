package migrate

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestOptionsAreRefusedWithoutThePassword(t *testing.T) {
	t.Parallel()
	const from = "http://u:s3cret@127.0.0.1:1"
	for _, c := range []struct {
		field string
		o     *adminv1.MigrationOptions
	}{
		{"from", nil},
		{"from", &adminv1.MigrationOptions{From: "amqp://u:s3cret@127.0.0.1"}},
		{"from", &adminv1.MigrationOptions{From: "http://u:s3cret%@127.0.0.1"}},
		{"from", &adminv1.MigrationOptions{From: "http://u:a@s3cret/b@127.0.0.1"}},
		{"amqp", &adminv1.MigrationOptions{From: from, Amqp: []string{"amqp://u:s3cret@127.0.0.1"}}},
		{"amqp", &adminv1.MigrationOptions{From: from, Amqp: []string{"amqp://"}}},
		{"ca", &adminv1.MigrationOptions{From: from, Ca: "s3cret"}},
		{"quorum", &adminv1.MigrationOptions{From: from, Quorum: "some"}},
		{"prefetch", &adminv1.MigrationOptions{From: from, Prefetch: maxPrefetch + 1}},
	} {
		if _, err := parseOptions(c.o); err == nil || !strings.Contains(err.Error(), c.field) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%v: %v, want a refusal of %s", c.o, err, c.field)
		}
	}
	s, err := parseOptions(&adminv1.MigrationOptions{From: from + "/mq/api/#/queues"})
	if err != nil || s.From != "http://127.0.0.1:1/mq" {
		t.Fatalf("got %+v, %v", s, err)
	}
	if s.Phase = finished; strings.Contains(string(s.update().Spec), "s3cret") {
		t.Error("a finished migration keeps the password")
	}
}

func TestMoveDecision(t *testing.T) {
	t.Parallel()
	plain, retry := &queueInfo{}, &queueInfo{ttl: true, deadLetters: true}
	for i, c := range []struct {
		spec        spec
		queue       *queueInfo
		there, here int64
		want        *moveDecision
	}{
		{spec{Phase: running}, plain, 0, 0, nil},
		{spec{Phase: running}, plain, 0, 1, &moveDecision{from: there}},
		{spec{Phase: running}, plain, 1, 1, &moveDecision{from: there}},
		{spec{Phase: running}, plain, 1, 0, &moveDecision{from: here}},
		{spec{Phase: finishing}, plain, 1, 0, &moveDecision{from: here}},
		{spec{Phase: finishing}, plain, 1, 1, &moveDecision{there, true, false}},
		{spec{Phase: finishing, IgnoreIdleClients: true}, plain, 1, 0, &moveDecision{there, true, true}},
		{spec{Phase: finishing}, retry, 0, 0, nil},
		{spec{Phase: finishing, RestartDelays: true}, retry, 0, 0, &moveDecision{there, true, true}},
		{spec{Phase: aborting}, plain, 0, 0, &moveDecision{here, true, true}},
		{spec{Phase: aborting}, plain, 0, 1, &moveDecision{from: there}},
	} {
		s := pairState{queues: [2]*queueInfo{plain, c.queue}}
		if got, ok := s.choose(&c.spec, [2]int64{c.there, c.here}); ok != (c.want != nil) || ok && got != *c.want {
			t.Errorf("case %d: %+v, %t; want %+v", i, got, ok, c.want)
		}
	}
}

func TestSeenSurvivesEncoding(t *testing.T) {
	t.Parallel()
	want := seen{idOf("a"): true, idOf("b"): false, idOf("c"): true}
	if got := decodeSeen(want.encode()); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// scripted returns a client of a management API that answers by the beginning of the request's URI,
// and otherwise with nothing.
func scripted(t *testing.T, answers map[string]string) *management {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := "null"
		for prefix, text := range answers {
			if strings.HasPrefix(r.RequestURI, "/api/"+prefix) {
				answer = text
			}
		}
		_, _ = io.WriteString(w, answer) // the client reports a failure
	}))
	t.Cleanup(server.Close)
	return (&spec{From: server.URL}).management()
}

// The cases that a healthy RabbitMQ without further plugins does not produce.
func TestObstacles(t *testing.T) {
	t.Parallel()
	const consumer = `[{"name":"c","vhost":"/","protocol":"AMQP 0-9-1","channels":1}]`
	const channel = `[{"connection_details":{"name":"c"},"consumer_count":1,"message_stats":[]}]`
	for i, c := range []struct {
		want    string
		answers map[string]string
	}{
		{"", map[string]string{"connections": consumer, "channels": channel}},
		{"may be a publisher", map[string]string{"connections": consumer}},
		{"may be a publisher", map[string]string{"connections": consumer, "channels": channel, "overview": `{"rates_mode":"none"}`}},
		{"may be a publisher", map[string]string{"connections?columns": `[{"name":"c","protocol":"MQTT 5-0","channels":0}]`}},
		{"does not report", map[string]string{"queues?columns": `[{"vhost":"/","name":"q","messages":0}]`}},
		{"does not report", map[string]string{"queues": `[{"vhost":"/","name":"q","messages":0,"state":"minority"}]`}},
		{"does not report", map[string]string{"queues": `[{"vhost":"/","name":"q","messages":0,"members":["a","b"],"online":["a"]}]`}},
		{"node b of RabbitMQ", map[string]string{"nodes": `[{"name":"a","running":true},{"name":"b","running":false}]`}},
		{"holds 3 delayed", map[string]string{"exchanges": `[{"vhost":"/","name":"x","type":"x-delayed-message","messages_delayed":3}]`}},
	} {
		remote, err := scripted(t, c.answers).survey(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		r := new(Service).newRunner(&spec{Phase: finishing, VHosts: []string{"/"}, IgnoreIdleClients: true})
		r.surveys, r.surveyed = [2]*survey{there: remote, here: {}}, time.Now().Add(time.Hour)
		r.match()
		if got := strings.Join(r.obstacles(), "\n"); !strings.Contains(got, c.want) || r.quiet() != (c.want == "") {
			t.Errorf("case %d: obstacles %q, want %q", i, got, c.want)
		}
	}
}

func TestPlanNamesWhatIsLeftOut(t *testing.T) {
	t.Parallel()
	export := map[string]json.RawMessage{}
	for _, section := range sections {
		export[section] = json.RawMessage("[]")
	}
	const queues = `[{"vhost":"v","name":"ha","type":"classic","durable":true,"policy":"p"},{"vhost":"v","name":"one","type":"classic","durable":true},
		{"vhost":"v","name":"odd","durable":true,"arguments":{"x-queue-type":"jms"}}]`
	export["vhosts"], export["queues"] = json.RawMessage(`[{"name":"v"}]`), json.RawMessage(queues)
	export["policies"] = json.RawMessage(`[{"vhost":"v","name":"p","pattern":"^ha$","definition":{"ha-mode":"all"}}]`)
	export["exchanges"] = json.RawMessage(`[{"vhost":"v","name":"x","type":"x-lvc"}]`)
	export["users"] = json.RawMessage(`[{"name":"guest","password_hash":"","tags":[]}]`)
	file, _ := json.Marshal(export)
	api := scripted(t, map[string]string{"definitions": string(file), "queues": queues, "nodes": `[{"enabled_plugins":["rabbitmq_auth_backend_ldap","lacks"]}]`,
		"connections": `[{"name":"a","vhost":"v","user":"ann"},{"name":"b","vhost":"v","user":"guest"}]`,
		"overview":    `{"listeners":[{"protocol":"amqp","port":1},{"protocol":"stomp/ssl"},{"protocol":"mqtt"},{"protocol":"http/web-mqtt"},{"protocol":"xmpp","port":2}]}`})
	s := newService(t)
	s.plugins = []string{"rabbitmq_auth_backend_ldap"}
	p, err := s.plan(membership.WithActor(t.Context(), "guest"), &spec{From: api.base, Quorum: quorumMirrored}, api)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"MQTT's retained", "plugin lacks", "protocol xmpp", "user 'guest' runs", "exchanges, 'x' in vhost 'v'", "queues, 'odd' in vhost 'v'"}
	if !slices.EqualFunc(p.LeftOut, want, strings.HasPrefix) || p.Definitions["users"] > 0 || !slices.Equal(p.convert, []name{{"v", "ha"}}) {
		t.Errorf("left out %q, converted %v", p.LeftOut, p.convert)
	}
	if notes := strings.Join(p.Notes, "\n"); !strings.Contains(notes, "here lacks ldap") || !strings.HasSuffix(notes, "auth explain --help): 'ann'") {
		t.Errorf("notes: %s", notes)
	}
}

func TestPlanWarnsOfVersionsAndHashes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version   string
		follows43 bool
		want      string
	}{{"4.2.5", false, ""}, {"4.3.1", true, ""}, {"4.3.1", false, "is 4.3.0"}, {"4.2.5", true, "is 4.2.0"}, {"3.13.7", false, "version 3.13.7"}} {
		p := plan{MigrationPlan: new(adminv1.MigrationPlan), spec: &spec{Version: c.version}}
		if p.reviewVersion(c.follows43); len(p.Notes) != min(len(c.want), 1) || !strings.Contains(strings.Join(p.Notes, ""), c.want) {
			t.Errorf("%+v: %q", c, p.Notes)
		}
	}
	there, err := scripted(t, map[string]string{"exchanges": `[{"vhost":"v","name":"a","type":"x-consistent-hash"},{"vhost":"v","name":"t","type":"topic"},
		{"vhost":"w","name":"c","type":"x-modulus-hash"},{"vhost":"v","name":"b","type":"x-delayed-message","arguments":{"x-delayed-type":"x-modulus-hash"}}]`}).survey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p := plan{MigrationPlan: new(adminv1.MigrationPlan), spec: &spec{VHosts: []string{"v"}}, there: there}
	if p.reviewExchanges(); !slices.EqualFunc(p.Notes, []string{"exchange 'a'", "exchange 'b'"}, strings.HasPrefix) {
		t.Errorf("notes: %q", p.Notes)
	}
}
