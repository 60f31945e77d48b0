package admin

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// healthService answers for the process under the empty service name, and for the node's readiness
// under adminv1.ReadinessService. It looks at the readiness only when somebody asks.
type healthService struct {
	*health.Server
	ready func() bool
}

// readinessInterval is how often a watch of the readiness looks at it.
const readinessInterval = time.Second

func (h healthService) readiness() *healthv1.HealthCheckResponse {
	if h.ready != nil && h.ready() {
		return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_SERVING}
	}
	return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_NOT_SERVING}
}

func (h healthService) Check(ctx context.Context, r *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	if r.GetService() == adminv1.ReadinessService {
		return h.readiness(), nil
	}
	return h.Server.Check(ctx, r)
}

func (h healthService) List(ctx context.Context, r *healthv1.HealthListRequest) (*healthv1.HealthListResponse, error) {
	out, err := h.Server.List(ctx, r)
	if err == nil {
		out.Statuses[adminv1.ReadinessService] = h.readiness()
	}
	return out, err
}

func (h healthService) Watch(r *healthv1.HealthCheckRequest, stream grpc.ServerStreamingServer[healthv1.HealthCheckResponse]) error {
	if r.GetService() != adminv1.ReadinessService {
		return h.Server.Watch(r, stream)
	}
	ctx := stream.Context()
	var last *healthv1.HealthCheckResponse
	for range tasks.Ticks(ctx.Done(), readinessInterval) {
		now := h.readiness()
		if now.GetStatus() == last.GetStatus() {
			continue
		}
		if err := stream.Send(now); err != nil {
			return err
		}
		last = now
	}
	return status.FromContextError(ctx.Err()).Err()
}
