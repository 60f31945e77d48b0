package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *three) putShovelAs(by meta.Author, name, fields string) error {
	return failure(c.node(0).Broker().Admin().PutParameter(cluster.WithAuthor(c.t.Context(), by), meta.Parameter{VHost: "/", Component: "shovel", Name: name,
		Value: fmt.Appendf(nil, `{"src-queue": %q, "dest-uri": "amqp://", "dest-queue": "out", %s}`, name, fields)}))
}

func TestTLSDefaultsOfLinks(t *testing.T) {
	dir := t.TempDir()
	configured(t, func(c *config.Config) {
		made := orPanic(certs.Create(certs.Request{Dir: dir, Nodes: []string{"n"}, Clients: []string{"guest"}, Valid: time.Hour}))
		c.AMQP.TLS.ServerTLS = config.ServerTLS{Cert: made.Nodes[0].Cert, Key: made.Nodes[0].Key, CA: made.CA, ClientCerts: config.ClientCertsRequest}
		c.AMQP.TLS.Listen, c.STOMP.Listen, c.LoopbackUsers = c.STOMP.Listen, nil, nil
		c.Links.TLS = config.ProviderTLS{CA: made.CA, Cert: made.Clients[0].Cert, Key: made.Clients[0].Key, ServerName: "n"}
	}, func(c *three, t *testing.T) {
		c.addAnn(".*")
		ann := *c.node(0).Broker().State().User("ann")
		ann.Tags = []string{"policymaker"}
		c.commit(meta.PutUser{User: ann})
		ch := c.channel(t, 0)
		for _, test := range []struct {
			by        meta.Author
			mechanism string
			left      int
		}{{meta.Author{Administrator: true}, "external", 0}, {meta.Author{Name: "ann"}, "plain", 0}, {meta.Author{Name: "ann"}, "external", 1}} {
			name := test.by.Name + test.mechanism
			ch.declare(name, nil)
			ch.send("", name, nil, "m")
			ch.must(c.putShovelAs(test.by, name, `"src-uri": "amqps://ann:guest@`+c.node(0).TLSAddrs()[0]+`?auth_mechanism=`+test.mechanism+`"`))
			time.Sleep(5 * time.Second)
			if q := orPanic(ch.QueueDeclarePassive(name, true, false, false, false, nil)); q.Messages != test.left {
				t.Errorf("%s: %d messages are left, want %d", name, q.Messages, test.left)
			}
		}
	})
}

func TestShovelDeclarationsRespectAHold(t *testing.T) {
	upgraded(t, meta.Release04, 1, func(c *three, t *testing.T) {
		orPanic(c.Nodes[0].Admin().HoldUpgrade(t.Context(), &adminv1.HoldUpgradeRequest{}))
		for _, end := range []string{"src", "dest"} {
			c.failsWith(c.putShovelAs(meta.Author{Administrator: true}, "s",
				`"src-uri": "amqp://", "`+end+`-declarations": [{"method": "exchange.declare", "exchange": "x"}]`), "on hold")
		}
	})
}
