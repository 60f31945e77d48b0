package management

import (
	"encoding/json"
	"fmt"
	"io"
	nethttp "net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// httpRig is a running node.
type httpRig struct {
	t    testing.TB
	node *node.Node
	http *nethttp.Client
}

func startHTTP(t testing.TB, edit ...func(*config.Config)) *httpRig {
	t.Helper()
	n := testcluster.StartOne(t, func(cfg *config.Config) {
		cfg.Node.Name, cfg.HTTP.Listen, cfg.Cluster.Listen = "one", "127.0.0.1:0", ""
		cfg.Memory.Limit = 4 << 30 // the race detector takes a lot of it
		for _, e := range edit {
			e(cfg)
		}
	})
	return &httpRig{t: t, node: n.Node(), http: &nethttp.Client{Transport: &nethttp.Transport{DisableKeepAlives: true, DialContext: memnet.DialContext},
		Timeout:       30 * time.Second,
		CheckRedirect: func(*nethttp.Request, []*nethttp.Request) error { return nethttp.ErrUseLastResponse }}}
}

// answer is what came back.
type answer struct {
	status int
	header nethttp.Header
	body   string
}

// ask sends a request as a user whose password equals the name. An empty name means guest, and "-"
// means no credentials.
func (r *httpRig) ask(user, method, path, body string, headers ...string) answer {
	r.t.Helper()
	q, err := nethttp.NewRequestWithContext(r.t.Context(), method, "http://"+r.node.HTTPAddr()+path, strings.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	if user == "" {
		user = "guest"
	}
	if user != "-" {
		q.SetBasicAuth(user, user)
	}
	for i := 0; i+1 < len(headers); i += 2 {
		q.Header.Set(headers[i], headers[i+1])
	}
	resp, err := r.http.Do(q)
	if err != nil {
		r.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		r.t.Fatal(err)
	}
	return answer{resp.StatusCode, resp.Header, string(b)}
}

// get asks for JSON.
func (r *httpRig) get(path string) (v any) {
	r.t.Helper()
	a := r.ask("", "GET", path, "")
	if err := json.Unmarshal([]byte(a.body), &v); err != nil || a.status != 200 {
		r.t.Fatalf("GET %s: %d %q: %v", path, a.status, a.body, err)
	}
	return v
}

// user makes a user with a tag and all permissions in a virtual host, none if that is empty.
func (r *httpRig) user(name, tag, vhost string) {
	r.t.Helper()
	r.expect(step{"PUT", "/api/users/" + name, fmt.Sprintf(`{"password": %q, "tags": %q}`, name, tag), 201, ""})
	if vhost != "" {
		r.expect(step{"PUT", "/api/permissions/" + vhost + "/" + name, `{"configure": ".*", "write": ".*", "read": ".*"}`, 201, ""})
	}
}

// step is a request and what must come back: the status, and a part of the body.
type step struct {
	method, path, body string
	status             int
	want               string
}

func (r *httpRig) expect(steps ...step) {
	r.t.Helper()
	for _, s := range steps {
		if memnet.Current() != nil {
			settle() // a queue answers before it updates its counters
		}
		if a := r.ask("", s.method, s.path, s.body); a.status != s.status || !strings.Contains(a.body, s.want) {
			r.t.Errorf("%s %s %s: %d %s, want %d %s", s.method, s.path, s.body, a.status, a.body, s.status, s.want)
		}
	}
}

const notFound = `{"error":"Object Not Found","reason":"Not Found"}`

func TestObjects(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string][]step{
		"vhosts": {
			{"PUT", "/api/vhosts/a%2Fb", `{"description": "d", "tags": "one,two"}`, 201, ""},
			{"GET", "/api/vhosts/a%2Fb", "", 200, `"tags":["one","two"]`},
			{"PUT", "/api/vhosts/a%2Fb", `{"tracing": true}`, 204, ""},
			{"GET", "/api/vhosts/a%2Fb", "", 200, `"description":"","metadata":{"description":"","tags":[],"default_queue_type":"classic"}`},
			{"GET", "/api/vhosts/a%2Fb/permissions", "", 200, `"user":"guest"`},
			{"PUT", "/api/vhosts/x", `[]`, 400, `{"error":"bad_request","reason":"not_json"}`},
			{"PUT", "/api/vhosts/x", `"{}"`, 400, `JSON-decoded to a string`},
			{"DELETE", "/api/vhosts/a%2Fb", "", 204, ""},
			{"DELETE", "/api/vhosts/a%2Fb", "", 404, notFound},
			{"POST", "/api/vhosts/%2F/start/one", "", 204, ""},
			{"POST", "/api/vhosts/%2F/start/two", "", 400, "nodedown"},
		},
		"users": {
			{"PUT", "/api/users/u", `{"password": "p"}`, 400, "tags_not_present"},
			{"PUT", "/api/users/u", `{"password": "p", "tags": " a, b,,c"}`, 201, ""},
			{"GET", "/api/users/u", "", 200, `"tags":["a","b","c"]`},
			{"GET", "/api/users/without-permissions", "", 200, `"name":"u"`},
			{"PUT", "/api/users/u", `{"tags": []}`, 204, ""},
			{"GET", "/api/users/u", "", 200, `"password_hash":""`},
			{"PUT", "/api/users/u", `{"password": "p", "password_hash": "", "tags": ""}`, 400, "both_password_and_password_hash_are_provided"},
			{"PUT", "/api/user-limits/u/max-channels", `{"value": 3}`, 204, ""},
			{"GET", "/api/user-limits/u", "", 200, `[{"user":"u","value":{"max-channels":3}}]`},
			{"DELETE", "/api/user-limits/u/max-channels", "", 204, ""},
			{"DELETE", "/api/user-limits/u/max-channels", "", 204, ""},
			{"PUT", "/api/permissions/%2F/u", `{"configure": "", "write": ""}`, 400, "read"},
			{"PUT", "/api/permissions/%2F/u", `{"configure": "(", "write": "", "read": ""}`, 400, "configure"},
			{"PUT", "/api/permissions/%2F/u", `{"configure": "", "write": "", "read": ".*"}`, 201, ""},
			{"GET", "/api/users/u/permissions", "", 200, `[{"user":"u","vhost":"/","configure":"","write":"","read":".*"}]`},
			{"PUT", "/api/permissions/%2F/nobody", `{"configure": "", "write": "", "read": ""}`, 400, "vhost_or_user_not_found"},
			{"PUT", "/api/topic-permissions/%2F/u", `{"exchange": "amq.topic", "write": "a", "read": "b"}`, 201, ""},
			{"PUT", "/api/topic-permissions/%2F/u", `{"exchange": "x", "write": "a", "read": "b"}`, 204, ""},
			{"DELETE", "/api/topic-permissions/%2F/u/x", "", 204, ""},
			{"GET", "/api/topic-permissions/%2F/u", "", 200, `[{"user":"u","vhost":"/","exchange":"amq.topic","write":"a","read":"b"}]`},
			{"POST", "/api/users/bulk-delete", `{"users": ["nobody", "u"]}`, 204, ""},
			{"GET", "/api/users/u", "", 404, notFound},
		},
		"exchanges": {
			{"PUT", "/api/exchanges/%2F/x", `{"type": "topic", "durable": "true"}`, 201, ""},
			{"PUT", "/api/exchanges/%2F/x", `{"type": "topic", "durable": true}`, 204, ""},
			{"PUT", "/api/exchanges/%2F/x", `{"type": "fanout", "durable": true}`, 400,
				`"reason":"inequivalent arg 'type' for exchange 'x' in vhost '/': received 'fanout' but current is 'topic'"`},
			{"GET", "/api/exchanges/%2F/amq.default", "", 200, `"name":""`},
			{"PUT", "/api/exchanges/%2F/amq.mine", `{}`, 401, `{"error":"not_authorised","reason":"Access refused. Cause: exchange name 'amq.mine' contains reserved prefix`},
			{"PUT", "/api/exchanges/none/x", `{}`, 404, `{"error":"not_found","reason":"vhost_not_found"}`},
			{"DELETE", "/api/exchanges/%2F/x?if-unused=true", "", 204, ""},
			{"GET", "/api/exchanges/%2F/x", "", 404, notFound},
		},
		"queues": {
			{"PUT", "/api/queues/%2F/q", `{"durable": "true", "arguments": {"x-max-length": 10, "x": 1.5}, "vhost": "ignored"}`, 201, ""},
			{"GET", "/api/queues/%2F/q", "", 200, `"arguments":{"x":1.5,"x-max-length":10}`},
			{"PUT", "/api/queues/%2F/q", `{"durable": "maybe"}`, 400, "durable"},
			{"PUT", "/api/queues/%2F/r", `{"node": "two"}`, 400, "Node 'two' could not be contacted"},
			{"PUT", "/api/queues/%2F/r", `{"node": "one", "arguments": []}`, 201, ""},
			{"PUT", "/api/queues/%2F/s", `{"arguments": {"a": null}}`, 400, "null_not_allowed"},
			{"PUT", "/api/queues/%2F/s", `{"arguments": {"x": ` + strings.Repeat(`{"a": `, 127) + "1" + strings.Repeat("}", 128) + "}", 201, ""},
			{"DELETE", "/api/queues/%2F/s", "", 204, ""},
			{"PUT", "/api/queues/%2F/s", `{"arguments": {"x": ` + strings.Repeat(`{"a": `, 128) + "1" + strings.Repeat("}", 129) + "}", 400, "arguments: want at most 128"},
			{"PUT", "/api/queues/%2F/s", `{"arguments": {"x": ` + strings.Repeat("[", 9000) + strings.Repeat("]", 9000) + "}}", 400, "arguments: want at most 128"},
			{"PUT", "/api/queues/%2F/s", `{"arguments": {"` + strings.Repeat("n", 256) + `": 1}}`, 400, "a name of 256 bytes"},
			{"POST", "/api/exchanges/%2F/amq.default/publish", `{"properties": {}, "routing_key": "q", "payload": "aGk=", "payload_encoding": "base64"}`, 200,
				`{"routed":true}`},
			{"DELETE", "/api/queues/%2F/q?if-empty=true", "", 400, "queue 'q' in vhost '/' not empty"},
			{"POST", "/api/queues/%2F/q/get", `{"count": "1", "ackmode": "ack_requeue_true", "encoding": "auto"}`, 200,
				`[{"payload_bytes":2,"redelivered":false,"exchange":"","routing_key":"q","message_count":0,"properties":{},"payload":"hi","payload_encoding":"string"}]`},
			{"POST", "/api/queues/%2F/q/get", `{"count": -1, "ackmode": "ack_requeue_true", "encoding": "base64", "truncate": 1}`, 200, `"payload":"aA=="`},
			{"POST", "/api/queues/%2F/none/get", `{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}`, 404, "NOT_FOUND - no queue 'none'"},
			{"POST", "/api/queues/%2F/q/get", `{"count": 1}`, 400, "missing: ackmode, encoding"},
			{"POST", "/api/queues/%2F/q/actions", `{"action": "sync"}`, 204, ""},
			{"DELETE", "/api/queues/%2F/q/contents", "", 204, ""},
			{"GET", "/api/queues/%2F/q?disable_stats=true&enable_queue_totals=true", "", 200, `"messages":0`},
			{"DELETE", "/api/queues/%2F/q?if-empty=true", "", 204, ""},
			{"DELETE", "/api/queues/%2F/r", "", 204, ""},
		},
		"bindings": {
			{"PUT", "/api/queues/%2F/b", "", 201, ""},
			{"POST", "/api/bindings/%2F/e/amq.headers/q/b", `{"routing_key": "a/b c"}`, 201, ""},
			{"GET", "/api/bindings/%2F/e/amq.headers/q/b/a%252Fb%2Bc", "", 200, `"properties_key":"a%2Fb+c"`},
			{"GET", "/api/queues/%2F/b/bindings", "", 200, `[{"source":"","vhost":"/","destination":"b"`},
			{"DELETE", "/api/bindings/%2F/e/amq.headers/q/b/a%252Fb%2Bc", "", 204, ""},
			{"GET", "/api/bindings/%2F/e/amq.headers/q/b", "", 200, "[]"},
			{"POST", "/api/bindings/%2F/e/none/q/b", "", 404, `{"error":"not_found","reason":"no exchange 'none' in vhost '/'"}`},
			{"POST", "/api/bindings/%2F/e/amq.default/q/b", "", 401, "Access refused."},
			{"DELETE", "/api/queues/%2F/b", "", 204, ""},
		},
		"policies": {
			{"PUT", "/api/policies/%2F/p", `{"pattern": "^a", "definition": {"max-length": 5}, "priority": 2, "apply-to": "queues"}`, 201, ""},
			{"GET", "/api/policies/%2F", "", 200, `[{"vhost":"/","name":"p","pattern":"^a","apply-to":"queues","definition":{"max-length":5},"priority":2}]`},
			{"PUT", "/api/policies/%2F/p", `{"pattern": "^a", "definition": {"max-length": 6}}`, 204, ""},
			{"GET", "/api/policies/%2F/p", "", 200, `"apply-to":"all"`},
			{"PUT", "/api/policies/%2F/p", `{"pattern": "^a", "definition": {"nonsense": 6}}`, 400, "nonsense"},
			{"PUT", "/api/operator-policies/%2F/p", `{"pattern": "^a", "definition": {"max-length": 4}, "apply-to": "queues"}`, 201, ""},
			{"PUT", "/api/queues/%2F/a", "", 201, ""},
			{"GET", "/api/queues/%2F/a?columns=policy,operator_policy,effective_policy_definition", "", 200,
				`{"policy":"p","operator_policy":"p","effective_policy_definition":{"max-length":4}}`},
			{"DELETE", "/api/operator-policies/%2F/p", "", 204, ""},
			{"DELETE", "/api/policies/%2F/p", "", 204, ""},
			{"DELETE", "/api/policies/%2F/p", "", 404, notFound},
			{"DELETE", "/api/queues/%2F/a", "", 204, ""},
		},
		"parameters": {
			{"PUT", "/api/parameters/nonsense/%2F/n", `{"value": 1}`, 400, "component nonsense not found"},
			{"PUT", "/api/parameters/federation-upstream/%2F/n", `{"value": {"uri": null}}`, 400, `Validation failed\n\nupstream 'n': uri`},
			{"PUT", "/api/parameters/federation-upstream/%2F/n", `{"value": {"uri": "amqp:///up"}}`, 201, ""},
			{"GET", "/api/parameters/federation-upstream/%2F/n", "", 200, `{"value":{"uri":"amqp:///up"},"vhost":"/","component":"federation-upstream","name":"n"}`},
			{"DELETE", "/api/parameters/federation-upstream/%2F/n", "", 204, ""},
			{"PUT", "/api/global-parameters/g", `{"value": {"a": [1, null]}}`, 201, ""},
			{"GET", "/api/global-parameters/g", "", 200, `{"name":"g","value":{"a":[1,null]}}`},
			{"DELETE", "/api/global-parameters/g", "", 204, ""},
			{"PUT", "/api/vhost-limits/%2F/max-queues", `{"value": 1000}`, 204, ""},
			{"GET", "/api/parameters/vhost-limits/%2F/limits", "", 200, `{"max-queues":1000}`},
			{"PUT", "/api/vhost-limits/%2F/max-queues", `{"value": "many"}`, 400, "max-queues should be a number"},
			{"DELETE", "/api/vhost-limits/%2F/max-queues", "", 204, ""},
		},
		"cluster": {
			{"PUT", "/api/cluster-name", `{"name": "blue"}`, 204, ""},
			{"GET", "/api/overview?columns=cluster_name,node", "", 200, `{"cluster_name":"blue","node":"one"}`},
			{"GET", "/api/nodes?columns=name,running,partitions,mem_alarm", "", 200, `[{"name":"one","partitions":[],"running":true,"mem_alarm":false}]`},
			{"GET", "/api/nodes/two", "", 404, notFound},
			{"PUT", "/api/feature-flags/quorum_queue/enable", "", 204, ""},
			{"PUT", "/api/feature-flags/nonsense/enable", "", 400, "unsupported"},
			{"POST", "/api/rebalance/queues", "", 204, ""},
		},
		"health": {
			{"GET", "/api/aliveness-test/%2F", "", 200, `{"status":"ok"}`},
			{"GET", "/api/health/checks/alarms", "", 200, `{"status":"ok"}`},
			{"GET", "/api/health/checks/ready-to-serve-clients", "", 200, `{"status":"ok"}`},
			{"GET", "/api/health/checks/node-is-quorum-critical", "", 200, "single node cluster"},
			{"GET", "/api/health/checks/quorum-queues-without-elected-leaders/all-vhosts", "", 200, `{"status":"ok"}`},
			{"GET", "/api/health/checks/quorum-queues-without-elected-leaders/vhost/%2F/pattern/%5Eq", "", 200, `{"status":"ok"}`},
			{"GET", "/api/health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/%28", "", 400, "Invalid pattern"},
			{"GET", "/api/health/checks/port-listener/1", "", 503, `"status":"failed"`},
			{"GET", "/api/health/checks/protocol-listener/amqp091", "", 200, `"protocol":"amqp"`},
			{"GET", "/api/health/checks/protocol-listener/mqtt", "", 503, `"missing":"mqtt"`},
			{"GET", "/api/health/checks/certificate-expiration/1/hours", "", 400, "Supported units"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) { startHTTP(t).expect(steps...) })
		})
	}
}

// TestNodeOfQueue wishes for another node as the leader of a queue, for which the permissions of
// the user count all the same.
func TestNodeOfQueue(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	r := pair(t)[0]
	r.user("stranger", "administrator", "")
	for user, want := range map[string]int{"guest": 201, "stranger": 401} {
		if a := r.ask(user, "PUT", "/api/queues/%2F/"+user, `{"node": "two"}`); a.status != want {
			t.Errorf("%s: %d %s, want %d", user, a.status, a.body, want)
		}
	}
}

// TestLocation binds a queue and finds the binding where the answer says, as Terraform does.
func TestLocation(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	r.expect(step{"PUT", "/api/queues/%2F/q", "", 201, ""})
	for _, body := range []string{`{}`, `{"routing_key": "a~b"}`, `{"routing_key": "k", "arguments": {"n": 5000000000, "t": {"a": [1.5]}}}`} {
		a := r.ask("", "POST", "/api/bindings/%2F/e/amq.direct/q/q", body)
		location := a.header.Get("Location")
		if a.status != 201 || !strings.HasPrefix(location, "q/") {
			t.Fatalf("%s: %d, Location %q", body, a.status, location)
		}
		r.expect(step{"DELETE", "/api/bindings/%2F/e/amq.direct/q/" + location, "", 204, ""})
	}
}

func TestHTTPDefinitions(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	r.expect(
		step{"POST", "/api/definitions", `{"vhosts": [{"name": "v"}], "queues": [{"name": "q", "vhost": "v", "durable": true, "auto_delete": false, "arguments": {}}]}`, 204, ""},
		step{"POST", "/api/definitions", `{"queues": [{"name": "q", "vhost": "v", "durable": false, "auto_delete": false, "arguments": {}}]}`, 204, ""},
		step{"PUT", "/api/permissions/v/guest", `{"configure": ".*", "write": ".*", "read": ".*"}`, 201, ""},
		step{"GET", "/api/queues/v/q?columns=durable", "", 200, `{"durable":true}`},
		step{"POST", "/api/definitions", `{"queues": [{"name": "r", "vhost": "none", "durable": true, "auto_delete": false, "arguments": {}}]}`, 400, "none"},
		step{"POST", "/api/definitions/v", `{"queues": [{"name": "r", "vhost": "elsewhere", "durable": true}], "users": [{}]}`, 204, ""},
		step{"GET", "/api/queues/v/r?columns=vhost", "", 200, `{"vhost":"v"}`},
		step{"POST", "/api/definitions/v", `{"metadata": {"description": "shop", "tags": ["eu"], "default_queue_type": "quorum"}, "description": "shop"}`, 204, ""},
		step{"GET", "/api/vhosts/v?columns=default_queue_type,description,tags", "", 200, `{"default_queue_type":"quorum","description":"shop","tags":["eu"]}`},
		step{"POST", "/api/definitions", `{"queues": [{"name": "r", "vhost": "v", "arguments": {"x-queue-type": "stream"}}], "permissions": [
			{"user": "nobody", "vhost": "v", "configure": "", "write": "", "read": ""}]}`, 400, "nobody"},
		step{"POST", "/api/definitions", `{`, 400, "failed_to_parse_json"},
		step{"GET", "/api/definitions/none", "", 400, "vhost_not_found"},
	)
	form := "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"d.json\"\r\n\r\n{\"queues\": [{\"name\": \"f\"}]}\r\n--b--\r\n"
	if a := r.ask("", "POST", "/api/definitions/v", form, "Content-Type", "multipart/form-data; boundary=b"); a.status != 204 {
		t.Errorf("a form: %d %s", a.status, a.body)
	}
	first := r.ask("", "GET", "/api/definitions/v?download=mine.json", "")
	if !strings.Contains(first.body, `"name":"f"`) || first.header.Get("Content-Disposition") != `attachment; filename="mine.json"` {
		t.Errorf("%v %s", first.header, first.body)
	}
	if a := r.ask("", "GET", "/api/definitions/v", "", "If-None-Match", first.header.Get("ETag")); a.status != 304 || a.body != "" {
		t.Errorf("with the tag of the same definitions: %d %s", a.status, a.body)
	}
	r.expect(step{"DELETE", "/api/queues/v/f", "", 204, ""})
	if a := r.ask("", "GET", "/api/definitions/v", "", "If-None-Match", first.header.Get("ETag")); a.status != 200 {
		t.Errorf("with the tag of other definitions: %d %s", a.status, a.body)
	}
}

func TestClients(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	conn, err := amqp.DialConfig("amqp://guest:guest@"+r.node.Addrs()[0], amqp.Config{Properties: amqp.Table{"connection_name": "probe"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare("q", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("q", "tag", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := ch.PublishWithContext(t.Context(), "", "q", false, false, amqp.Publishing{Body: []byte("x")}); err != nil {
			t.Fatal(err)
		}
		d := <-deliveries
		if err := d.Ack(false); err != nil {
			t.Fatal(err)
		}
	}
	testwait.Until(t, "three messages counted for the queue", func() bool {
		stats, _ := r.get("/api/queues/%2F/q").(map[string]any)["message_stats"].(map[string]any)
		return stats["publish"] == 3.0 && stats["deliver"] == 3.0 && stats["ack"] == 3.0 && stats["deliver_no_ack"] == 0.0
	})
	testwait.Until(t, "and for the virtual host", func() bool {
		stats, _ := r.get("/api/vhosts/%2F").(map[string]any)["message_stats"].(map[string]any)
		return stats["publish"] == 3.0 && stats["ack"] == 3.0
	})
	list := r.get("/api/connections/").([]any)
	if len(list) != 1 {
		t.Fatalf("connections: %v", list)
	}
	c := list[0].(map[string]any)
	if c["user_provided_name"] != "probe" || c["state"] != "running" || c["channels"] != 1.0 || c["node"] != "one" {
		t.Errorf("connection: %v", c)
	}
	consumer := r.get("/api/consumers").([]any)[0].(map[string]any)
	if consumer["consumer_tag"] != "tag" || consumer["queue"].(map[string]any)["name"] != "q" {
		t.Errorf("consumer: %v", consumer)
	}
	name := strings.ReplaceAll(c["name"].(string), " ", "%20")
	if got := r.get("/api/channels/" + name + "%20(1)").(map[string]any); got["consumer_count"] != 1.0 || len(got["consumer_details"].([]any)) != 1 {
		t.Errorf("channel: %v", got)
	}
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	if a := r.ask("", "DELETE", "/api/connections/"+name, "", "X-Reason", "maintenance"); a.status != 204 {
		t.Errorf("closing: %d %s", a.status, a.body)
	}
	if e := <-closed; e == nil || e.Code != 320 || !strings.Contains(e.Reason, "maintenance") {
		t.Errorf("the client was told %v", e)
	}
}

// TestExchangeStats publishes to exchanges, also in a transaction, and asks what they got and gave.
func TestExchangeStats(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	conn, err := amqp.Dial("amqp://guest:guest@" + r.node.Addrs()[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	r.expect(step{"PUT", "/api/queues/%2F/one", "", 201, ""}, step{"PUT", "/api/queues/%2F/two", "", 201, ""},
		step{"POST", "/api/bindings/%2F/e/amq.fanout/q/one", "", 201, ""}, step{"POST", "/api/bindings/%2F/e/amq.fanout/q/two", "", 201, ""})
	for _, tx := range []bool{false, true} {
		ch, err := conn.Channel()
		if err != nil {
			t.Fatal(err)
		}
		if tx {
			if err := ch.Tx(); err != nil {
				t.Fatal(err)
			}
		}
		for _, exchange := range []string{"amq.fanout", "", "amq.fanout", "amq.direct"} {
			if err := ch.PublishWithContext(t.Context(), exchange, "one", false, false, amqp.Publishing{Body: []byte("x")}); err != nil {
				t.Fatal(err)
			}
		}
		if tx {
			if err := ch.TxCommit(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, want := range map[string][2]float64{"amq.fanout": {4, 8}, "amq.default": {2, 2}, "amq.direct": {2, 0}} {
		testwait.Until(t, "what was published to "+name, func() bool {
			stats, _ := r.get("/api/exchanges/%2F/" + name).(map[string]any)["message_stats"].(map[string]any)
			return stats["publish_in"] == want[0] && stats["publish_out"] == want[1]
		})
	}
	r.expect(step{"GET", "/api/exchanges?columns=name,message_stats.publish_in&sort=message_stats.publish_in&sort_reverse=true&page=1&page_size=1", "", 200,
		`"items":[{"message_stats":{"publish_in":4},"name":"amq.fanout"}]`})
	// Samples go back as far as they are known.
	for path, number := range map[string]string{"exchanges/%2F/amq.fanout": "message_stats.publish_in", "overview": "message_stats.publish", "vhosts/%2F": "message_stats.publish"} {
		object := r.get("/api/" + path + "?msg_rates_age=3600&msg_rates_incr=5").(map[string]any)
		group, name, _ := strings.Cut(number, ".")
		details, _ := object[group].(map[string]any)[name+"_details"].(map[string]any)
		if samples, _ := details["samples"].([]any); len(samples) == 0 || len(samples) > 360 {
			t.Errorf("%s: %d samples of %s, want those since the start", path, len(samples), number)
		}
	}
}

func TestLists(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	for i := range 7 {
		r.expect(step{"PUT", fmt.Sprintf("/api/queues/%%2F/q%d", i), fmt.Sprintf(`{"arguments": {"x-max-length": %d}}`, 10-i), 201, ""})
	}
	r.expect(
		step{"GET", "/api/queues?page=2&page_size=3&columns=name", "", 200, `{"total_count":7,"item_count":3,"filtered_count":7,"page":2,"page_size":3,"page_count":3,` +
			`"items":[{"name":"q3"},{"name":"q4"},{"name":"q5"}]}`},
		step{"GET", "/api/queues/%2F?page=2&page_size=2&name=Q%5B1-4%5D&use_regex=true&columns=name", "", 200, `"items":[{"name":"q3"},{"name":"q4"}]`},
		step{"GET", "/api/queues/%2F?page=1&name=%5Eq(%3F!1)&use_regex=true&columns=name&page_size=2", "", 200, `"items":[{"name":"q0"},{"name":"q2"}]`},
		step{"GET", "/api/queues?page=1&page_size=2&sort=arguments.x-max-length&columns=name", "", 200, `"items":[{"name":"q6"},{"name":"q5"}]`},
		step{"GET", "/api/queues?sort=name&sort_reverse=true&columns=name&page=1&page_size=1", "", 200, `"items":[{"name":"q6"}]`},
		step{"GET", "/api/queues?page=4&page_size=3", "", 400, `{"error":"page_out_of_range","reason":"Page out of range, page: 4 page size: 3, len: 7"}`},
		step{"GET", "/api/queues?page=4611686018427387905&page_size=2", "", 400, `Page out of range, page: 4611686018427387905 page size: 2, len: 7`},
		step{"GET", "/api/exchanges?page=4611686018427387905&page_size=2", "", 400, "page_out_of_range"},
		step{"GET", "/api/queues?page=1&name=" + strings.Repeat("a", 4097), "", 400, "want at most 4096"},
		step{"GET", "/api/queues/%2F?page=1&name=q1&columns=name", "", 200, `{"total_count":7,"item_count":1,"filtered_count":1,`},
		step{"GET", "/api/queues?page=0", "", 400, "page number 0, page size undefined"},
		step{"GET", "/api/queues?page=1&page_size=501", "", 400, "invalid_pagination_parameters"},
		step{"GET", "/api/queues?page=1&name=none", "", 200, `"page_count":0,"items":[]`},
		step{"GET", "/api/queues?columns=nonsense", "", 200, "[{},{},{},{},{},{},{}]"},
		step{"GET", "/api/queues?sort_reverse=yes", "", 400, "sort_reverse"},
	)
}

// TestSamples asks for samples of the past. They are bounded, and none is older than its subject.
func TestSamples(t *testing.T) {
	t.Parallel()
	began := float64(time.Now().UnixMilli())
	r := startHTTP(t)
	for _, c := range []struct {
		age, step int
		valid     bool
	}{
		{60, 5, true}, {1000, 1, true}, {1001, 1, false}, {365 * 24 * 3600, 24 * 3600, true}, {366 * 24 * 3600, 24 * 3600, false}, {5, 60, false},
		{36028806018963968, 36028797018963969, false}, {36028806018963968, 36028797018963968, false},
	} {
		o := r.get(fmt.Sprintf("/api/overview?lengths_age=%d&lengths_incr=%d", c.age, c.step)).(map[string]any)
		samples, _ := o["queue_totals"].(map[string]any)["messages_details"].(map[string]any)["samples"].([]any)
		if len(samples) > 0 != c.valid || c.valid && samples[len(samples)-1].(map[string]any)["timestamp"].(float64) < began {
			t.Errorf("%+v: got %v", c, samples)
		}
	}
	r.expect(step{"GET", "/api/brokerd/timeline?age=604801", "", 400, "at most 168h"}, step{"GET", "/api/brokerd/timeline?step=90", "", 400, "whole minutes"},
		step{"GET", "/api/brokerd/timeline?queue=q", "", 400, "virtual host"}, step{"GET", "/api/brokerd/timeline?age=x", "", 400, "want a number"})
}

func TestHTTP(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, func(c *config.Config) { c.HTTP.Origins, c.HTTP.MaxBody = []string{"https://ops.test"}, 1000 })
	r.expect(
		step{"GET", "/api", "", 301, ""}, step{"GET", "/api/index.html", "", 200, "/api/queues/:vhost/:name"},
		step{"GET", "/cli/", "", 200, "rabbitmqadmin"}, step{"GET", "/cli/rabbitmqadmin", "", 404, "rabbitmqadmin"},
		step{"GET", "/api/none", "", 404, notFound}, step{"GET", "/api//overview", "", 404, notFound}, step{"GET", "/api/./whoami", "", 200, "guest"},
		step{"GET", "/api/queues/%2F/a%2500b", "", 404, notFound},
		step{"PUT", "/api/queues/%2F/", "", 405, ""},
		step{"PUT", "/api/queues/%2F/q", strings.Repeat(" ", 1001), 400, "http.max_body"},
		step{"PUT", "/api/queues/%2F/q", "{\"a\": \"\xff\"}", 400, "not_json"},
		step{"PUT", "/api/queues/%2F/q", "{} x", 400, "not_json"},
	)
	if a := r.ask("", "PUT", "/api/whoami", ""); a.status != 405 || a.header.Get("Allow") != "HEAD, GET, OPTIONS" {
		t.Errorf("a method that the path does not have: %d %v", a.status, a.header)
	}
	if a := r.ask("", "GET", "/api/whoami", "", "Accept", "text/html"); a.status != 406 {
		t.Errorf("for HTML alone: %d", a.status)
	}
	for origin, want := range map[string]string{"https://ops.test": "https://ops.test", "https://other.test": ""} {
		a := r.ask("-", "OPTIONS", "/api/whoami", "", "Origin", origin, "Access-Control-Request-Headers", "authorization")
		if a.status != 200 || a.header.Get("Access-Control-Allow-Origin") != want || (a.header.Get("Access-Control-Allow-Headers") != "") != (want != "") {
			t.Errorf("a page of %s: %d %v", origin, a.status, a.header)
		}
	}
	for _, c := range []struct {
		method  string
		headers []string
		want    int
	}{
		{"PUT", nil, 201}, {"DELETE", []string{"Sec-Fetch-Site", "same-origin"}, 204},
		{"PUT", []string{"Origin", "https://ops.test", "Sec-Fetch-Site", "cross-site"}, 201},
		{"DELETE", []string{"Origin", "https://other.test", "Sec-Fetch-Site", "cross-site"}, 403},
		{"DELETE", []string{"Origin", "https://other.test"}, 403}, {"DELETE", []string{"Origin", "null"}, 403},
		{"GET", []string{"Origin", "https://other.test", "Sec-Fetch-Site", "cross-site"}, 200},
		{"DELETE", []string{"Origin", "http://" + r.node.HTTPAddr()}, 204},
	} {
		if a := r.ask("", c.method, "/api/exchanges/%2F/x", "", c.headers...); a.status != c.want {
			t.Errorf("%s with %v: %d %s, want %d", c.method, c.headers, a.status, a.body, c.want)
		}
	}
	for header, want := range map[string]int{"": 401, "Basic !!!": 400, "Basic Z3Vlc3Q=": 400, "Bearer x": 401, "Basic Z3Vlc3Q6d3Jvbmc=": 401} {
		a := r.ask("-", "GET", "/api/whoami", "", "Authorization", header)
		if a.status != want || (a.header.Get("WWW-Authenticate") != "") != (want == 401) {
			t.Errorf("Authorization %q: %d %v", header, a.status, a.header)
		}
	}
}
