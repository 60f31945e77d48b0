package admin

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend/link"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// migrationService implements adminv1.MigrationServiceServer.
type migrationService struct {
	adminv1.UnsafeMigrationServiceServer
	broker     *cluster.Broker
	peers      *peers
	migrations *migrate.Service
}

// openMigrations lets the supervisor, if there is one, run migrations.
func (s *Server) openMigrations() {
	o, host := s.opts, migrationHost{&inProcess{server: s, caller: &caller{local: true}}}
	if o.Links == nil {
		s.migrations = migrate.New(&link.Dialer{Broker: o.Broker, Server: o.AMQP, Machine: o.Machine}, host, o.Plugins, o.Logger)
		return
	}
	s.migrations = migrate.New(&o.Links.Dialer, host, o.Plugins, o.Logger)
	o.Links.Register(s.migrations.Kind())
	o.Broker.SetKeeper(s.migrations.Keeper)
}

// Migration returns the status of the migration that this node runs, or nil. It must not be changed.
func (s *Server) Migration() *adminv1.Migration { return s.migrations.Live() }

// migrationHost implements migrate.Host.
type migrationHost struct{ conn *inProcess }

func (h migrationHost) Preview() preview.Cluster { return h.conn.server.services.preview.cluster() }

func (h migrationHost) Queues(ctx context.Context, countBytes bool) ([]*adminv1.Queue, error) {
	return paging.All(ctx, adminv1.NewQueueServiceClient(h.conn).ListQueues, &adminv1.ListQueuesRequest{CountBytes: countBytes},
		(*adminv1.ListQueuesResponse).GetQueues)
}

func (h migrationHost) Connections(ctx context.Context) (list []*adminv1.Connection, unreachable []string, err error) {
	list, err = paging.All(ctx, adminv1.NewConnectionServiceClient(h.conn).ListConnections, &adminv1.ListConnectionsRequest{},
		func(r *adminv1.ListConnectionsResponse) []*adminv1.Connection {
			unreachable = append(unreachable, r.GetUnreachableNodes()...)
			return r.GetConnections()
		})
	return list, unreachable, err
}

func (h migrationHost) Consumers(ctx context.Context) ([]*adminv1.Consumer, []*adminv1.Channel, error) {
	consumers, err := paging.All(ctx, adminv1.NewConsumerServiceClient(h.conn).ListConsumers, &adminv1.ListConsumersRequest{},
		(*adminv1.ListConsumersResponse).GetConsumers)
	if err != nil {
		return nil, nil, err
	}
	channels, err := paging.All(ctx, adminv1.NewChannelServiceClient(h.conn).ListChannels, &adminv1.ListChannelsRequest{},
		(*adminv1.ListChannelsResponse).GetChannels)
	return consumers, channels, err
}

// migrationError keeps a failure at RabbitMQ from looking like a bug of this node.
func migrationError(err error) error {
	if status.Code(toStatus(err)) == codes.Internal {
		return notHere("%v", err)
	}
	return toStatus(err)
}

func (svc *migrationService) PlanMigration(ctx context.Context, r *adminv1.PlanMigrationRequest) (*adminv1.PlanMigrationResponse, error) {
	p, err := svc.migrations.Plan(actor(ctx), r.GetMigration())
	return &adminv1.PlanMigrationResponse{Plan: p}, migrationError(err)
}

func (svc *migrationService) StartMigration(ctx context.Context, r *adminv1.StartMigrationRequest) (*adminv1.StartMigrationResponse, error) {
	p, err := svc.migrations.Start(actor(ctx), r.GetMigration())
	return &adminv1.StartMigrationResponse{Plan: p}, migrationError(err)
}

func (svc *migrationService) EndMigration(ctx context.Context, r *adminv1.EndMigrationRequest) (*adminv1.EndMigrationResponse, error) {
	answer, err := svc.migrations.End(actor(ctx), r)
	return answer, migrationError(err)
}

func (svc *migrationService) MigrateBack(ctx context.Context, r *adminv1.MigrateBackRequest) (*adminv1.MigrateBackResponse, error) {
	p, err := svc.migrations.Back(actor(ctx), r)
	return &adminv1.MigrateBackResponse{Plan: p}, migrationError(err)
}

func (svc *migrationService) GetMigration(ctx context.Context, r *adminv1.GetMigrationRequest) (*adminv1.GetMigrationResponse, error) {
	m, active := svc.migrations.Stored()
	if live := svc.migrations.Live(); live != nil {
		m = proto.CloneOf(live)
		m.Node = ownName(svc.broker)
	} else if active && !r.GetLocalOnly() {
		answers, _ := askPeers(ctx, svc.peers, adminv1.NewMigrationServiceClient, adminv1.MigrationServiceClient.GetMigration,
			&adminv1.GetMigrationRequest{MaxQueues: r.GetMaxQueues(), LocalOnly: true}, grpc.MaxCallRecvMsgSize(maxAnswer))
		for _, answer := range answers {
			if other := answer.GetMigration(); other.GetNode() != "" && other.GetPhase() == m.GetPhase() {
				m = other
			}
		}
	}
	if n := int(r.GetMaxQueues()); n > 0 && n < len(m.Queues) {
		m.Queues = m.Queues[:n]
	}
	return &adminv1.GetMigrationResponse{Migration: m}, nil
}
