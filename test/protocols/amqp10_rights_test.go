package protocols

import (
	"errors"
	"net"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

func (s amqp10Site) permit(pattern string) {
	must(s.Broker().Admin().SetPermission(s.ctx, meta.Permission{User: "guest", VHost: "/", Configure: pattern, Write: pattern, Read: pattern}))
}

func TestAnswersChangeWithTheUpgrade(t *testing.T) {
	t.Parallel()
	type object = map[string]any
	s := startAMQP10(t, testcluster.UpgradedFrom(t, meta.Release04))
	s.permit("^mine$")
	ask, c := s.manager(s.session()), s.raw()
	relay := must(c.Attach(to("")))
	publish := func() error {
		c.Send(wire10.Transfer{Handle: relay}, must((&amqp.Message{Value: 1, Properties: &amqp.MessageProperties{To: new("/exchanges/amq.topic")}}).MarshalBinary()))
		_, err := c.Await(wire10.CodeDisposition)
		return err
	}
	shownType := func() any {
		arguments, _ := must(ask("PUT", "/queues/mine", object{})).Value.(object)["arguments"].(object)
		return arguments["x-queue-type"]
	}
	s.equal("x-queue-type", shownType(), "classic")
	s.equal("status", *must(ask("PUT", "/queues/other", object{})).Properties.Subject, "403")
	s.ok(publish())

	s.ok(s.host.FinishUpgrade(false))
	s.equal("x-queue-type", shownType(), nil)
	_, err := ask("PUT", "/queues/other", object{})
	s.fails(err, "amqp:unauthorized-access", "configure access to queue 'other'")
	_, ended := errors.AsType[*amqp.SessionError](err)
	s.equal("the session has ended", ended, true)
	s.fails(publish(), "amqp:unauthorized-access", "write access to exchange 'amq.topic'")
}

func TestTokenReviewsTargets(t *testing.T) {
	t.Parallel()
	s := startAMQP10(t)
	c := s.raw()
	request, response := to("/management"), from("/management")
	request.Name, response.Name = "pair", "pair"
	out, kept := must(c.Attach(request)), must(c.Attach(to("/exchanges/amq.direct")))
	must(c.Attach(response))
	must(c.Attach(to("/exchanges/amq.topic")))
	s.permit("direct")
	c.Send(wire10.Transfer{Handle: out, Settled: true}, must((&amqp.Message{Value: []byte("guest"),
		Properties: &amqp.MessageProperties{Subject: new("PUT"), To: new("/auth/tokens")}}).MarshalBinary()))
	_, err := c.Await(wire10.CodeDetach)
	s.fails(err, "amqp:unauthorized-access", "'amq.topic'")
	c.Send(wire10.Transfer{Handle: kept}, data("a"))
	must(c.Await(wire10.CodeDisposition))
}

func TestRefusedOpenHasTheVersion(t *testing.T) {
	t.Parallel()
	s := startAMQP10(t)
	s.ok(s.Broker().Admin().ClearPermission(s.ctx, "guest", "/"))
	c := test10.Client{Conn: must(net.Dial("tcp", s.Addrs()[0])), Out: test10.Handshake("guest")}
	defer c.Close()
	var open wire10.Open
	s.ok(open.Decode(must(c.Await(wire10.CodeOpen)).Fields))
	s.equal("version", string(open.Properties.Lookup("version").Bytes()), "4.2.0")
	_, err := c.Next()
	s.fails(err, "amqp:not-allowed", "vhost '/'")
}
