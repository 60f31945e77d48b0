package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// Shutdown gracefully closes the listeners, clients, cluster and store. If ctx ends first, the
// error names what was cut off. Confirmed messages are safe in any case.
func (n *Node) Shutdown(ctx context.Context) error {
	reason := "shutdown"
	if n.excluded.Load() {
		reason = "the node was removed from its cluster"
	}
	return n.takeDown(ctx, reason)
}

// takeDown stops whatever was started. Clients are told the reason.
func (n *Node) takeDown(ctx context.Context, reason string) error {
	if n.broker != nil {
		n.broker.Backends().Close() // first, so that no connection waits for a provider
	}
	var errs []error
	note := func(what string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", what, err))
		}
	}
	n.phase.Store(phaseStopping)
	if a := n.api.Load(); a != nil {
		a.Close()
	}
	awaitCalls := n.closeAdmin(ctx)
	if n.server != nil {
		n.dismissClients(ctx, reason)
	}
	note("closing the admin API", awaitCalls())
	close(n.stopWatch)
	n.watch.Wait()
	if n.broker != nil {
		note("closing the broker", n.broker.Close(ctx))
	}
	if n.store != nil {
		note("closing the store", n.store.Close(ctx))
	}
	if n.stopGuard != nil {
		note("waiting for the disk", n.stopGuard(ctx))
	}
	note("closing HTTP", n.closeHTTP(ctx))
	n.spans.Close(ctx)
	if n.dir != nil {
		if len(errs) == 0 { // otherwise the disk may hang
			_ = os.Remove(startsFile(n.dir.Path())) // at worst the doctor counts one crash more
		}
		note("closing the data directory", n.dir.Close())
	}
	return errors.Join(errs...)
}

// closeAdmin ends the admin calls. Some complete a step although their caller is gone, and may wait
// for a majority. So that they leave time for the rest of the shutdown, it soon returns, and await
// fails what they still wait for.
func (n *Node) closeAdmin(ctx context.Context) (await func() error) {
	if n.admin == nil {
		return func() error { return nil }
	}
	var err error
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		err = n.admin.Close(ctx)
	}()
	tasks.SleepUnless(closed, goodbyeTime(ctx))
	return func() error {
		if !tasks.Closed(closed) && n.broker != nil {
			n.broker.CancelWaits()
		}
		<-closed
		return err
	}
}

// dismissClients closes all connections. It cuts unresponsive clients in time for the rest of the
// shutdown, and soon afterwards fails the requests that are still waiting.
func (n *Node) dismissClients(ctx context.Context, reason string) {
	n.broker.Leaders().PrepareStop()
	patience := goodbyeTime(ctx)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	defer time.AfterFunc(patience+patience/3, n.broker.CancelWaits).Stop()
	// Links need their local connections to stop without repeating messages.
	early, cancel := context.WithTimeout(ctx, patience*2/3)
	defer cancel()
	defer n.jobs.Close(early)()
	if err := n.server.Shutdown(ctx, reason); err != nil {
		n.log.Warn("some clients did not answer connection.close and were cut", "waited", patience)
	}
}

// maxGoodbye bounds the wait for admin calls to end, and that for clients to answer connection.close.
const maxGoodbye = 3 * time.Second

// goodbyeTime returns maxGoodbye, or less if ctx ends soon.
func goodbyeTime(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(maxGoodbye, time.Until(deadline)/3)
	}
	return maxGoodbye
}
