package node_test

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// hinderedBackend calls a function before each login.
type hinderedBackend struct {
	auth.Backend
	before func(context.Context) error
}

func (b hinderedBackend) Login(ctx context.Context, c auth.Credentials) (*auth.Identity, error) {
	if err := b.before(ctx); err != nil {
		return nil, err
	}
	return b.Backend.Login(ctx, c)
}

func hinderLogins(n *testcluster.Node, before func(context.Context) error) {
	chain := n.Broker().Backends()
	chain.Configure(auth.Options{Links: []auth.Link{{Backend: hinderedBackend{chain.Backend(auth.Internal), before}}}})
}

var guestDevice = wiremqtt.Connect{Version: wiremqtt.V5, CleanStart: true, ClientID: []byte("d"), User: []byte("guest"), Password: []byte("guest")}

func TestSlowLoginDoesNotUseUpTheHandshake(t *testing.T) {
	configured(t, func(c *config.Config) { c.AMQP.HandshakeTimeout = time.Second }, func(c *three, t *testing.T) {
		hinderLogins(c.Nodes[0], func(ctx context.Context) error {
			tasks.Sleep(ctx, 2*time.Second)
			return nil
		})
		c.channel(t, 0)
		testmust.Succeed(t, c.dial10().Close())
	})
}

func TestBusyIsNotAnsweredAsAWrongPassword(t *testing.T) {
	t.Parallel()
	n := testcluster.StartOne(t, func(c *config.Config) { c.MQTT.Listen = []string{"127.0.0.1:0"} })
	hinderLogins(n, func(context.Context) error { return auth.Delayed("busy") })

	c := testfront.Endpoint{T: t, Addr: n.Node().Addrs()[0]}.Dial()
	c.Raw([]byte(wire.ProtocolHeader))
	testfront.Expect[*wire.ConnectionStart](c, 0)
	login := testfront.StartOk()
	login.ClientProperties = wire.Table{}.Set("capabilities", wire.TableValue(wire.Table{}.Set("authentication_failure_close", wire.Bool(true))))
	c.Send(0, login)
	if got := testfront.Expect[*wire.ConnectionClose](c, 0); got.ReplyCode != wire.ConnectionForced {
		t.Errorf("AMQP 0-9-1: got %+v", got)
	}

	_, err := testmqtt.Dial(n.Node().ProtocolAddrs("mqtt", false)[0], guestDevice)
	if e, ok := errors.AsType[*wiremqtt.Error](err); !ok || e.Reason != wiremqtt.ServerUnavailable {
		t.Errorf("MQTT: got %v", err)
	}
}

func TestAbandonedLoginOpensNoSession(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells that a client has left")
	}
	t.Parallel()
	n := testcluster.StartOne(t, func(c *config.Config) { c.MQTT.Listen = []string{"127.0.0.1:0"} })
	c := orPanic(net.Dial("tcp", n.Node().ProtocolAddrs("mqtt", false)[0])).(*net.TCPConn)
	defer c.Close()
	hinderLogins(n, func(ctx context.Context) error {
		err := c.CloseWrite()
		tasks.Sleep(ctx, time.Second) // the login is slow
		return err
	})
	orPanic(c.Write(guestDevice.Append(nil)))
	if answer, _ := io.ReadAll(c); len(answer) > 0 {
		t.Errorf("got %x for a client that has left", answer)
	}
}
