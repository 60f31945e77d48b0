package protocols

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// costlyPattern allows everything, and compiles to about a megabyte.
var costlyPattern = "^|^" + strings.Repeat("a{1000}", 20)

// connectUser adds a user with patterns for writing, and a connection that has used them.
func (r *heapRig) connectUser(name, write, topic string) {
	ctx, admin := r.Context(), r.broker.Admin()
	r.done(admin.PutUser(ctx, name, cluster.Secret{Password: "secret"}, nil))
	r.done(admin.SetPermission(ctx, meta.Permission{User: name, VHost: "/", Configure: ".*", Write: write, Read: ".*"}))
	r.done(admin.SetTopicPermission(ctx, meta.TopicPermission{User: name, VHost: "/", Exchange: "amq.topic", Write: topic, Read: ".*"}))
	c, err := testmqtt.Connect(r.dial(r.node.MQTT()),
		wiremqtt.Connect{Version: wiremqtt.V5, ClientID: []byte(name), User: []byte(name), Password: []byte("secret")})
	r.must(err)
	r.must(publishAliased(c, "t"))
}

func publishAliased(c *testmqtt.Client, topic string) error {
	alias := wiremqtt.Properties{}.AddNumber(wiremqtt.TopicAlias, 1)
	m := wiremqtt.Publish{ID: 1, Message: wiremqtt.Message{Topic: []byte(topic), Properties: alias, QoS: 1}}
	if err := c.Send(m.Append(nil, wiremqtt.V5)); err != nil {
		return err
	}
	return onlyError(c.Expect(wiremqtt.TypePuback))
}

func TestEqualPermissionsAreChargedOnce(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		r := newHeapRig(t)
		want := func(when string, megabytes int64) {
			time.Sleep(time.Second)
			if got := r.charged(); got/1e6 != megabytes {
				t.Errorf("%s, %d bytes are charged, want %d MB", when, got, megabytes)
			}
		}
		r.connectUser("ann", costlyPattern, ".*")
		r.connectUser("bob", costlyPattern, costlyPattern)
		want("with two users", 1)
		r.must(r.sockets[0].Close())
		want("with the second", 1)
		r.hangUp()
		want("with none", 0)
	})
}

// loginsOnly accepts every password, and gives err for every right.
type loginsOnly struct {
	auth.Provider
	err error
}

func (loginsOnly) Name() string    { return "fake" }
func (loginsOnly) PerClient() bool { return false }
func (loginsOnly) Close()          {}

func (p loginsOnly) Login(_ context.Context, c auth.Credentials) (*auth.Account, error) {
	return &auth.Account{Name: c.Name, Ask: func(context.Context, auth.Credentials, auth.Question) error { return p.err }}, nil
}

func TestUncheckedVHostIsNoRefusal(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		r := newHeapRig(t)
		for want, answer := range map[string]error{"try again": errors.New("down"), "refused for user": auth.ErrLoginRefused} {
			backend := auth.NewRemote(loginsOnly{err: answer}, auth.RemoteOptions{Timeout: time.Second, Logger: slog.New(slog.DiscardHandler)})
			user, err := backend.Login(t.Context(), auth.Credentials{Name: "ann"})
			r.must(err)
			user.Backend = backend.Name()
			r.refused(answer.Error(), onlyError(r.broker.Open(user, "/", 1)), want)
			r.must(backend.Close())
		}
	})
}
