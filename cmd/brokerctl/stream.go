package main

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
	fs.Uint64("count", 0, "end after so many (never)")
	fs.Var(new(duration), "for", "end after this time (never)")
	fs.Lookup("for").DefValue = ""
}

// watching returns a context that ends after --for, or RabbitMQ's --duration.
func (c *call) watching() (context.Context, context.CancelFunc) {
	for _, name := range []string{"for", "duration"} {
		if f := c.cmd.Flags().Lookup(name); f != nil {
			if d, ok := f.Value.(*duration); ok && *d > 0 {
				return context.WithTimeout(c.ctx, time.Duration(*d))
			}
		}
	}
	return context.WithCancel(c.ctx)
}

// streamMethod is a method of a generated client that answers with a stream.
type streamMethod[Q, T any] = func(context.Context, Q, ...grpc.CallOption) (grpc.ServerStreamingClient[T], error)

// follow prints each item of a stream as it arrives, until the stream ends, --count is reached or
// --for has passed. keep, unless nil, selects the items. A JSON or YAML list is always closed.
func follow[Q, T any](c *call, columns output.Columns[*T], open streamMethod[Q, T], request Q, keep func(*T) bool) error {
	selected, err := columns.Select(c.columns, c.format)
	if err != nil {
		return usageError(err)
	}
	ctx, cancel := c.watching()
	defer cancel()
	stream, err := open(ctx, request)
	if err != nil {
		return err
	}
	l := output.NewList(c.out, c.format, selected.Names(), !c.noHeaders)
	l.Fit(c.width())
	most := c.number("count")
	for n := uint64(0); most == 0 || n < most; n++ {
		item, err := stream.Recv()
		for err == nil && keep != nil && !keep(item) {
			item, err = stream.Recv()
		}
		if err != nil {
			if err = streamEnd(c.ctx, ctx, err); err != nil && n == 0 {
				return err // without the heading of an empty list
			}
			return errors.Join(err, writeProblem(l.Close()))
		}
		if err := errors.Join(l.Row(selected.Values(item)), l.Flush()); err != nil {
			return writeProblem(err)
		}
	}
	return writeProblem(l.Close())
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
