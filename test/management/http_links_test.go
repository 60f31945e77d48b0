package management

import (
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestLinkStatus(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, func(c *config.Config) { c.Links.Predeclared = true })
	r.user("watcher", "monitoring", "%2F")
	r.user("stranger", "monitoring", "")
	refused := `"amqp://guest:hunter2@` + r.node.Addrs()[0] + `"`
	await := func(path string, parts ...string) {
		t.Helper()
		for _, part := range parts {
			testwait.Until(t, path+" has "+part, func() bool {
				body := r.ask("watcher", "GET", path, "").body
				if strings.Contains(body, "hunter2") {
					t.Fatalf("%s shows the password: %s", path, body)
				}
				return strings.Contains(body, part)
			})
		}
	}
	for _, component := range []string{"shovel", "federation-upstream"} {
		_, err := r.node.Broker().Admin().PutParameter(cluster.HoldBack(t.Context()), meta.Parameter{VHost: "/", Component: component, Name: "old",
			Value: []byte(`{"src-uri": ` + refused + `, "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}`)})
		testmust.Succeed(t, err)
	}
	r.expect(
		step{"PUT", "/api/queues/%2F/q", `{"durable": true}`, 201, ""},
		step{"POST", "/api/exchanges/%2F/amq.default/publish", `{"routing_key": "q", "payload": "", "payload_encoding": "string", "properties": {}}`, 200, "true"},
		step{"PUT", "/api/parameters/shovel/%2F/s", `{"value": {"src-uri": "amqp://", "src-queue": "q", "dest-uri": "amqp://", "dest-exchange": "amq.fanout"}}`, 201, ""},
		step{"PUT", "/api/parameters/shovel/%2F/early", `{"value": {"src-uri": "amqp://", "src-queue": "none", "dest-uri": "amqp://", "dest-queue": "q"}}`, 201, ""},
		step{"PUT", "/api/parameters/federation-upstream/%2F/u", `{"value": {"uri": ` + refused + `}}`, 201, ""},
		step{"PUT", "/api/policies/%2F/p", `{"pattern": "^amq.topic", "definition": {"federation-upstream": "u"}}`, 201, ""},
		step{"PUT", "/api/policies/%2F/typo", `{"pattern": "^x", "definition": {"federation-upstream": "v"}}`, 201, ""})
	await("/api/shovels", `"state":"blocked"`, `"dest_exchange":"amq.fanout"`, `"state":"disabled"`, "brokerctl shovels enable")
	await("/api/shovels/vhost/%2F/old", "guest:xxxxx@")
	await("/api/federation-links/%2F/state/down", `"status":"error"`, `"upstream_exchange":"amq.topic"`)
	await("/api/brokerd/doctor", "bind a queue at the destination", "correct the user and password", "shovel 'old' is disabled",
		"upstream 'old' is disabled", "there is no upstream 'v'", "set_cluster_name", "declare the missing queue")
	await("/metrics", `brokerd_link_up{kind="shovel",name="s",vhost="/"} 0`, `rabbitmq_federation_links{status="error"} 1`,
		`rabbitmq_shovel_dynamic{status="disabled"} 1`)
	for path, want := range map[string]string{"/api/shovels": "[]", "/api/federation-links/%2F": "[]", "/api/shovels/vhost/%2F/s": notFound} {
		if a := r.ask("stranger", "GET", path, ""); a.body != want {
			t.Errorf("%s without permissions: %s, want %s", path, a.body, want)
		}
	}
	r.expect(
		step{"PUT", "/api/queues/%2F/to", `{"durable": true}`, 201, ""},
		step{"POST", "/api/bindings/%2F/e/amq.fanout/q/to", `{}`, 201, ""})
	await("/api/shovels/%2F?page=1&name=s", `"state":"running"`, `"forwarded":1`, "last_message_at")
	r.expect(step{"DELETE", "/api/shovels/vhost/%2F/s/restart", "", 204, ""})
	await("/api/shovels/%2F?page=1&name=s", `"forwarded":0`, `"state":"running"`)
	r.expect(
		step{"GET", "/api/shovels/vhost/%2F/old", "", 200, "hunter2"},
		step{"DELETE", "/api/shovels/vhost/%2F/old/restart", "", 400, "disabled"},
		step{"DELETE", "/api/shovels/vhost/%2F/s", "", 204, ""},
		step{"DELETE", "/api/shovels/vhost/%2F/s/restart", "", 404, ""})
}
