package protocols

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

func credentials(user, password string) option {
	return func(m *mq.Connect) { m.User, m.Password = []byte(user), []byte(password) }
}

func TestLoginsAndVHosts(t *testing.T) {
	t.Parallel()
	made := must(certs.Create(certs.Request{Dir: t.TempDir(), Nodes: []string{"n"}, Clients: []string{"guest"}, Hosts: []string{"127.0.0.1"}, Valid: time.Hour}))
	s := startMQTT(t, func(c *config.Config) {
		c.AMQP.AnonymousUser, c.AMQP.AnonymousPass, c.AMQP.Mechanisms = "guest", "guest", []string{"PLAIN", "ANONYMOUS"}
		c.AMQP.TLS.Cert, c.AMQP.TLS.Key, c.AMQP.TLS.CA, c.AMQP.TLS.ClientCerts = made.Nodes[0].Cert, made.Nodes[0].Key, made.CA, config.ClientCertsRequire
		c.MQTT.TLSListen, c.MQTT.CertificateLogin, c.MQTT.ClientIDFrom = []string{"127.0.0.1:0"}, true, "cn"
	})
	must(s.Broker().Admin().PutVHost(t.Context(), meta.VHost{Name: "a:b"}))
	must(s.Broker().Admin().SetPermission(t.Context(), meta.Permission{User: "guest", VHost: "a:b", Write: ".*", Read: ".*"}))
	s.dial("", credentials("a:b:guest", "guest")).subscribe(0, "probe")
	mapped := func(c mqttClient) bool { return c.publish(message("probe", "", 1)) == mq.Success }
	set := func(name, value string) {
		must(s.Broker().Admin().PutParameter(t.Context(), meta.Parameter{Name: name, Value: []byte(value)}))
	}
	s.equal("anonymous", mapped(s.dial("", credentials("", ""))), false)
	_, err := s.try("", credentials("guest", "wrong"), version(mq.V311))
	s.fails(err, mq.BadCredentials, "")
	_, err = s.try("", credentials("none:guest", "guest"))
	s.fails(err, mq.NotAuthorized, "vhost none not found")

	_, port, _ := net.SplitHostPort(s.ProtocolAddrs("mqtt", false)[0])
	set(cluster.MQTTPortVHosts, fmt.Sprintf(`{%q: "a:b"}`, port))
	s.equal("by port, and by name", []bool{mapped(s.dial("")), mapped(s.dial("", credentials("/:guest", "guest")))}, "[true false]")

	secure := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(made.Clients[0].Cert, made.Clients[0].Key))}}
	secure.RootCAs.AppendCertsFromPEM(must(os.ReadFile(made.CA)))
	certified := func(id string) (mqttClient, error) {
		nc := must(tls.Dial("tcp", s.ProtocolAddrs("mqtt", true)[0], secure))
		t.Cleanup(func() { _ = nc.Close() })
		c, err := testmqtt.Connect(nc, mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(id)})
		return mqttClient{c, s}, err
	}
	must(s.Broker().Admin().PutUser(t.Context(), "guest", cluster.Secret{Password: "no longer the anonymous one"}, nil))
	s.equal("by certificate", mapped(must(certified("guest"))), false)
	set(cluster.MQTTCertificateVHosts, fmt.Sprintf(`{%q: "a:b"}`, secure.Certificates[0].Leaf.Subject))
	s.equal("by its subject", mapped(must(certified("guest"))), true)
	_, err = certified("other")
	s.fails(err, mq.ClientIDNotValid, "certificate")
	set(cluster.MQTTCertificateVHosts, `[]`)
	_, err = certified("guest")
	s.fails(err, mq.ServerUnavailable, cluster.MQTTCertificateVHosts)
}

func TestTopicPermissions(t *testing.T) {
	t.Parallel()
	for _, strict := range []bool{true, false} {
		s := startMQTT(t, func(c *config.Config) {
			c.AMQP.AnonymousUser, c.AMQP.AnonymousPass, c.MQTT.AllowAnonymous, c.MQTT.DisconnectUnauthorized = "guest", "guest", false, strict
		})
		_, err := s.try("", credentials("", ""))
		s.fails(err, mq.BadCredentials, "required")
		must(s.Broker().Admin().PutUser(t.Context(), "watcher", cluster.Secret{Password: "watcher"}, nil))
		must(s.Broker().Admin().SetPermission(t.Context(), meta.Permission{User: "watcher", VHost: "/", Read: ".*"}))
		watcher, former := s.dial("", credentials("watcher", "watcher")).subscribe(0, "#"), s.dial("").subscribe(0, "#")
		must(s.Broker().Admin().SetTopicPermission(t.Context(), meta.TopicPermission{User: "guest", VHost: "/", Exchange: "amq.topic",
			Write: `^{client_id}\.x*$`, Read: `^{client_id}\.`}))
		s.fails(former.end(), mq.NotAuthorized, "read access to topic")
		for _, m := range []mq.Message{message("b/x", "no", 1), withRetain(message("b/x", "no", 2)), message("a/"+strings.Repeat("x", 300)+"y", "no", 1)} {
			c := s.dial("a", withWill("b/x", 0), func(m *mq.Connect) { m.Will.Retain = true }).subscribe(0, "a/+")
			s.fails(c.Subscribe(0, "$share/a/b/+"), mq.NotAuthorized, "topic 'b.*'")
			if !strict {
				s.equal("reason", c.publish(m), mq.NotAuthorized)
				continue
			}
			c.send(1, m)
			s.fails(c.end(), mq.NotAuthorized, "write access to topic")
		}
		// A client id must not turn its own topics into a wildcard.
		for id, filter := range map[string]string{"*": "+/x", "#": "#"} {
			s.fails(s.dial(id).Subscribe(0, filter), mq.NotAuthorized, "")
		}
		s.dial("a").publish(message("a/x", "yes", 1))
		watcher.expect("a/x", "yes", 0)
		s.dial("b").subscribe(0, "b/#").ping() // nothing was retained
	}
}

func TestLongFilterNeedsThePermissionOfItsBinding(t *testing.T) {
	t.Parallel()
	s, long := startMQTT(t), strings.Repeat("x", 300)
	must(s.Broker().Admin().SetTopicPermission(t.Context(), meta.TopicPermission{User: "guest", VHost: "/", Exchange: "amq.topic", Read: "^own"}))
	c := s.dial("c", resuming).subscribe(1, "own/"+long)
	s.fails(c.Subscribe(1, "own"+long), mq.NotAuthorized, "topic '#'")
}

// A subscription outlasts its exchange, and may precede it.
func TestTopicPermissionsWithoutTheExchange(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, func(c *config.Config) { c.MQTT.Exchange = "devices" })
	must(s.Broker().Admin().SetTopicPermission(t.Context(), meta.TopicPermission{User: "guest", VHost: "/", Exchange: "devices", Write: "^own$", Read: "^own$"}))
	c := s.dial("").subscribe(0, "own")
	s.fails(c.Subscribe(0, "#"), mq.NotAuthorized, "read access to topic")
	c.send(1, withRetain(message("other", "x", 1)))
	s.fails(c.end(), mq.NotAuthorized, "write access to topic")
}

func TestRefusedClientTakesNothingOver(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	must(s.Broker().Admin().PutUser(t.Context(), "other", cluster.Secret{Password: "other"}, nil))
	kept, clean := s.dial("kept", resuming), s.dial("clean")
	for _, try := range []struct {
		id, configure string
		option        option
	}{{"kept", "", resuming}, {"kept", "", version(mq.V5)}, {"kept", ".*", resuming}, {"clean", "", resuming}} {
		must(s.Broker().Admin().SetPermission(t.Context(), meta.Permission{User: "other", VHost: "/", Configure: try.configure}))
		_, err := s.try(try.id, credentials("other", "other"), try.option)
		s.fails(err, mq.NotAuthorized, "mqtt-subscription-")
		kept.ping()
		clean.ping()
	}
}
