package admin

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Warnings collects what in-process calls would send as adminv1.WarningTrailer. It is safe for
// concurrent use.
type Warnings struct {
	mu   sync.Mutex
	list []string
}

type warningsKey struct{}

// In returns a context for the calls whose warnings w collects.
func (w *Warnings) In(ctx context.Context) context.Context {
	return context.WithValue(ctx, warningsKey{}, w)
}

// All returns the warnings so far.
func (w *Warnings) All() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.list)
}

// warn tells the caller of something that cannot be taken back, or that the answer leaves out.
func warn(ctx context.Context, warning string) {
	if w, ok := ctx.Value(warningsKey{}).(*Warnings); ok {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.list = append(w.list, warning)
		return
	}
	_ = grpc.SetTrailer(ctx, metadata.Pairs(adminv1.WarningTrailer, warning)) // it fails if the caller has left
}

// firstOf returns at most n items of a list, and warns if there are more. what is their plural.
func firstOf[T any](ctx context.Context, list []T, n int, what string) []T {
	if len(list) <= n {
		return list
	}
	warn(ctx, fmt.Sprintf("only the first %d %s are shown", n, what))
	return list[:n]
}

// warnIfShort warns if undo has no room for the messages that a call has handed to it, and reports
// whether it has warned.
func warnIfShort(ctx context.Context, b *cluster.Broker) bool {
	short := b.Undo().Bins().Short()
	if short {
		warn(ctx, preview.ShortOfSpace)
	}
	return short
}

// warnOfCosts ends every call, so that none deletes queues or rules out a downgrade in silence. ctx is
// from audited, and reader is the oldest release that could read the metadata before the call.
func (s *Server) warnOfCosts(ctx context.Context, method string, response any, reader meta.Release) {
	if !rules[method].change {
		return
	}
	if s.opts.Broker.State().OldestReader() > reader {
		warn(ctx, preview.EndOfDowngrade(reader))
	}
	switch response.(type) {
	case *adminv1.DeleteVHostResponse, *adminv1.DeleteExchangeResponse, *adminv1.DeleteBindingResponse,
		*adminv1.DeleteSuperStreamResponse, *adminv1.DeleteMQTTSessionResponse, *adminv1.LeaveClusterResponse:
		// These answers have no count of their own.
		if removed := audit.ActorOf(ctx).Removed.Sum(); removed != nil && *removed != (audit.Count{}) {
			warn(ctx, fmt.Sprintf("this has deleted %s", removed))
		}
	}
}
