package frontend

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Currency says whether the node may act on its metadata; see membership.Cluster. Its methods are safe
// for concurrent use.
type Currency interface {
	// Current reports that there is no need to wait. It takes no lock.
	Current() bool
	// AwaitRights and AwaitRoutes wait until the permissions, or the routes, have every change that
	// was answered before the call. After an error the node serves no clients, or cancel is closed.
	AwaitRights(cancel <-chan struct{}) error
	AwaitRoutes(cancel <-chan struct{}) error
}

// awaitRights keeps the reader from handling what it has read by outdated permissions.
func (c *Conn) awaitRights() error {
	g := c.opts.Currency
	if g == nil || g.Current() {
		return nil
	}
	c.Suspend()
	return c.awaitMetadata(g.AwaitRights, c.interrupt)
}

// awaitRoutes keeps the publisher from routing by outdated bindings. It is called once a chunk.
func (p *Publisher) awaitRoutes() error {
	c := p.c
	g := c.opts.Currency
	if g == nil || g.Current() {
		return nil
	}
	var cancel <-chan struct{} = c.interrupt
	if h := c.publishBuffer.Load(); h != nil && h.once != nil {
		cancel = h.once.ctx.Done()
	}
	p.suspend()
	return c.awaitMetadata(g.AwaitRoutes, cancel)
}

// awaitMetadata calls a wait of Currency on a suspended connection, and resumes that. It returns what
// ends the connection if the wait fails.
func (c *Conn) awaitMetadata(await func(<-chan struct{}) error, cancel <-chan struct{}) error {
	defer c.Resume()
	if await(cancel) == nil {
		return nil
	}
	if cause := c.Cause(); cause != nil {
		return cause
	}
	return wire.Forced(ErrUnfit)
}

// ErrUnfit is what the clients of a node that is behind or unfit are told. A request that fails with
// it has had no effect. Why the node is unfit is for operators only.
var ErrUnfit = errors.New("this node cannot serve clients now, connect to another one")
