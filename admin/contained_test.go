package admin

import (
	"context"
	"log/slog"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/internal/contain"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// drillStream panics when a handler reads its request.
type drillStream struct{ grpc.ServerStream }

func (drillStream) RecvMsg(any) error        { panic(contain.Drill("stream")) }
func (drillStream) Context() context.Context { panic(contain.Drill("stream")) }

// TestPanicsEndOneCall is not parallel: its reports would fail the test whose node started last.
func TestPanicsEndOneCall(t *testing.T) {
	contain.LogTo(slog.New(slog.DiscardHandler))
	methods := newMethodTable(new(services))
	for name, m := range methods.unary {
		if _, err := m.desc.Handler(m.service, t.Context(), func(any) error { panic(contain.Drill("unary")) }, nil); status.Code(err) != codes.Internal {
			t.Errorf("%s: got %v, want INTERNAL", name, err)
		}
	}
	m := methods.streams[adminv1.WatchService_WatchLogs_FullMethodName]
	if err := m.desc.Handler(m.service, drillStream{}); status.Code(err) != codes.Internal {
		t.Errorf("a stream: got %v, want INTERNAL", err)
	}
	f := newFeed[int]()
	go f.guarded(func() { panic(contain.Drill("background")) })()
	if err := f.serve(t.Context(), nil); status.Code(err) != codes.Internal {
		t.Errorf("a feed: got %v, want INTERNAL", err)
	}
}
