package node_test

import (
	"context"
	"encoding/base64"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// guestOf logs the default user in.
func guestOf(n *Node) *auth.Identity { return orPanic(n.Broker().AuthenticateExternal("guest", true)) }

// tagBackend accepts any name with the password "tag-X" and gives it the tag X. Its identities may
// use names and topics that begin with "own" in the vhost "/".
type tagBackend struct{}

func (tagBackend) Name() string { return "fake" }

func (b tagBackend) Login(_ context.Context, c auth.Credentials) (*auth.Identity, error) {
	tag, ok := strings.CutPrefix(c.Password, "tag-")
	if !ok {
		return nil, auth.ErrLoginRefused
	}
	// The chain must not believe the backend name.
	return &auth.Identity{Name: c.Name, Backend: auth.Internal, Tags: []string{tag}, Grants: b}, nil
}

func (tagBackend) AllowsVHost(vhost string) bool { return vhost == "/" }

func (tagBackend) AllowsSome(_ auth.Operation, vhost string) bool { return vhost == "/" }

func (tagBackend) Allows(_ auth.Operation, r auth.Resource) bool {
	return r.VHost == "/" && strings.HasPrefix(r.Name, "own")
}

func (tagBackend) AllowsTopic(_ auth.Operation, _ auth.Resource, key []byte) bool {
	return strings.HasPrefix(string(key), "own")
}

// The passwords of the two identities named admin.
const (
	storedPassword  = "stored"
	foreignPassword = "tag-management"
)

// namesakes is a cluster of two nodes with a stored user admin, who may do everything, and a
// tagBackend.
type namesakes [2]*Node

func startNamesakes(t *testing.T) (c namesakes) {
	var join []string
	for i, name := range []string{"a", "b"} {
		c[i] = testnode.Run(t, Start, testnode.Config(t.TempDir(), testcluster.Patient, func(cfg *config.Config) {
			cfg.Node.Name, cfg.Cluster.Join, cfg.Auth.SharedNames = name, join, true
			cfg.Admin.Listen, cfg.HTTP.Listen = "127.0.0.1:0", "127.0.0.1:0"
		}))
		b := c[i].Broker()
		b.Backends().Append(tagBackend{})
		join = []string{b.State().Node(b.NodeID()).Address}
	}
	b, ctx := c[0].Broker(), t.Context()
	testwait.Until(t, "the nodes are linked", func() bool {
		return b.Cluster().Reachable(c[1].Broker().NodeID()) && c[1].Broker().Cluster().Reachable(b.NodeID())
	})
	secret := cluster.Secret{Password: storedPassword, Algorithm: meta.HashSHA256}
	orPanic(b.Admin().PutUser(ctx, "admin", secret, []string{"administrator", "impersonator"}))
	orPanic(b.Admin().PutVHost(ctx, meta.VHost{Name: "private"}))
	for _, vhost := range []string{"/", "private"} {
		orPanic(b.Admin().SetPermission(ctx, meta.Permission{User: "admin", VHost: vhost, Configure: ".*", Write: ".*", Read: ".*"}))
	}
	conn := orPanic(c.connect(t, 1, storedPassword, ""))
	orPanic(orPanic(conn.Channel()).QueueDeclare("secret", true, false, false, false, nil))
	testmust.Succeed(t, conn.Close())
	return c
}

func (c namesakes) connect(t *testing.T, node int, password, vhost string) (*amqp.Connection, error) {
	conn, err := amqp.Dial("amqp://admin:" + password + "@" + c[node].Addrs()[0] + "/" + vhost)
	if err == nil {
		t.Cleanup(func() { _ = conn.Close() })
	}
	return conn, err
}

// admin returns a gRPC connection to the first node, and a context that logs in with password.
func (c namesakes) admin(t *testing.T, password string) (*grpc.ClientConn, context.Context) {
	conn := orPanic(grpc.NewClient(c[0].AdminAddr(), grpc.WithTransportCredentials(insecure.NewCredentials())))
	t.Cleanup(func() { _ = conn.Close() })
	basic := "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:"+password))
	return conn, metadata.AppendToOutgoingContext(t.Context(), "authorization", basic)
}

// An identity named admin from another backend has none of the stored user's rights.
func TestRightsBelongToTheIdentity(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	c := startNamesakes(t)
	t.Run("connections", c.testConnections)
	t.Run("AMQP", c.testAMQP)
	t.Run("gRPC", c.testGRPC)
	t.Run("HTTP", c.testHTTP)
	t.Run("consumers", c.testConsumers)
	t.Run("limits and deletion", c.testDeletion)
}

func (c namesakes) testAMQP(t *testing.T) {
	orPanic(c.connect(t, 0, storedPassword, "private"))
	if _, err := c.connect(t, 0, foreignPassword, "private"); err == nil || !strings.Contains(err.Error(), "NOT_ALLOWED") {
		t.Errorf("opening the stored user's vhost: %v", err)
	}
	publish := func(exchange, key, userID string) func(*amqp.Channel) error {
		return func(ch *amqp.Channel) error {
			return ch.Publish(exchange, key, false, false, amqp.Publishing{UserId: userID})
		}
	}
	for _, step := range []struct {
		name string
		do   func(*amqp.Channel) error
		code int // for the other backend's identity; the stored user is never refused
	}{
		{"granted", publish("own", "own.key", "admin"), 0},
		{"configure", func(ch *amqp.Channel) error { return ch.ExchangeDelete("x", false, false) }, 403},
		{"read", func(ch *amqp.Channel) error { _, _, err := ch.Get("secret", true); return err }, 403},
		{"write", publish("amq.direct", "", ""), 403},
		{"write topic", publish("own", "key", ""), 403},
		{"read topic", func(ch *amqp.Channel) error { return ch.ExchangeBind("own", "key", "own", false, nil) }, 403},
		{"impersonate", publish("own", "own.key", "guest"), 406},
	} {
		for password, want := range map[string]int{storedPassword: 0, foreignPassword: step.code} {
			ch := orPanic(orPanic(c.connect(t, 0, password, "")).Channel())
			closed := ch.NotifyClose(make(chan *amqp.Error, 1))
			testmust.Succeed(t, ch.ExchangeDeclare("own", "topic", true, false, false, false, nil))
			got := 0
			if step.do(ch) != nil || ch.Qos(1, 0, false) != nil {
				got = (<-closed).Code
			}
			if got != want {
				t.Errorf("%s with password %s: reply code %d, want %d", step.name, password, got, want)
			}
		}
	}
}

func (c namesakes) testGRPC(t *testing.T) {
	for password, want := range map[string]codes.Code{storedPassword: codes.OK, foreignPassword: codes.PermissionDenied} {
		conn, ctx := c.admin(t, password)
		expect := func(_ any, err error) {
			t.Helper()
			if status.Code(err) != want {
				t.Errorf("with password %s: %v, want %v", password, err, want)
			}
		}
		users, queues := adminv1.NewUserServiceClient(conn), adminv1.NewQueueServiceClient(conn)
		expect(users.ListUsers(ctx, &adminv1.ListUsersRequest{}))
		expect(queues.ListQueues(ctx, &adminv1.ListQueuesRequest{Vhost: "private"}))
		expect(queues.PurgeQueue(ctx, &adminv1.PurgeQueueRequest{Vhost: "/", Name: "secret"})) // led by the other node
		expect(adminv1.NewMessageServiceClient(conn).PublishMessage(ctx, &adminv1.PublishMessageRequest{Vhost: "/"}))
		me := orPanic(users.GetCurrentUser(ctx, &adminv1.GetCurrentUserRequest{})).GetUser()
		if slices.Contains(me.GetTags(), "administrator") != (password == storedPassword) {
			t.Errorf("with password %s the current user is %v", password, me)
		}
	}
	conn, ctx := c.admin(t, "tag-administrator")
	orPanic(adminv1.NewVHostServiceClient(conn).PutVHost(ctx, &adminv1.PutVHostRequest{Vhost: &adminv1.VHost{Name: "new"}}))
	if c[0].Broker().State().Permission("admin", "new") != nil {
		t.Error("the stored user got permissions in a vhost that another identity created")
	}
}

func (c namesakes) testConnections(t *testing.T) {
	conn, ctx := c.admin(t, foreignPassword)
	_, monitor := c.admin(t, "tag-monitoring") // sees all connections, closes only its own
	client := adminv1.NewConnectionServiceClient(conn)
	for node := range c {
		orPanic(orPanic(c.connect(t, node, foreignPassword, "")).Channel())
		stored := orPanic(c.connect(t, node, storedPassword, ""))
		orPanic(stored.Channel())
		name := stored.LocalAddr().String() + " -> " + stored.RemoteAddr().String()
		orPanic(client.GetConnection(monitor, &adminv1.GetConnectionRequest{Name: name}))
		if _, err := client.GetConnection(ctx, &adminv1.GetConnectionRequest{Name: name}); status.Code(err) != codes.NotFound {
			t.Errorf("getting the stored user's connection on node %d: %v", node, err)
		}
		if _, err := client.CloseConnection(monitor, &adminv1.CloseConnectionRequest{Name: name}); status.Code(err) != codes.NotFound {
			t.Errorf("closing the stored user's connection on node %d: %v", node, err)
		}
	}
	listed := orPanic(client.ListConnections(ctx, &adminv1.ListConnectionsRequest{})).GetTotalSize()
	channels := orPanic(adminv1.NewChannelServiceClient(conn).ListChannels(ctx, &adminv1.ListChannelsRequest{})).GetTotalSize()
	closed := orPanic(client.CloseConnections(ctx, &adminv1.CloseConnectionsRequest{User: "admin"})).GetClosed()
	if listed != 2 || channels != 2 || closed != 2 {
		t.Errorf("listed %d connections and %d channels and closed %d, want 2 of 4 each", listed, channels, closed)
	}
}

func (c namesakes) testHTTP(t *testing.T) {
	for _, password := range []string{storedPassword, foreignPassword} {
		// Only the stored user's answer may contain the text, in its status, cookie or body.
		for _, step := range []struct{ method, path, body, text string }{
			{"GET", "users", "", "200 OK"},
			{"GET", "queues/private", "", "200 OK"},
			{"DELETE", "queues/%2F/secret/contents", "", "204 No Content"},
			{"GET", "vhosts", "", "private"},
			{"GET", "exchanges", "", "private"},
			{"GET", "whoami", "", `"is_internal_user":true`},
			{"GET", "brokerd/session", "", "private"},
			{"POST", "brokerd/session", `{"user":"admin","password":"` + password + `"}`, "private"},
		} {
			r := orPanic(http.NewRequestWithContext(t.Context(), step.method, "http://"+c[0].HTTPAddr()+"/api/"+step.path, strings.NewReader(step.body)))
			r.Close = true
			r.SetBasicAuth("admin", password)
			if step.body != "" {
				r.Header.Set("X-Brokerd-Page", "1")
			}
			answer := orPanic(http.DefaultClient.Do(r))
			got := answer.Status + answer.Header.Get("Set-Cookie") + string(orPanic(io.ReadAll(answer.Body)))
			testmust.Succeed(t, answer.Body.Close())
			if strings.Contains(got, step.text) != (password == storedPassword) || answer.StatusCode >= 500 {
				t.Errorf("%s %s with password %s: %s", step.method, step.path, password, got)
			}
		}
		if err := c[0].Administrator(t.Context(), auth.Credentials{Name: "admin", Password: password, Loopback: true}); (err == nil) != (password == storedPassword) {
			t.Errorf("profiling with password %s: %v", password, err)
		}
	}
}

// Users without the tag monitoring see their own consumers on all nodes, and no others.
func (c namesakes) testConsumers(t *testing.T) {
	consume := func(user, password, tag string) {
		for _, n := range c {
			conn := orPanic(amqp.Dial("amqp://" + url.UserPassword(user, password).String() + "@" + n.Addrs()[0]))
			t.Cleanup(func() { _ = conn.Close() })
			ch := orPanic(conn.Channel())
			orPanic(ch.QueueDeclare("own", true, false, false, false, nil))
			orPanic(ch.Consume("own", tag, true, false, false, false, nil))
		}
	}
	consume("admin", storedPassword, "stored")
	for user, tag := range map[string]string{"admin": "namesake", "jürgen": "not-ascii"} {
		consume(user, foreignPassword, tag)
		for path, item := range map[string]string{"consumers": `"consumer_tag":"` + tag, "channels": `"consumer_count":1`} {
			r := orPanic(http.NewRequestWithContext(t.Context(), "GET", "http://"+c[0].HTTPAddr()+"/api/"+path, nil))
			r.Close = true
			r.SetBasicAuth(user, foreignPassword)
			answer := orPanic(http.DefaultClient.Do(r))
			got := string(orPanic(io.ReadAll(answer.Body)))
			testmust.Succeed(t, answer.Body.Close())
			if strings.Count(got, item) != len(c) || strings.Contains(got, `"stored"`) {
				t.Errorf("%s of %s: want only its own, one on each node; got %s", path, user, got)
			}
		}
	}
}

func (c namesakes) testDeletion(t *testing.T) {
	stored := orPanic(c.connect(t, 0, storedPassword, ""))
	testmust.Succeed(t, c[0].Broker().Admin().SetUserLimits(t.Context(), "admin", cluster.Limits{cluster.MaxConnections: 0}))
	foreign, err := c.connect(t, 0, foreignPassword, "")
	testmust.Succeed(t, err)
	testmust.Succeed(t, c[0].Broker().Admin().DeleteUser(t.Context(), "admin"))
	testwait.Until(t, "the deleted user's connection is closed", stored.IsClosed)
	if _, err := foreign.Channel(); err != nil {
		t.Errorf("the other backend's connection: %v", err)
	}
}

// orPanic unwraps the result of a step that only prepares a check.
func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
