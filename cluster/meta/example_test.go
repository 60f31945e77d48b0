package meta_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"github.com/brokerd/brokerd/cluster/meta"
)

// A group of one member declares a queue. OnApply sees the change before Propose returns.
func Example() {
	dir, err := os.MkdirTemp("", "meta")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	group, err := meta.Open(meta.Options{Dir: dir, NodeID: "node-1", Bootstrap: true, Logger: slog.New(slog.DiscardHandler),
		OnApply: func(_, _ *meta.State, changes []meta.Change) {
			for _, c := range changes {
				if q, ok := c.Entity().(*meta.Queue); ok {
					fmt.Println("applied:", q.Name)
				}
			}
		}})
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	defer group.Shutdown(ctx)

	orders := meta.Queue{VHost: "/", Name: "orders", Type: "classic", Durable: true, Leader: "node-1"}
	result, err := group.Propose(ctx, meta.DeclareQueue{Queue: orders})
	if err != nil {
		panic(err)
	}
	state := group.State() // as it is now, for as long as it is needed
	fmt.Println("created:", result.Created, state.Queue("/", "orders").Durable)
	// Output:
	// applied: orders
	// created: true true
}
