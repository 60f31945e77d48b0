package management

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// awaitInput waits until the node reports between least and most bytes for a use.
func (r *rig) awaitInput(use string, least, most uint64) {
	r.t.Helper()
	testwait.Until(r.t, fmt.Sprintf("%d to %d bytes of %s", least, most, use), func() bool {
		s, err := adminv1.NewNodeServiceClient(r.local).GetNodeStatus(r.t.Context(), &adminv1.GetNodeStatusRequest{})
		must(r.t, err)
		n, ok := s.GetUsage().GetInputMemoryBytes()[use]
		return ok && least <= n && n <= most
	})
}

func TestHealthChecksGetLittleMemory(t *testing.T) {
	r := start(t)
	_, err := healthv1.NewHealthClient(r.dial(r.node.AdminAddr())).Check(t.Context(), &healthv1.HealthCheckRequest{Service: strings.Repeat("x", 1<<20)})
	if status.Code(err) != codes.Unavailable {
		t.Errorf("a large health check: got %.100v, want the end of the connection", err)
	}
	conn := r.dial(r.node.AdminAddr())
	for open := 0; ; open++ {
		w, err := healthv1.NewHealthClient(conn).Watch(t.Context(), &healthv1.HealthCheckRequest{})
		must(t, err)
		if _, err = w.Recv(); status.Code(err) == codes.ResourceExhausted && open > 16 {
			break
		} else if err != nil || open > 64 {
			t.Fatalf("after %d watches: %v", open, err)
		}
	}
	r.awaitInput("handshakes", 128<<10, 256<<10)
	must(t, conn.Close())
	r.awaitInput("handshakes", 0, 0)
}

// A request that stops halfway over HTTP holds the memory that one over gRPC then waits for.
func TestRequestsWaitForMemory(t *testing.T) {
	address := testnet.FreeAddress(t)
	r := start(t, func(c *config.Config) { c.HTTP.Listen, c.Memory.Limit = address, 8<<20 })
	nc, err := net.Dial("tcp", address)
	must(t, err)
	defer nc.Close()
	_, err = fmt.Fprintf(nc, "POST /api/definitions HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%100000s", 1<<20, "")
	must(t, err)
	r.awaitInput("requests", 3<<20, 4<<20)
	done, users := make(chan error), adminv1.NewUserServiceClient(r.tcp("guest", "guest"))
	go func() {
		_, err := users.PutUser(t.Context(), &adminv1.PutUserRequest{Name: strings.Repeat("x", 2<<20)})
		done <- err
	}()
	r.awaitInput("requests", 4<<20, 5<<20+1<<10)
	must(t, nc.Close())
	if err := <-done; status.Code(err) != codes.InvalidArgument {
		t.Errorf("got %.100v, want the name refused", err)
	}
	r.awaitInput("requests", 0, 1<<10)
}
