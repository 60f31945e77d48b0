package node_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/coder/websocket"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// configured runs a test on one node.
func configured(t *testing.T, edit func(*config.Config), test func(*three, *testing.T)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) { test(&three{testcluster.Start(t, 1, edit), t}, t) })
}

func failure[T any](_ T, err error) error { return err }

func (c *three) dial10() *amqp10.Conn {
	ctx := c.t.Context()
	return orPanic(amqp10.NewConn(ctx, orPanic(c.Dial(ctx, c.addr(0))), &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")}))
}

// answerTo returns the status, the headers and the body of the answer as one error.
func answerTo(client *http.Client, method, url, body string) error {
	r := orPanic(http.NewRequest(method, url, strings.NewReader(body)))
	r.SetBasicAuth("guest", "guest")
	r.Close = true
	answer, err := client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	return fmt.Errorf("%s %v %s", answer.Status, answer.Header, orPanic(io.ReadAll(answer.Body)))
}

func TestLimitsOfObjects(t *testing.T) {
	configured(t, func(c *config.Config) {
		c.Bounds = config.Bounds{VHosts: 2, Queues: 3, Exchanges: 1, Channels: -1, QueueTypes: []string{"classic"}}
		c.VHostDefaults = []policy.VHostDefault{{VHosts: "^a", Limits: map[string]int64{"max-queues": 7}, Policy: "p", Definition: map[string]any{"max-length": 1}},
			{Limits: map[string]int64{"max-queues": 8}}}
	}, func(c *three, t *testing.T) {
		b, api := c.node(0).Broker(), "http://"+c.Nodes[0].HTTP()+"/api/"
		c.failsWith(failure(c.channel(t, 0).QueueDeclare("q", true, false, false, false, amqp.Table{"x-queue-type": "quorum"})), "is disabled")
		c.failsWith(c.channel(t, 0).ExchangeDeclare("x", "direct", true, false, false, false, nil), "exchange limit")
		var declares sync.WaitGroup
		for i, ch := range []*channel{c.channel(t, 0), c.channel(t, 0), c.channel(t, 0), c.channel(t, 0), c.channel(t, 0)} {
			declares.Go(func() { _, _ = ch.QueueDeclare(fmt.Sprint(i), true, false, false, false, nil) }) // counted below
		}
		if declares.Wait(); b.State().NumQueues() != 3 {
			t.Errorf("%d queues, want 3", b.State().NumQueues())
		}
		for _, step := range [][4]string{
			{"PUT", "vhosts/a", "{}", "201 Created"}, {"PUT", "vhosts/a", "{}", "204 No"}, {"PUT", "vhosts/b", "{}", "400 Bad"},
			{"GET", "operator-policies/a/p", "", `"max-length":1`}, {"GET", "operator-policies/%2f/p", "", "404 Not"},
			{"PUT", "users/u", `{"tags":"protected","password":"p"}`, "201 Created"}, {"PUT", "users/u", `{"tags":""}`, "tag protected"},
			{"POST", "users/bulk-delete", `{"users":["u"]}`, "204 No"}, {"DELETE", "users/u", "", "tag protected"},
		} {
			c.failsWith(answerTo(c.HTTPClient(), step[0], api+step[1], step[2]), step[3])
		}
		if a, first := b.VHostLimits("a"), b.VHostLimits("/"); a[cluster.MaxQueues] != 7 || first[cluster.MaxQueues] != 8 {
			t.Errorf("the limits are %v and %v", a, first)
		}
	})
}

func TestLimitsOfClients(t *testing.T) {
	configured(t, func(c *config.Config) {
		c.AMQP.OwnConnections, c.Bounds.Channels, c.Rules = 2, 2, config.Rules{MaxConsumers: 1, Prefetch: 2, MaxSessions: 1, MaxLinks: 1}
		c.WebSTOMP.Listen, c.STOMP.Listen, c.WebSTOMP.Origins = c.STOMP.Listen, nil, []string{"https://shop.example"}
	}, func(c *three, t *testing.T) {
		ctx, first, second := t.Context(), c.dial(t, 0), c.dial10()
		defer second.Close()
		c.failsWith(failure(c.DialAMQP(c.Nodes[0].URL())), "connection limit (2)")
		session := orPanic(second.NewSession(ctx, nil))
		ch := newChannel(t, first)
		ch.declare("q", nil)
		orPanic(session.NewSender(ctx, "/queues/q", nil))
		ch.send("", "q", nil, "1", "2", "3")
		take(t, orPanic(ch.Consume("q", "a", false, false, false, false, nil)), 2)
		time.Sleep(time.Second)
		if q := orPanic(ch.QueueDeclarePassive("q", true, false, false, false, nil)); q.Messages != 1 {
			t.Errorf("%d messages are left, want 1", q.Messages)
		}
		c.failsWith(failure(ch.Consume("q", "b", false, false, false, false, nil)), "consumers per channel")
		time.Sleep(time.Second)
		third := c.dial(t, 0) // in the place of the first
		orPanic(third.Channel())
		c.failsWith(failure(third.Channel()), "on this node")
		c.failsWith(failure(session.NewSender(ctx, "/queues/q", nil)), "handle-max 0")
		time.Sleep(time.Second)
		last := c.dial10()
		defer last.Close()
		orPanic(last.NewSession(ctx, nil))
		c.failsWith(failure(last.NewSession(ctx, nil)), "channel")

		for origin, want := range map[string]string{"https://shop.example": "<nil>", "https://other.example": "403"} {
			ws, _, err := websocket.Dial(ctx, "ws://"+c.Nodes[0].Config.WebSTOMP.Listen[0]+"/ws",
				&websocket.DialOptions{HTTPClient: c.HTTPClient(), HTTPHeader: http.Header{"Origin": {origin}}})
			if c.failsWith(err, want); err == nil {
				_ = ws.CloseNow()
			}
		}
	})
}

// connectAsC is the MQTT CONNECT of guest with the client id c.
const connectAsC = "\x10\x1b\x00\x04MQTT\x04\xc2\x00\x00\x00\x01c\x00\x05guest\x00\x05guest"

func TestPasswordsWithoutPLAIN(t *testing.T) {
	configured(t, func(c *config.Config) {
		c.AMQP.Mechanisms, c.STOMP.AlwaysPasswords, c.MQTT.AlwaysPasswords, c.STOMP.MaxConnectSize = []string{"EXTERNAL"}, true, true, 64
	}, func(c *three, t *testing.T) {
		const login = "CONNECT\nlogin:guest\npasscode:guest\n"
		n := c.Nodes[0]
		for _, test := range [][3]string{
			{n.STOMP(), login + "\n\x00", "CONN"}, {n.STOMP(), "CONNECT\n\n\x00", "ERRO"}, {n.STOMP(), login + strings.Repeat("a:b\n", 9) + "\n\x00", "ERRO"},
			{n.MQTT(), connectAsC, "\x20\x02\x00\x00"},
		} {
			conn := orPanic(c.Dial(t.Context(), test[0]))
			defer conn.Close()
			orPanic(io.WriteString(conn, test[1]))
			if got, err := io.ReadAll(io.LimitReader(conn, 4)); string(got) != test[2] {
				t.Errorf("%q: got %q, %v", test, got, err)
			}
		}
	})
}

func TestStamps(t *testing.T) {
	configured(t, func(c *config.Config) {
		c.Rules.StampTime, c.Rules.StampNode, c.Rules.StampMQTTClientID = "missing", "always", "always"
	}, func(c *three, t *testing.T) {
		ctx, ch, conn := t.Context(), c.channel(t, 0), c.dial10()
		defer conn.Close()
		ch.declare("q", nil)
		for _, own := range []time.Time{{}, {}, time.Unix(5, 0)} {
			sent := time.Now()
			ch.must(ch.Publish("", "q", false, false, amqp.Publishing{Timestamp: own, Headers: amqp.Table{"x-routed-by": "me", "a": "b"}}))
			time.Sleep(time.Minute)
			d, _, err := ch.Get("q", true)
			ms, _ := d.Headers["timestamp_in_ms"].(int64)
			if ch.must(err); own.IsZero() {
				own = time.UnixMilli(ms)
			}
			if time.UnixMilli(ms).Sub(sent).Abs() > time.Second || d.Timestamp.Unix() != own.Unix() || d.Headers["x-routed-by"] != "n1" || d.Headers["a"] != "b" {
				t.Errorf("sent at %v: got %v, %v", sent, d.Timestamp, d.Headers)
			}
		}
		ch.bind("q", "t", "amq.topic")
		device := orPanic(c.Dial(ctx, c.Nodes[0].MQTT()))
		defer device.Close()
		orPanic(io.WriteString(device, connectAsC+"\x30\x04\x00\x01tm"))
		time.Sleep(time.Second)
		if d, _, err := ch.Get("q", true); d.Headers["x-opt-mqtt-client-id"] != "c" {
			t.Errorf("from MQTT: %v, %v", d.Headers, err)
		}
		session := orPanic(conn.NewSession(ctx, nil))
		for _, sent := range []*amqp10.Message{{Value: "v", Annotations: amqp10.Annotations{"x-routed-by": "me"}}, amqp10.NewMessage([]byte("plain"))} {
			ch.must(orPanic(session.NewSender(ctx, "/queues/q", nil)).Send(ctx, sent, nil))
		}
		receiver := orPanic(session.NewReceiver(ctx, "/queues/q", &amqp10.ReceiverOptions{Credit: 2}))
		for range 2 {
			m := orPanic(receiver.Receive(ctx, nil))
			if m.Annotations["x-routed-by"] != "n1" || m.Annotations["x-opt-rabbitmq-received-time"] == nil || m.Properties != nil || m.ApplicationProperties != nil {
				t.Errorf("got %+v, want annotations and the same bare message", m)
			}
		}
	})
}

func TestIgnoredKeysWaitForTheUpgrade(t *testing.T) {
	var after config.Config
	t.Parallel()
	stage := func(c *config.Config) {
		c.Stages, c.Reread = &config.Stages{Before: c, After: &after}, func() (*config.Config, error) { return c, nil }
		after = *c
		if after.Bounds.VHosts = 1; node.Staged(&after) != &after {
			t.Error("a new node does not begin with the keys")
		}
	}
	testcluster.Run(t, func(t *testing.T) {
		c := &three{testcluster.Start(t, 1, stage, testcluster.UpgradedFrom(t, meta.Release04)), t}
		orPanic(c.node(0).Broker().Admin().PutVHost(t.Context(), meta.VHost{Name: "a"}))
		if time.Sleep(2 * time.Second); node.Staged(&after) == &after || !strings.Contains(c.Log(), "limits.vhosts") {
			t.Error("a restart would apply the keys, or the log does not name them")
		}
		c.planNames("rabbitmq-keys", "limits.vhosts")
		testmust.Succeed(t, c.Nodes[0].FinishUpgrade(false))
		c.failsWith(failure(c.node(0).Broker().Admin().PutVHost(t.Context(), meta.VHost{Name: "b"})), "vhost limit")
		if c.stop(0); node.Staged(&after) != &after {
			t.Error("a restart would not apply the keys")
		}
	})
}

func TestNewNodeFindsTheOldClusterPort(t *testing.T) {
	t.Parallel()
	peer := httptest.NewServer(nil)
	defer peer.Close()
	before := &config.Config{Cluster: config.Cluster{Listen: ":1", Initial: []string{peer.Listener.Addr().String()}}}
	if node.Staged(&config.Config{DataDir: t.TempDir(), Stages: &config.Stages{Before: before}}) != before {
		t.Error("the node would look for its cluster on the new port")
	}
}

func TestConfiguredShovel(t *testing.T) {
	type object = map[string]any
	configured(t, func(c *config.Config) {
		c.Links.Shovels = []config.Shovel{{Name: "s", Definition: object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-exchange": "amq.fanout",
			"src-declarations":  []object{{"method": "exchange.declare", "exchange": "x"}, {"method": "queue.bind", "exchange": "x", "routing_key": "k"}},
			"dest-declarations": []object{{"method": "queue.declare", "queue": "out", "durable": true}, {"method": "queue.bind", "queue": "out", "exchange": "amq.fanout"}}}},
			{Name: "files", Definition: object{"src-uri": "amqps://" + c.AMQP.Listen[0] + "?cacertfile=/nowhere/ca", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}}}
	}, func(c *three, t *testing.T) {
		time.Sleep(5 * time.Second)
		ch := c.channel(t, 0)
		ch.send("x", "k", nil, "m")
		take(t, ch.consume("out", ""), 1)
		c.failsWith(answerTo(c.HTTPClient(), "PUT", "http://"+c.Nodes[0].HTTP()+"/api/parameters/shovel/%2f/other",
			`{"value": {"src-uri": "amqp://u@localhost?password_file=/nowhere/ca", "src-queue": "c", "dest-uri": "amqp://", "dest-queue": "d"}}`), "secrets_dir")
		c.stop(0)
		c.Nodes[0].Config.Links.Shovels = nil
		if c.start(0); c.node(0).Broker().State().Parameter("/", "shovel", "s") != nil {
			t.Error("the shovel outlives its configuration")
		}
	})
}

// TestSecuredManagement also fetches the definitions, which needs real sockets too.
func TestSecuredManagement(t *testing.T) {
	t.Parallel()
	made := orPanic(certs.Create(certs.Request{Dir: t.TempDir(), Nodes: []string{"n"}, Clients: []string{"ann"}, Hosts: []string{"127.0.0.1"}, Valid: time.Hour}))
	source := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"vhosts": [{"name": "fetched"}]}`) }))
	defer source.Close()
	trust := filepath.Join(t.TempDir(), "ca")
	testmust.Succeed(t, os.WriteFile(trust, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}), 0o600))
	c := &three{testcluster.Start(t, 1, func(c *config.Config) {
		c.HTTP.ServerTLS = config.ServerTLS{Cert: made.Nodes[0].Cert, Key: made.Nodes[0].Key, CA: made.CA, ClientCerts: config.ClientCertsRequire, MaxVersion: "1.2"}
		c.AMQP.TLS.ServerTLS, c.AMQP.TLS.Listen = c.HTTP.ServerTLS, []string{"127.0.0.1:0"}
		c.HTTP.Headers = []config.Header{{Name: "x-frame-options", Value: "DENY"}}
		c.Metrics.Listen, c.MQTT.Listen, c.Metrics.Path = c.MQTT.Listen[0], nil, "/scrape"
		c.Definitions.URL, c.Definitions.TLS.CA = source.URL, trust
	}), t}
	source.Close()
	c.stop(0)
	c.start(0) // without the server of the definitions
	ann := certs.Options{CA: made.CA, Cert: made.Clients[0].Cert, Key: made.Clients[0].Key}
	ask := func(o certs.Options, path string) error {
		secure := orPanic(certs.Client(o))
		secure.ServerName = "n"
		return answerTo(&http.Client{Transport: &http.Transport{TLSClientConfig: secure}}, "GET", "https://"+c.Nodes[0].HTTP()+"/api/"+path, "")
	}
	c.failsWith(ask(certs.Options{CA: made.CA}, "vhosts"), `Get "https`)
	c.failsWith(ask(ann, "vhosts"), `"fetched"`)
	c.failsWith(answerTo(c.HTTPClient(), "GET", "http://"+c.Nodes[0].Config.Metrics.Listen+"/scrape", ""), "200 OK")
	conn := orPanic(amqp.DialTLS("amqps://"+c.node(0).TLSAddrs()[0], orPanic(certs.Client(ann))))
	defer conn.Close()
	orPanic(conn.Channel())
	for _, want := range []string{"X-Frame-Options:[DENY]", `"peer_cert_subject":"CN=ann`, `"ssl_protocol":"tlsv1.2"`, `"ssl_key_exchange":"ecdhe_ecdsa"`} {
		c.failsWith(ask(ann, "connections"), want)
	}
}
