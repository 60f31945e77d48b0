package management

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func withRabbitTools(c *config.Config) { c.Admin.LikeRabbitMQ = true }

func TestBalancersOfRabbitMQPassAnAlarm(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, withRabbitTools, func(c *config.Config) { c.Memory.Limit = 1 << 20 })
	r.shows("/api/health/checks/local-alarms", "memory")
	for _, path := range []string{"aliveness-test/%2F", "health/checks/is-in-service", "health/checks/ready-to-serve-clients",
		"health/checks/below-node-connection-limit"} {
		r.expect(step{"GET", "/api/" + path, "", 200, `{"status":"ok"}`})
	}
	r.expect(step{"GET", "/api/aliveness-test/absent", "", 404, ""})
}

func TestAnswersOfRabbitMQWaitForTheUpgrade(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, withRabbitTools, testcluster.UpgradedFrom(t, meta.Release05), func(c *config.Config) {
		c.Plugins = &config.Plugins{Names: []string{"rabbitmq_top"}}
	})
	provision := func() {
		r.expect(step{"PUT", "/api/vhost-limits/%2F/max-queues", `{"value":-1}`, 204, ""},
			step{"PUT", "/api/vhost-limits/%2F/max-connections", `{"value":9}`, 204, ""},
			step{"POST", "/api/definitions", `{"policies":[{"vhost":"/","name":"p","pattern":"",
				"definition":{"max-length":5,"queue-master-locator":"random"}}]}`, 204, ""})
	}
	const unusable = `{"users":[{"name":"u","password_hash":"AAAA","tags":""}]}`
	provision()
	r.expect(step{"GET", "/api/vhost-limits", "", 200, `{"max-connections":9}`},
		step{"GET", "/api/policies", "", 200, `{"max-length":5}`},
		step{"GET", "/api/nodes", "", 200, `"enabled_plugins":["rabbitmq_management"]`},
		step{"GET", "/api/health/checks/protocol-listener/mqtt", "", 503, `"missing":"mqtt"`},
		step{"POST", "/api/definitions", unusable, 400, "password_hash"})

	testmust.Succeed(t, r.node.Broker().Admin().SetBehaviour(t.Context(), meta.Release06, "a test"))
	provision()
	r.expect(step{"GET", "/api/vhost-limits", "", 200, `{"max-connections":9,"max-queues":-1}`},
		step{"PUT", "/api/queues/%2F/q", `{}`, 201, ""},
		step{"DELETE", "/api/vhost-limits/%2F/max-queues", "", 204, ""},
		step{"GET", "/api/vhost-limits", "", 200, `{"max-connections":9}`},
		step{"GET", "/api/policies", "", 200, `"queue-master-locator":"random"`},
		step{"GET", "/api/nodes", "", 200, `"enabled_plugins":["rabbitmq_top"]`},
		step{"GET", "/api/health/checks/protocol-listener/mqtt", "", 503, `"missing":["mqtt"]`},
		step{"PUT", "/api/vhosts/bare", `{}`, 201, ""},
		step{"GET", "/api/definitions/bare", "", 200, `"metadata":{`},
		step{"POST", "/api/definitions", unusable, 204, ""},
		step{"GET", "/api/users/u", "", 200, `"password_hash":"AAAA"`},
		step{"PUT", "/api/users/u", `{"password_hash":"BBBB","hashing_algorithm":"other","tags":"management"}`, 204, ""},
		step{"GET", "/api/definitions", "", 200, `"password_hash":"BBBB"`})
	if meta.VerifyPassword(r.node.Broker().State().User("u"), "") {
		t.Error("a malformed hash matches the empty password")
	}
}

func TestOperatorPoliciesAsParameters(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, withRabbitTools)
	const (
		path  = "/api/parameters/operator_policy/%2F/cap"
		value = `{"value":{"pattern":"^q","definition":{"max-length":5},"priority":2,"apply-to":"queues"}`
		shown = value + `,"vhost":"/","component":"operator_policy","name":"cap"}`
	)
	r.expect(step{"PUT", "/api/policies/%2F/cap", `{"pattern":"","definition":{"max-length":9}}`, 201, ""},
		step{"PUT", path, `{"value":{"definition":{"max-length":5}}}`, 400, "needs a pattern"},
		step{"PUT", path, value + "}", 201, ""})
	r.user("pat", "policymaker", "%2F")
	for _, method := range []string{"PUT", "DELETE"} {
		a := r.ask("pat", method, path, value+"}")
		if !strings.Contains(a.body, `"Access refused."`) || !strings.Contains(a.header.Get("Warning"), "administrator") {
			t.Errorf("%s by a policymaker: got %v, want a refusal with its cause in a header", method, a)
		}
	}
	r.user("stranger", "policymaker", "")
	if a := r.ask("stranger", "GET", "/api/parameters", ""); strings.TrimSpace(a.body) != "[]" {
		t.Errorf("a user without the vhost sees %s", a.body)
	}
	r.expect(step{"GET", path, "", 200, shown},
		step{"GET", "/api/parameters", "", 200, "[" + shown + "]"},
		step{"GET", "/api/operator-policies/%2F/cap", "", 200, `{"max-length":5}`},
		step{"DELETE", path, "", 204, ""},
		step{"GET", path, "", 404, ""},
		step{"GET", "/api/policies/%2F/cap", "", 200, `{"max-length":9}`})
}

func TestLiftedLimitsReadBack(t *testing.T) {
	t.Parallel()
	startHTTP(t, withRabbitTools).expect(step{"PUT", "/api/vhost-limits/%2F/max-queues", `{"value":0}`, 204, ""},
		step{"DELETE", "/api/vhost-limits/%2F/max-queues", "", 204, ""},
		step{"GET", "/api/vhost-limits", "", 200, `"vhost":"/","value":{}`},
		step{"GET", "/api/vhost-limits/%2F", "", 200, `[]`},
		step{"PUT", "/api/queues/%2F/q", `{"durable":true,"arguments":{"x-queue-type":"quorum","x-delivery-limit":-7}}`, 201, ""},
		step{"GET", "/api/queues/%2F/q?disable_stats=true", "", 200, `"delivery_limit":-7`},
		step{"GET", "/api/queues/%2F/q", "", 200, `"delivery_limit":"unlimited"`},
		step{"DELETE", "/api/parameters/vhost-limits/%2F/limits", "", 204, ""},
		step{"GET", "/api/vhost-limits", "", 200, `[]`})
}

func TestSettingsForToolsShowOverHTTP(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "program")
	testmust.Succeed(t, os.WriteFile(program, []byte("#!/bin/true"), 0o600))
	startHTTP(t, func(c *config.Config) { c.HTTP.AdminTool, c.Cluster.Tags = program, []string{"region=eu"} }).expect(
		step{"GET", "/cli/rabbitmqadmin", "", 200, "#!/bin/true"},
		step{"GET", "/api/overview", "", 200, `"cluster_tags":{"region":"eu"}`})
}

func TestSeriesForAlertsOfRabbitMQ(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, withRabbitTools)
	ch := r.channel()
	testmust.Succeed(t, ch.Confirm(false))
	for name, stamp := range map[string]time.Time{"stamped": time.Unix(77, 0), "plain": {}} {
		r.expect(step{"PUT", "/api/queues/%2F/" + name, `{}`, 201, ""})
		for range 2 {
			testmust.Succeed(t, ch.Publish("", name, false, false, amqp.Publishing{Timestamp: stamp}))
		}
		deliveries, err := ch.Consume(name, "", false, false, false, false, nil)
		testmust.Succeed(t, err)
		testmust.Succeed(t, (<-deliveries).Ack(false))
	}
	testmust.Succeed(t, ch.Publish("amq.topic", "nowhere", false, false, amqp.Publishing{}))
	const path = "/metrics/detailed?unknown=1&family=queue_metrics&family=channel_queue_metrics&family=channel_exchange_metrics" +
		"&family=channel_queue_exchange_metrics"
	r.shows(path, `head_message_timestamp{queue="stamped",vhost="/"} 77`,
		`acked_total{channel="<0.1.1>",queue="plain",vhost="/"} 1`,
		`delivered_ack_total{channel="<0.1.1>",queue="stamped",vhost="/"} 2`,
		`confirmed_total{channel="<0.1.1>",exchange="",vhost="/"} 4`,
		`dropped_total{channel="<0.1.1>",exchange="amq.topic",vhost="/"} 1`,
		`published_total{exchange="",exchange_vhost="/",queue="plain",queue_vhost="/",vhost="/"} 2`)
	r.shows("/api/queues/%2F/stamped", `"head_message_timestamp":77`)
	if strings.Contains(r.ask("-", "GET", path, "").body, `head_message_timestamp{queue="plain"`) {
		t.Error("a message without a timestamp has a series, by which it would look decades old")
	}
}

func TestPropertiesKeyWithoutEscaping(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	const pair = "/api/bindings/%2F/e/amq.topic/e/amq.fanout"
	for _, body := range []string{`{"routing_key":"#","arguments":{"a":1}}`, `{"routing_key":"a #"}`, `{"routing_key":"~%","arguments":{"a":1}}`} {
		r.expect(step{"POST", pair, body, 201, ""})
		key := r.get(pair).([]any)[0].(map[string]any)["properties_key"].(string)
		r.expect(step{"DELETE", pair + "/%23", "", 404, ""}, step{"DELETE", pair + "/" + key, "", 204, ""})
	}
}

func TestPropertiesKeysAndEmptyHeadersAroundTheUpgrade(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, withRabbitTools, testcluster.UpgradedFrom(t, meta.Release05))
	const pair = "/api/bindings/%2F/e/amq.topic/q/q"
	bind := step{"POST", pair, `{"routing_key":"k","arguments":{"a":1}}`, 201, ""}
	pass := func(properties, want string) {
		r.expect(step{"POST", "/api/exchanges/%2F/amq.default/publish",
			`{"routing_key":"q","payload":"","payload_encoding":"string","properties":` + properties + `}`, 200, "true"},
			step{"POST", "/api/queues/%2F/q/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`, 200, `"properties":` + want})
	}
	r.expect(step{"PUT", "/api/queues/%2F/q", `{}`, 201, ""}, bind)
	old := r.get(pair).([]any)[0].(map[string]any)["properties_key"].(string)
	if old == "k~Ajat_Q" {
		t.Error("the key has changed before the upgrade is finished")
	}
	pass(`{"headers":{}}`, `{}`)

	testmust.Succeed(t, r.node.Broker().Admin().SetBehaviour(t.Context(), meta.Release06, "a test"))
	for _, key := range []string{old, "k~Ajat_Q", "k~rnJaMg"} {
		r.expect(bind, step{"GET", pair, "", 200, `"k~Ajat_Q"`}, step{"DELETE", pair + "/" + key, "", 204, ""}, step{"GET", pair, "", 200, "[]"})
	}
	pass(`{"headers":{}}`, `{"headers":{}}`)
	pass(`{}`, `{}`)
}

func TestShovelShowsWhatRemains(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	r.expect(step{"PUT", "/api/parameters/shovel/%2F/s",
		`{"value":{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b","src-delete-after":3}}`, 201, ""})
	r.shows("/api/shovels", `"remaining":3,"remaining_unacked":3`)
	testmust.Succeed(t, r.channel().Publish("", "a", false, false, amqp.Publishing{}))
	r.shows("/api/shovels", `"remaining":2,"remaining_unacked":2`)
}

func TestAlivenessOfAnUnfitSingleNode(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, withRabbitTools, func(c *config.Config) { c.Store.StallTimeout = 0 })
	r.node.Broker().Cluster().SetUnfit(membership.CauseDisk, errors.New("the disk hangs"))
	r.expect(step{"GET", "/api/aliveness-test/%2F", "", 200, "ok"}, step{"GET", "/api/health/checks/is-in-service", "", 503, "hangs"})
}

func TestRefusedMembersLikeRabbitMQ(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, withRabbitTools)
		stays, lost := c.Nodes[0], c.Nodes[2]
		at := func(n *testcluster.Node) *httpRig { return &httpRig{t: t, node: n.Node(), http: c.HTTPClient()} }
		const on = "/api/queues/quorum/replicas/on/"
		at(lost).expect(step{"PUT", "/api/queues/%2F/q", `{"durable":true,"arguments":{"x-queue-type":"quorum",
			"x-quorum-initial-group-size":1,"x-queue-leader-locator":"client-local"}}`, 201, ""},
			step{"DELETE", "/api/queues/quorum/%2F/q/replicas/delete", `{"node":"` + lost.Name + `"}`, 503, "the only copy"},
			step{"DELETE", on + lost.Name + "/shrink", "", 400, "the only copy"})
		lost.Kill()
		time.Sleep(30 * time.Second) // of fake time, in which the others notice
		const all = `{"vhost_pattern":"/","queue_pattern":"^q$","strategy":"all"}`
		r := at(stays)
		r.expect(step{"POST", on + lost.Name + "/grow", all, 400, "down"}, step{"POST", on + stays.Name + "/grow", all, 204, ""})
		if a := r.ask("", "POST", on+stays.Name+"/grow", all); !strings.Contains(a.header.Get("Warning"), "no majority") {
			t.Errorf("got %v, want the cause in a header", a)
		}
	})
}

func TestUnknownKeysAndUnusedFilesLikeRabbitMQ(t *testing.T) {
	t.Parallel()
	const upstream = "/api/parameters/federation-upstream/%2F/u"
	startHTTP(t, withRabbitTools).expect(
		step{"PUT", "/api/policies/%2F/p", `{"pattern":"","definition":{"max-length":1,"odd":1}}`, 400, `[\"odd\"] are not recognised`},
		step{"PUT", upstream, `{"value":{"uri":"amqp://127.0.0.1?keyfile=/absent"}}`, 201, ""},
		step{"PUT", upstream, `{"value":{"uri":"amqps://127.0.0.1?keyfile=/absent"}}`, 400, "needs certfile"})
}
