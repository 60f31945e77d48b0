package client

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/socket"
)

// readingVerbs begin the names of the methods that change nothing.
var readingVerbs = []string{
	"Check", "Collect", "Count", "Diagnose", "Diff", "Explain", "Export", "Get", "List", "Peek", "Plan", "Preview",
	"Read", "Save", "ServerReflection", "Trace", "Watch",
}

// OnlyReads reports whether a method of the admin API, given by its full name, changes nothing.
func OnlyReads(method string) bool {
	name := path.Base(method)
	if name == "GetMessages" { // it takes them from their queue
		return false
	}
	return slices.ContainsFunc(readingVerbs, func(verb string) bool { return strings.HasPrefix(name, verb) })
}

func isDryRun(request any) bool {
	r, ok := request.(interface{ GetDryRun() bool })
	return ok && r.GetDryRun()
}

// unanswered is the error of a change that was sent to a node, and got no answer.
type unanswered struct{ error }

func (u unanswered) Unwrap() error              { return u.error }
func (u unanswered) GRPCStatus() *status.Status { return status.Convert(u.error) }

// InDoubt reports whether err is that of a change that may have been made nevertheless.
func InDoubt(err error) bool { return errors.As(err, new(unanswered)) }

func lostConnection(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unavailable && socket.Unreached(s.Message())
}

// markUnanswered marks the error of a change that was sent, unless the error is the node's answer.
func markUnanswered(err error) error {
	if code := status.Code(err); code == codes.DeadlineExceeded || code == codes.Canceled || lostConnection(err) {
		return unanswered{err}
	}
	return err
}

// failOver repeats a call that only reads if its node is lost, and gRPC then connects to the next
// address that answers. It never repeats a change: a second purge or publish is not harmless.
func (t Target) failOver(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	for attempt := 1; ; attempt++ {
		var node peer.Peer
		err := invoke(ctx, method, request, reply, conn, append(slices.Clip(options), grpc.Peer(&node))...)
		switch sent := node.Addr != nil; {
		case err == nil || !sent:
			return err
		case !OnlyReads(method) && !isDryRun(request):
			return markUnanswered(err)
		case !lostConnection(err) || attempt >= len(t.Addresses):
			return err
		}
	}
}

// watchChanges marks the errors of streams that change something, such as a redrive. No stream is
// opened again, because one that reads would have a gap.
func watchChanges(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(ctx, desc, conn, method, options...)
	if err != nil || OnlyReads(method) {
		return s, err
	}
	return changingStream{s}, nil
}

type changingStream struct{ grpc.ClientStream }

func (s changingStream) RecvMsg(m any) error { return markUnanswered(s.ClientStream.RecvMsg(m)) }
