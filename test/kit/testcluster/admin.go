package testcluster

import (
	"context"
	"math"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/socket"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Admin has all calls of the admin API. It is also a connection, for a client of one service.
type Admin struct {
	grpc.ClientConnInterface
	adminv1.AlterationServiceClient
	adminv1.BackupServiceClient
	adminv1.BindingServiceClient
	adminv1.ChannelServiceClient
	adminv1.ClusterServiceClient
	adminv1.ConnectionServiceClient
	adminv1.ConsumerServiceClient
	adminv1.DefinitionServiceClient
	adminv1.DiagnosticServiceClient
	adminv1.ExchangeServiceClient
	adminv1.LimitServiceClient
	adminv1.LinkServiceClient
	adminv1.LossServiceClient
	adminv1.MQTTServiceClient
	adminv1.RecordServiceClient
	adminv1.MemberServiceClient
	adminv1.MessageServiceClient
	adminv1.MigrationServiceClient
	adminv1.NodeServiceClient
	adminv1.ParameterServiceClient
	adminv1.PermissionServiceClient
	adminv1.PolicyServiceClient
	adminv1.QueueServiceClient
	adminv1.StreamServiceClient
	adminv1.UndoServiceClient
	adminv1.UpgradeServiceClient
	adminv1.UserServiceClient
	adminv1.VHostServiceClient
	adminv1.WatchServiceClient
}

// Admin returns a client with all rights. It outlasts restarts; while the node is down, its calls
// fail with codes.Unavailable.
func (n *Node) Admin() *Admin {
	c := adminConn{n}
	return &Admin{c, adminv1.NewAlterationServiceClient(c),
		adminv1.NewBackupServiceClient(c), adminv1.NewBindingServiceClient(c), adminv1.NewChannelServiceClient(c),
		adminv1.NewClusterServiceClient(c), adminv1.NewConnectionServiceClient(c), adminv1.NewConsumerServiceClient(c),
		adminv1.NewDefinitionServiceClient(c), adminv1.NewDiagnosticServiceClient(c), adminv1.NewExchangeServiceClient(c),
		adminv1.NewLimitServiceClient(c), adminv1.NewLinkServiceClient(c), adminv1.NewLossServiceClient(c),
		adminv1.NewMQTTServiceClient(c), adminv1.NewRecordServiceClient(c),
		adminv1.NewMemberServiceClient(c), adminv1.NewMessageServiceClient(c), adminv1.NewMigrationServiceClient(c),
		adminv1.NewNodeServiceClient(c), adminv1.NewParameterServiceClient(c), adminv1.NewPermissionServiceClient(c),
		adminv1.NewPolicyServiceClient(c), adminv1.NewQueueServiceClient(c), adminv1.NewStreamServiceClient(c), adminv1.NewUndoServiceClient(c),
		adminv1.NewUpgradeServiceClient(c), adminv1.NewUserServiceClient(c), adminv1.NewVHostServiceClient(c), adminv1.NewWatchServiceClient(c),
	}
}

// adminConn passes each call to the node's current process.
type adminConn struct{ n *Node }

var errDown = status.Error(codes.Unavailable, "the node is down")

func (c adminConn) Invoke(ctx context.Context, method string, in, out any, o ...grpc.CallOption) error {
	if p := c.n.process.Load(); p != nil {
		return p.admin.Invoke(ctx, method, in, out, o...)
	}
	return errDown
}

func (c adminConn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, o ...grpc.CallOption) (grpc.ClientStream, error) {
	if p := c.n.process.Load(); p != nil {
		return p.admin.NewStream(ctx, d, method, o...)
	}
	return nil, errDown
}

// adminRetry is the time between attempts to reach a node's socket.
const adminRetry = 50 * time.Millisecond

// dialAdmin returns a connection to the socket in a data directory. It connects when it is used.
func (c *Cluster) dialAdmin(dir string) (*grpc.ClientConn, error) {
	dial := socket.Dial
	if c.network != nil {
		dial = c.network.Clients.Dial
	}
	return grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: startTimeout,
			Backoff: backoff.Config{BaseDelay: adminRetry, Multiplier: 1, MaxDelay: adminRetry}}),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, socket.Path(dir)) }))
}
