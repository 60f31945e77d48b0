package management

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/socket"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// rig is a running node with connections to its admin API.
type rig struct {
	t     testing.TB
	node  *node.Node
	dir   string
	local *grpc.ClientConn // over the socket
	host  *testcluster.Node
}

// stop shuts the node down.
func (r *rig) stop() { must(r.t, r.host.Stop()) }

// start starts a node on free ports.
func start(t testing.TB, edit ...func(*config.Config)) *rig {
	t.Helper()
	n := testcluster.StartOne(t, func(cfg *config.Config) {
		cfg.Admin.Listen, cfg.Cluster.Listen = "127.0.0.1:0", ""
		cfg.Memory.Limit = 4 << 30 // the race detector takes a lot of it
		for _, e := range edit {
			e(cfg)
		}
	})
	r := &rig{t: t, node: n.Node(), dir: n.Config.DataDir, host: n}
	r.local = r.dial("unix", grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return socket.Dial(ctx, socket.Path(r.dir))
	}))
	return r
}

// dial connects to the admin API.
func (r *rig) dial(address string, o ...grpc.DialOption) *grpc.ClientConn {
	r.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64 << 20)),
	}, o...)...)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// tcp connects as a user.
func (r *rig) tcp(user, password string) *grpc.ClientConn {
	r.t.Helper()
	header := "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
	return r.dial(r.node.AdminAddr(),
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
			return invoke(metadata.AppendToOutgoingContext(ctx, "authorization", header), method, req, reply, cc, o...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, stream grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			return stream(metadata.AppendToOutgoingContext(ctx, "authorization", header), d, cc, method, o...)
		}))
}

// user creates a user with tags and, in the vhosts given, all permissions.
func (r *rig) user(name string, tags []string, vhosts ...string) *grpc.ClientConn {
	r.t.Helper()
	ctx := context.Background()
	_, err := adminv1.NewUserServiceClient(r.local).PutUser(ctx, &adminv1.PutUserRequest{Name: name, Tags: tags,
		Secret: &adminv1.Secret{HashAlgorithm: meta.HashSHA256, Secret: &adminv1.Secret_Password{Password: name}}})
	must(r.t, err)
	for _, v := range vhosts {
		_, err := adminv1.NewPermissionServiceClient(r.local).SetPermission(ctx, &adminv1.SetPermissionRequest{
			Permission: &adminv1.Permission{User: name, Vhost: v, Configure: ".*", Write: ".*", Read: ".*"}})
		must(r.t, err)
	}
	return r.tcp(name, name)
}

// amqp opens a channel.
func (r *rig) amqp() (*amqp.Connection, *amqp.Channel) {
	r.t.Helper()
	conn, err := amqp.DialConfig("amqp://guest:guest@"+r.node.Addrs()[0]+"/", amqp.Config{FrameSize: amqp.FrameSizeUnlimited, Properties: amqp.Table{"connection_name": "rig"}})
	must(r.t, err)
	r.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	must(r.t, err)
	return conn, ch
}

var must = testmust.Succeed

// wantCode checks the code of an error and, if fields are given, the fields that it names.
func wantCode(t testing.TB, err error, code codes.Code, fields ...string) {
	t.Helper()
	if status.Code(err) != code {
		t.Fatalf("got %v, want code %v", err, code)
	}
	var named []string
	for _, d := range status.Convert(err).Details() {
		if bad, ok := d.(*errdetails.BadRequest); ok {
			for _, v := range bad.GetFieldViolations() {
				named = append(named, v.GetField())
			}
		}
	}
	if len(fields) > 0 && fmt.Sprint(named) != fmt.Sprint(fields) {
		t.Fatalf("%v names the fields %v, want %v", err, named, fields)
	}
}
