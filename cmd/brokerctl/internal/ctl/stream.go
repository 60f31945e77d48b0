package ctl

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client/output"
)

// watchFlags adds the flags that end a stream.
func watchFlags(fs *pflag.FlagSet) {
	fs.Uint64("count", 0, "stop after this many (default: no limit)")
	fs.Var(new(Duration), "for", "stop after this time (default: no limit)")
	fs.Lookup("for").DefValue = ""
}

// watching returns a context that ends after --for, or RabbitMQ's --duration.
func (c *Call) watching() (context.Context, context.CancelFunc) {
	for _, name := range []string{"for", "duration"} {
		if f := c.Cmd.Flags().Lookup(name); f != nil {
			if d, ok := f.Value.(*Duration); ok && *d > 0 {
				return context.WithTimeout(c.Ctx, time.Duration(*d))
			}
		}
	}
	return context.WithCancel(c.Ctx)
}

// streamMethod is a method of a generated client that answers with a stream.
type streamMethod[Q, T any] = func(context.Context, Q, ...grpc.CallOption) (grpc.ServerStreamingClient[T], error)

// Follow prints each item of a stream as it arrives, until the stream ends, --count is reached or
// --for has passed. keep, unless nil, selects the items. A JSON or YAML list is always closed.
func Follow[Q, T any](c *Call, columns output.Columns[*T], open streamMethod[Q, T], request Q, keep func(*T) bool) error {
	selected, err := columns.Select(c.Columns, c.Format)
	if err != nil {
		return UsageError(err)
	}
	ctx, cancel := c.watching()
	defer cancel()
	stream, err := open(ctx, request)
	if err != nil {
		return err
	}
	l := output.NewList(c.Out, c.Format, selected.Names(), !c.NoHeaders)
	l.Fit(c.width())
	most := c.Number("count")
	for n := uint64(0); most == 0 || n < most; n++ {
		item, err := stream.Recv()
		for err == nil && keep != nil && !keep(item) {
			item, err = stream.Recv()
		}
		if err != nil {
			if err = streamEnd(c.Ctx, ctx, err); err != nil && n == 0 {
				return err // without the heading of an empty list
			}
			return errors.Join(err, WriteProblem(l.Close()))
		}
		if err := errors.Join(l.Row(selected.Values(item)), l.Flush()); err != nil {
			return WriteProblem(err)
		}
	}
	return WriteProblem(l.Close())
}

// streamEnd returns nil if a stream ended normally: by itself, after --for or by an interrupt.
func streamEnd(outer, inner context.Context, err error) error {
	if errors.Is(err, io.EOF) || outer.Err() != nil || inner.Err() != nil {
		return nil
	}
	if status.Code(err) == codes.DeadlineExceeded {
		if deadline, ok := inner.Deadline(); ok && time.Until(deadline) < time.Second {
			return nil // the node's clock was a little faster
		}
	}
	return err
}
