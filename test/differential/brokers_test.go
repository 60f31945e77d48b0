//go:build e2e

package differential

import (
	"net/url"
	"os"
	"strings"
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// broker holds the listeners of one broker, as host:port.
type broker struct {
	amqp, tls, http, stream, mqtt, stomp, metrics string

	logins *logins
	ctl    tool // rabbitmqctl; only TestDifferentialTools has it

	// Only a node of a cluster has these.
	data   string // its directory
	queues adminv1.QueueServiceClient
	// peers has all nodes of the cluster, if each step of a program is to use any of them.
	peers []*broker
}

// pair is the model, which is RabbitMQ or a release, and then the broker under test.
type pair [2]*broker

// All programs share these vhosts, because RabbitMQ is slow to create one. The exchange amq.topic
// of downstream is federated from upstream.
const (
	home       = "/"
	upstream   = "up"
	downstream = "down"
)

var plugins = strings.Fields(`rabbitmq_mqtt rabbitmq_stomp rabbitmq_stream rabbitmq_prometheus rabbitmq_event_exchange
	rabbitmq_shovel rabbitmq_shovel_management rabbitmq_federation rabbitmq_federation_management
	rabbitmq_auth_backend_oauth2 rabbitmq_auth_mechanism_ssl`)

func newBroker(t *testing.T, l *logins) *broker {
	a, err := testnet.FreeAddresses(7)
	testmust.Succeed(t, err)
	return &broker{amqp: a[0], tls: a[1], http: a[2], stream: a[3], mqtt: a[4], stomp: a[5], metrics: a[6], logins: l}
}

func port(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

// config returns the lines of rabbitmq.conf that testrabbit does not write.
func (b *broker) config() []string {
	return append(b.logins.config(), "listeners.ssl.default = "+b.tls, "mqtt.listeners.tcp.1 = "+b.mqtt,
		"stomp.listeners.tcp.1 = "+b.stomp, "prometheus.tcp.ip = 127.0.0.1", "prometheus.tcp.port = "+port(b.metrics))
}

func startRabbitMQ(t *testing.T, l *logins) *broker {
	b := newBroker(t, l)
	s := testrabbit.New(t, testrabbit.Options{Version: testrabbit.V4, Plugins: plugins, Config: b.config()})
	b.amqp, b.http, b.stream = s.AMQP, s.HTTP, s.Stream
	// Consumer timeouts are otherwise checked once a minute. rabbitmq.conf has no key for that.
	testmust.Succeed(t, s.Ctl("eval", "application:set_env(rabbit, channel_tick_interval, 1000)."))
	b.prepare(t)
	return b
}

// process returns a brokerd in RabbitMQ mode with the listeners of b. It has not started yet.
func (b *broker) process(t *testing.T, program string) *testproc.Process {
	dir := testdir.New(t)
	config := append(b.config(), "listeners.tcp.default = "+b.amqp, "stream.listeners.tcp.1 = "+b.stream,
		"management.tcp.ip = 127.0.0.1", "management.tcp.port = "+port(b.http))
	testmust.Succeed(t, os.WriteFile(dir+"/rabbitmq.conf", []byte(strings.Join(config, "\n")), 0o600))
	p := &testproc.Process{Program: program, LogFile: dir + "/log", Env: []string{
		"HOME=" + dir, "RABBITMQ_NODENAME=rabbit@localhost", "RABBITMQ_MNESIA_BASE=" + dir + "/data",
		"RABBITMQ_CONFIG_FILE=" + dir + "/rabbitmq.conf", "RABBITMQ_CONF_ENV_FILE=" + os.DevNull,
		"RABBITMQ_ENABLED_PLUGINS=rabbitmq_management," + strings.Join(plugins, ","),
		"BROKERD_HTTP_LISTEN=" + b.http, "BROKERD_ADMIN_LISTEN=", "BROKERD_CLUSTER_LISTEN="}}
	t.Cleanup(func() {
		p.Kill()
		testlog.Check(t, p.Log(0))
	})
	return p
}

func startBrokerd(t *testing.T, l *logins, program string) *broker {
	b := newBroker(t, l)
	p := b.process(t, program)
	testmust.Succeed(t, p.Start())
	_, err := p.Line(0, "Server startup complete")
	testmust.Succeed(t, err)
	b.prepare(t)
	return b
}

func permissions(configure, write, read string) object {
	return object{"configure": configure, "write": write, "read": read}
}

// prepare creates what all programs share.
func (b *broker) prepare(t *testing.T) {
	s := &side{broker: b}
	testmust.Succeed(t, s.try(func(s *side) {
		s.put("cluster-name", object{"name": "compared"})
		for _, vhost := range []string{upstream, downstream} {
			s.put("vhosts/"+vhost, object{})
			s.put("permissions/"+vhost+"/guest", permissions(".*", ".*", ".*"))
		}
		for user, may := range map[string]object{"reader": permissions("", "", ".*"), "certified": permissions(".*", ".*", ".*")} {
			s.put("users/"+user, object{"password": user, "tags": "management"})
			s.put("permissions/%2F/"+user, may)
		}
		// RabbitMQ can stop its events for good if the last binding goes while another comes.
		s.call("guest", "POST", "bindings/%2F/e/amq.rabbitmq.event/e/amq.fanout", object{"routing_key": "none"})
		s.put("parameters/federation-upstream/down/up", object{"value": object{"uri": s.uri(upstream)}})
		s.put("policies/down/federate", object{"pattern": `^amq\.topic$`, "apply-to": "exchanges", "definition": object{"federation-upstream": "up"}})
	}))
}

func (b *broker) uri(vhost string) string {
	return "amqp://guest:guest@" + b.amqp + "/" + url.PathEscape(vhost)
}
