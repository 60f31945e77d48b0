package client

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// twoNodes starts servers of which the first to get a call dies before it answers. It counts the calls.
func twoNodes(t *testing.T) (Target, *atomic.Int32) {
	var target Target
	calls := new(atomic.Int32)
	for range 2 {
		l := listen(t)
		var s *grpc.Server
		s = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, call grpc.ServerStream) error {
			if calls.Add(1) > 1 {
				return call.SendMsg(&emptypb.Empty{})
			}
			go s.Stop()
			<-call.Context().Done()
			return call.Context().Err()
		}))
		go func() { _ = s.Serve(l) }()
		t.Cleanup(s.Stop)
		target.Addresses = append(target.Addresses, l.Addr().String())
	}
	return target, calls
}

func dial(t *testing.T, target Target) (context.Context, *grpc.ClientConn) {
	t.Helper()
	conn, err := target.Dial()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Patience)
	t.Cleanup(cancel)
	return ctx, conn
}

func TestNodeDiesDuringCall(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		method   string
		request  any
		repeated bool
	}{
		{adminv1.QueueService_ListQueues_FullMethodName, &adminv1.ListQueuesRequest{}, true},
		{adminv1.DefinitionService_ApplyDefinitions_FullMethodName, &adminv1.ApplyDefinitionsRequest{DryRun: true}, true},
		{adminv1.DefinitionService_ApplyDefinitions_FullMethodName, &adminv1.ApplyDefinitionsRequest{}, false},
		{adminv1.QueueService_PurgeQueue_FullMethodName, &adminv1.PurgeQueueRequest{}, false},
		{adminv1.QueueService_GetMessages_FullMethodName, &adminv1.GetMessagesRequest{}, false},
	} {
		target, calls := twoNodes(t)
		ctx, conn := dial(t, target)
		err := Explain(conn.Invoke(ctx, c.method, c.request, &emptypb.Empty{}), target)
		switch {
		case c.repeated && (err != nil || calls.Load() != 2):
			t.Errorf("%s: %v after %d calls, want the answer of the other node", c.method, err, calls.Load())
		case c.repeated:
		case calls.Load() != 1 || ExitCode(err) != ExitUnavailable || !strings.Contains(err.Error(), "the change may have been made"):
			t.Errorf("%s: %v after %d calls, want one call whose outcome is unknown", c.method, err, calls.Load())
		}
	}
}

func TestNodeDiesDuringRedrive(t *testing.T) {
	t.Parallel()
	target, _ := twoNodes(t)
	ctx, conn := dial(t, target)
	stream, err := adminv1.NewQueueServiceClient(conn).RedriveMessages(ctx, &adminv1.RedriveMessagesRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); !InDoubt(err) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}

func TestUnsentChangeIsNotInDoubt(t *testing.T) {
	t.Parallel()
	target := Target{Addresses: []string{closedAddress(t)}}
	ctx, conn := dial(t, target)
	if _, err := adminv1.NewQueueServiceClient(conn).PurgeQueue(ctx, &adminv1.PurgeQueueRequest{}); err == nil || InDoubt(err) {
		t.Errorf("got %v, want a plain failure", err)
	}
}

func TestFrozenNodeIsLost(t *testing.T) {
	t.Parallel()
	if !lostConnection(status.Error(codes.Unavailable, "keepalive ping failed to receive ACK within timeout")) {
		t.Error("gRPC's error for a silent connection counts as the node's answer")
	}
}

// A frozen node's kernel still accepts connections.
func TestSilentNodeIsPassedOver(t *testing.T) {
	t.Parallel()
	silent, alive := listen(t), listen(t)
	defer silent.Close()
	serve(t, alive)
	if err := check(t, Target{Addresses: []string{silent.Addr().String(), alive.Addr().String()}}); err != nil {
		t.Error(err)
	}
}

// closedAddress returns an address that refuses connections. It is the near end of a connection, so
// that no other test can get its port meanwhile.
func closedAddress(t *testing.T) string {
	t.Helper()
	l := listen(t)
	t.Cleanup(func() { _ = l.Close() })
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.LocalAddr().String()
}
