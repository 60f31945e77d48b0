package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/cluster/membership"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Order is an administrator's request that ends a Node: to join another cluster, stop, or exit.
type Order struct {
	action  adminv1.NodeAction
	address string       // of the cluster to join; then there is no action
	answer  chan outcome // capacity 1
}

type outcome struct {
	members []string // ids, after a join
	err     error
}

// ErrExit is returned by Node.Obey when the node is down and its process is to end.
var ErrExit = errors.New("an administrator has shut the node down")

// inbox passes orders from the admin API to the goroutine that carries them out.
type inbox struct {
	orders chan *Order
	closed <-chan struct{}
}

// submit waits for the outcome of an order. Once taken, the order is carried out even if ctx ends.
func (in inbox) submit(ctx context.Context, o *Order) ([]string, error) {
	o.answer = make(chan outcome, 1)
	select {
	case in.orders <- o:
	case <-in.closed:
		return nil, fmt.Errorf("%w: this node is stopping, starting or joining a cluster already", membership.ErrFormation)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case a := <-o.answer:
		return a.members, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (in inbox) control(ctx context.Context, action adminv1.NodeAction) error {
	_, err := in.submit(ctx, &Order{action: action})
	return err
}

func (in inbox) join(ctx context.Context, address string) ([]string, error) {
	return in.submit(ctx, &Order{address: address})
}

// Orders delivers orders, which the caller of Start must pass to Obey.
func (n *Node) Orders() <-chan *Order { return n.inbox.orders }

// Obey takes n down and returns the node that replaces it. After an order to stop, it returns only
// when the node is started again, or ctx ends. After an error no node runs.
func (n *Node) Obey(ctx context.Context, o *Order) (*Node, error) {
	flush := n.admin.Release()                     // its last call waits for the answer
	if err := n.Adjust(n.cfg.Live()); err != nil { // the log level and Go's memory limit outlive n
		n.log.Warn("adjusted settings stay in force", "error", err)
	}
	switch {
	case o.address != "":
		return n.rejoin(ctx, o)
	case o.action == adminv1.NodeAction_NODE_ACTION_EXIT:
		n.end(ctx, "shutdown")
		o.answer <- outcome{}
		flush()
		return nil, ErrExit
	}
	return n.stop(ctx).run(ctx, o)
}

// end takes the node down within shutdown.timeout, even if ctx has ended.
func (n *Node) end(ctx context.Context, reason string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.cfg.Shutdown.Timeout)
	defer cancel()
	if err := n.takeDown(ctx, reason); err != nil {
		n.log.Warn("the node did not shut down gracefully", "error", err)
	}
}
