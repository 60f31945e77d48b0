package management

import (
	"fmt"
	"net"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// shows waits until the answer to a GET has each of the parts.
func (r *httpRig) shows(path string, parts ...string) {
	r.t.Helper()
	for _, part := range parts {
		testwait.Until(r.t, path+" has "+part, func() bool { return strings.Contains(r.ask("", "GET", path, "").body, part) })
	}
}

func TestDeletionProtection(t *testing.T) {
	t.Parallel()
	const vhost, protection = "/api/vhosts/shop", "/api/vhosts/shop/deletion/protection"
	startHTTP(t).expect(
		step{"POST", protection, "", 404, ""},
		step{"PUT", vhost, `{"description": "orders", "tags": "a", "default_queue_type": "quorum"}`, 201, ""},
		step{"POST", protection, "", 204, ""},
		step{"GET", vhost, "", 200, `{"description":"orders","tags":["a"],"default_queue_type":"quorum","protected_from_deletion":true}`},
		step{"PUT", vhost, `{"description": "an update keeps the protection"}`, 204, ""},
		step{"GET", "/api/definitions", "", 200, "protected_from_deletion"},
		step{"DELETE", vhost, "", 412, "'shop' because it is protected"},
		step{"DELETE", protection, "", 204, ""},
		step{"DELETE", vhost, "", 204, ""},
	)
}

func TestProbes(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, func(c *config.Config) { c.AMQP.MaxConnections = 1 })
	check := func(name string, status int, want string) {
		t.Helper()
		r.expect(step{"GET", "/api/health/checks/" + name, "", status, want})
	}
	check("ready-to-serve-clients", 200, "")
	r.channel()
	r.shows("/api/health/checks/below-node-connection-limit", `"connections":1`)
	check("ready-to-serve-clients", 503, "connection limit")
	check("is-in-service", 200, "")
	check("protocol-listener/AMQP091,ui", 200, `"protocols":["amqp","http"]`)
	check("protocol-listener/amqp,mqtt,stomp", 503, `"missing":["mqtt","stomp"]`)
	check("metadata-store/initialized/with-data", 200, "")
	r.expect(step{"DELETE", "/api/vhosts/%2F", "", 204, ""})
	check("metadata-store/initialized/with-data", 503, "no virtual host")
	check("metadata-store/initialized", 200, "")
	check("reached-target-cluster-size", 200, "")
}

func TestProbesDuringAnAlarm(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, func(c *config.Config) { c.Memory.Limit = 1 << 20 })
	r.shows("/api/health/checks/local-alarms", "memory")
	for _, name := range []string{"is-in-service", "ready-to-serve-clients", "below-node-connection-limit"} {
		for user, want := range map[string]int{"guest": 503, "-": 200, "stranger": 401} {
			if a := r.ask(user, "GET", "/api/health/checks/"+name, ""); a.status != want {
				t.Errorf("%s as %s: %d %s, want %d", name, user, a.status, a.body, want)
			}
		}
	}
}

// TestTargetClusterSize restarts a single node with a configuration for two.
func TestTargetClusterSize(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	t.Run("first start", func(t *testing.T) {
		startHTTP(t, func(c *config.Config) { c.DataDir, c.Cluster.TargetSize = dir, 3 }).
			expect(step{"GET", "/api/health/checks/reached-target-cluster-size", "", 503, `"online":1,"target":3`})
	})
	var silent []string
	for range 2 {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		silent = append(silent, l.Addr().String())
	}
	startHTTP(t, func(c *config.Config) {
		c.DataDir, c.Cluster.Listen, c.Cluster.Advertise, c.Cluster.Initial = dir, "127.0.0.1:0", silent[0], silent
	}).expect(step{"GET", "/api/health/checks/reached-target-cluster-size", "", 503, `"online":1,"target":2`})
}

func TestMembersOverHTTP(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	nodes := pair(t)
	r, two := nodes[0], nodes[1]
	r.expect(step{"PUT", "/api/queues/%2F/q", `{"durable": true, "arguments": {"x-queue-type": "quorum", "x-quorum-initial-group-size": 1,
		"x-queue-leader-locator": "client-local"}}`, 201, ""})
	const queue, onTwo = "/api/queues/quorum/%2F/q/", "/api/queues/quorum/replicas/on/two/"
	r.expect(
		step{"POST", queue + "replicas/add", `{"node": "three"}`, 400, "three"},
		step{"POST", queue + "replicas/add", `{"node": "two", "membership": "non_voter"}`, 400, "membership"},
		step{"POST", "/api/queues/quorum/%2F//replicas/add", `{"node": "two"}`, 404, ""},
		step{"POST", onTwo + "grow", `{"vhost_pattern": "", "queue_pattern": "", "strategy": []}`, 400, "all or even"},
		step{"POST", onTwo + "grow", `{"vhost_pattern": "", "queue_pattern": "", "strategy": "even"}`, 204, ""},
		step{"POST", onTwo + "grow", `{"vhost_pattern": "", "queue_pattern": "other", "strategy": "all"}`, 204, ""},
		step{"DELETE", "/api/queues/quorum/replicas/on/one/shrink", "", 400, "queue 'q' in vhost '/' keeps its members"},
		step{"GET", "/api/queues/%2F/q", "", 200, `"members":["one"]`},
	)
	for _, way := range [][2]step{
		{{"POST", queue + "replicas/add", `{"node": "two"}`, 204, ""}, {"DELETE", onTwo + "shrink", "", 202, ""}},
		{{"POST", onTwo + "grow", `{"vhost_pattern": "/", "queue_pattern": "^q", "strategy": "all"}`, 204, ""},
			{"DELETE", queue + "replicas/delete", `{"node": "two"}`, 202, ""}},
	} {
		two.expect(way[0])
		two.shows(queue+"status", `"Node Name":"two","Raft State":"follower","Membership":"voter"`)
		two.shows("/metrics/per-object", `rabbitmq_queue_info{membership="follower",queue="q",queue_type="rabbit_quorum_queue",vhost="/"} 1`)
		r.shows("/api/health/checks/node-is-quorum-critical", `"name":"q"`)
		two.expect(way[1])
		testwait.Until(t, "node two is no member", func() bool { return !strings.Contains(r.ask("", "GET", queue+"status", "").body, "two") })
	}
}

// TestStatsOfAKnownLoad compares fields and metrics with what one client has done.
func TestStatsOfAKnownLoad(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	ch := r.channel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for kind, acks := range map[string]int{"classic": 2, "quorum": 3} {
		_, err := ch.QueueDeclare(kind, true, false, false, false,
			amqp.Table{"x-queue-type": kind, "x-consumer-timeout": acks * 100_000, "x-dead-letter-exchange": "amq.fanout"})
		must(err)
		got, err := ch.Consume(kind, kind, false, false, false, false, nil)
		must(err)
		for range acks + 2 {
			must(ch.PublishWithContext(t.Context(), "", kind, false, false, amqp.Publishing{Body: []byte("12345")}))
		}
		for range acks {
			must((<-got).Ack(false))
		}
		must((<-got).Reject(false))
		<-got
		of, ofType := `{queue="`+kind+`",vhost="/"} `, `queue_type="rabbit_`+kind+`_queue"} `
		r.shows("/api/consumers", fmt.Sprintf(`"consumer_tag":%q,"consumer_timeout":%d00000,`, kind, acks))
		r.shows("/metrics", fmt.Sprint(`acknowledged_total{protocol="amqp091",`, ofType, acks, "\n"),
			fmt.Sprint(`delivered_total{protocol="amqp091",`, ofType, acks+2, "\n"),
			`rejected_total{dead_letter_strategy="at_most_once",`+ofType+"1\n")
		r.shows("/metrics/detailed?family=queue_metrics&family=queue_delivery_metrics",
			fmt.Sprint("rabbitmq_detailed_queue_messages_acked_total", of, acks, "\n"), "queue_messages_unacked_bytes"+of+"5\n")
	}
	must(ch.QueueBind("classic", "key", "amq.direct", false, nil))
	must(ch.PublishWithContext(t.Context(), "amq.direct", "nowhere", false, false, amqp.Publishing{}))
	r.ask("stranger", "GET", "/api/whoami", "")
	r.shows("/metrics", "rabbitmq_channel_messages_unacked 2\n", `rabbitmq_auth_attempts_failed_total{protocol="http"} 1`)
	r.shows("/metrics/per-object", `unroutable_dropped_total{exchange="amq.direct",vhost="/"} 1`, `rabbitmq_raft_term{queue="quorum",`)
	r.shows("/metrics/detailed?family=channel_exchange_metrics", `channel_messages_published_total{channel="<0.1.1>",vhost="/"} 10`)
	for _, name := range []string{"identity_info", "connections", "channel_messages_published_total"} {
		if strings.Contains(r.ask("-", "GET", "/metrics/per-object", "").body, "rabbitmq_"+name) {
			t.Errorf("/metrics/per-object repeats %s of /metrics", name)
		}
	}
	r.shows("/metrics/detailed?family=exchange_bindings", `rabbitmq_cluster_exchange_bindings{exchange="amq.direct",type="direct",vhost="/"} 1`)
	r.shows("/api/auth/attempts/one", `"amqp091","auth_attempts":1,"auth_attempts_failed":0`, `"auth_attempts_failed":1`)
	r.shows("/api/queues/detailed?columns=name", `[{"name":"classic"},{"name":"quorum"}]`)
	if memory := r.get("/api/nodes/one/memory").(map[string]any)["memory"].(map[string]any); memory["other_proc"] == 0.0 || memory["atom"] != 0.0 {
		t.Errorf("memory is %v, want stacks and no atoms", memory)
	}
}

func TestRefusalsKeepTheirCause(t *testing.T) {
	t.Parallel()
	startHTTP(t).expect(
		step{"PUT", "/api/queues/%2F/q", "{}", 201, ""},
		step{"POST", "/api/queues/%2F/q/get", `{"count": 1, "ackmode": [], "encoding": "auto"}`, 400, "ackmode: got []"},
		step{"POST", "/api/exchanges/%2F/x/publish", `{"properties": {}, "routing_key": "", "payload": "", "payload_encoding": "string"}`, 404, "no exchange 'x'"},
		step{"DELETE", "/api/exchanges/%2F/amq.default", "", 401, "not permitted on the default exchange"},
		step{"PUT", "/api/permissions/%2F/guest", `{"configure": "^$", "write": "^$", "read": "^$"}`, 204, ""},
		step{"PUT", "/api/queues/%2F/other", "{}", 401, "queue 'other' in vhost '/' refused for user 'guest'"},
		step{"DELETE", "/api/queues/%2F/q/contents", "", 401, "queue 'q' in vhost '/' refused for user 'guest'"},
	)
}

func TestSettingsOverHTTP(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, func(c *config.Config) { c.Queue.DefaultType, c.Cluster.Secret = "quorum", "not for the eyes of others" })
	r.expect(
		step{"GET", "/api/overview", "", 200, `"default_queue_type":"quorum"`},
		step{"PUT", "/api/global-parameters/cluster_tags", `{"value": {"region": "north"}}`, 201, ""},
		step{"GET", "/api/overview", "", 200, `"cluster_tags":{"region":"north"}`},
	)
	if body := r.ask("", "GET", "/api/config/effective", "").body; !strings.Contains(body, `"node.name":"one"`) || strings.Contains(body, "eyes") {
		t.Errorf("want the settings without secrets, got %s", body)
	}
}

func TestTagsMechanismsAndStrategy(t *testing.T) {
	t.Parallel()
	r := startHTTP(t, func(c *config.Config) {
		c.Node.Tags, c.AMQP.Mechanisms = []string{"zone=a=b"}, []string{"PLAIN", "ANONYMOUS"}
	})
	r.shows("/api/overview", `"node_tags":{"zone":"a=b"}`)
	r.shows("/api/nodes/one", ` PLAIN","enabled":true`, `AMQPLAIN","enabled":false`, `ANONYMOUS","enabled":false`)
	r.expect(
		step{"PUT", "/api/queues/%2F/dead", "{}", 201, ""},
		step{"PUT", "/api/queues/%2F/q", `{"durable": true, "arguments": {"x-queue-type": "quorum", "x-message-ttl": 1, "x-overflow": "reject-publish",
			"x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}}`, 201, ""},
		step{"POST", "/api/exchanges/%2F/amq.default/publish", `{"properties": {}, "routing_key": "q", "payload": "", "payload_encoding": "string"}`, 200, ""},
	)
	r.shows("/metrics", `expired_total{dead_letter_strategy="at_least_once",queue_type="rabbit_quorum_queue"} 1`,
		`expired_total{dead_letter_strategy="at_most_once",queue_type="rabbit_quorum_queue"} 0`)
}

func TestContentsOfAQuorumQueue(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	r.expect(step{"PUT", "/api/queues/%2F/q", `{"durable": true, "arguments": {"x-queue-type": "quorum", "x-max-priority": 9,
		"x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "amq.fanout"}}`, 201, ""})
	for _, priority := range "0445599" {
		r.expect(step{"POST", "/api/exchanges/%2F/amq.default/publish",
			`{"properties": {"priority": ` + string(priority) + `}, "routing_key": "q", "payload": "12345", "payload_encoding": "string"}`, 200, ""})
	}
	for _, mode := range []string{"reject_requeue_false", "reject_requeue_true"} {
		r.expect(step{"POST", "/api/queues/%2F/q/get", `{"count": 1, "ackmode": "` + mode + `", "encoding": "auto"}`, 200, "12345"})
	}
	r.shows("/api/queues/%2F/q", `"message_bytes_dlx":5,"messages_ready_high":2,"messages_ready_normal":3,"messages_ready_returned":1,`,
		`"message_bytes_unacknowledged":0,`)
	r.shows("/api/queues?columns=messages_ready_normal", ":3}")
	r.expect(step{"DELETE", "/api/queues/%2F/q/contents", "", 204, ""})
	r.shows("/api/queues", `"messages_ready_high":0,"messages_ready_normal":0,"messages_ready_returned":0,`)
}

func TestResetLoginsOfAnotherNode(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		nodes := pair(t)
		nodes[1].ask("stranger", "GET", "/api/whoami", "")
		nodes[0].expect(
			step{"GET", "/api/auth/attempts/two", "", 200, `"auth_attempts_failed":1`},
			step{"DELETE", "/api/auth/attempts/three", "", 404, ""},
			step{"DELETE", "/api/auth/attempts/two", "", 204, ""},
			step{"GET", "/api/auth/attempts/two", "", 200, `"http","auth_attempts":0,`},
		)
		nodes[1].shows("/metrics", `rabbitmq_auth_attempts_failed_total{protocol="http"} 1`)
	})
}

func TestImportWarnsOfClassicDefault(t *testing.T) {
	t.Parallel()
	classic, quorum := startHTTP(t), startHTTP(t, func(c *config.Config) { c.Queue.DefaultType = "quorum" })
	vhost := func(kind string) string {
		return `{"vhosts": [{"name": "v", "metadata": {"default_queue_type": "` + kind + `"}}]}`
	}
	for i, c := range []struct {
		on               *httpRig
		path, file, want string
	}{
		{quorum, "", vhost("undefined"), ""},
		{quorum, "", vhost("quorum"), ""},
		{quorum, "", vhost("classic"), "overrides the cluster's"},
		{quorum, "", `{"vhosts": [{"name": "v"}]}`, ""},
		{quorum, "/%2F", `{"metadata": {"default_queue_type": "classic"}}`, "in vhost '/'"},
		{classic, "", vhost("classic"), ""},
		{classic, "", vhost("quorum"), ""},
		{classic, "", vhost("classic"), "replaces the vhost's"},
	} {
		a := c.on.ask("", "POST", "/api/definitions"+c.path, c.file)
		if got := a.header.Get("Warning"); a.status != 204 || !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("import %d: %d with warning %q, want %q", i, a.status, got, c.want)
		}
	}
}
