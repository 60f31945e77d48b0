package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Bounds are the limits that a node's configuration puts on all vhosts together. A negative number
// means no limit. Each node checks its own requests, so several together can pass a limit by those
// that they have in flight.
type Bounds struct {
	VHosts, Queues, Exchanges int
	Channels                  int      // of this node
	QueueTypes                []string // that may be declared
}

var unbounded = Bounds{VHosts: -1, Queues: -1, Exchanges: -1, Channels: -1, QueueTypes: []string{typeClassic, typeQuorum, typeStream}}

// bounds returns what applies to a request in vhost.
func (b *Broker) bounds(vhost string) *Bounds {
	if b.opts.Bounds == nil || vhost == b.opts.OwnVHost {
		return &unbounded
	}
	return b.opts.Bounds()
}

// creations counts the objects of one kind that this node has proposed under a limit.
type creations struct{ inFlight atomic.Int64 }

// reserve makes room for one object until done is called, or returns full. If only other
// reservations are in the way, it waits for them.
func (c *creations) reserve(ctx context.Context, limit int, count func() int, full func() error) (done func(), _ error) {
	if limit < 0 {
		return func() {}, nil
	}
	done = func() { c.inFlight.Add(-1) }
	for {
		// An object is counted before its reservation ends, so this order misses none.
		reserved := int(c.inFlight.Add(1))
		n := count()
		if n+reserved <= limit {
			return done, nil
		}
		if done(); n >= limit {
			return nil, full()
		}
		if !tasks.Sleep(ctx, 5*time.Millisecond) {
			return nil, wire.Errorf(wire.InternalError, "other declarations have not finished in time")
		}
	}
}

// exceed reports whether the objects and the reservations together are beyond a limit.
func (c *creations) exceed(limit int, count func() int) bool {
	reserved := int(c.inFlight.Load()) // first, as in reserve
	return limit >= 0 && count()+reserved > limit
}

// reserveQueue is usage.declareQueue with the Bounds too.
func (a *Access) reserveQueue(ctx context.Context, r resource, kind string) (done func(), _ error) {
	b := a.broker
	l := b.bounds(r.vhost)
	if !slices.Contains(l.QueueTypes, kind) {
		return nil, errPrecondition("cannot declare queue '%s': queue type '%s' is disabled", r.name, kind)
	}
	if !b.hasObjectRoom(r.vhost) {
		return nil, errPrecondition("cannot declare queue '%s': "+shareUsedUp, r.name, r.vhost)
	}
	inCluster, err := b.newQueues.reserve(ctx, l.Queues, func() int { return a.State().NumQueues() }, func() error {
		return errObjectLimit("cannot declare queue '%s': queue limit in cluster (%d) is reached", r.name, l.Queues)
	})
	if err != nil || a.draft != nil { // see Draft.reserve
		return inCluster, err
	}
	inVHost, err := b.usage.declareQueue(ctx, r)
	if err != nil {
		inCluster()
		return nil, err
	}
	return func() { inVHost(); inCluster() }, nil
}

// reserveExchange and reserveVHost always have room for an object that exists.
func (a *Access) reserveExchange(r resource) (done func(), _ error) {
	b := a.broker
	limit := b.bounds(r.vhost).Exchanges
	done, err := b.newExchanges.reserve(b.tasks.Context(), limit, func() int { return a.State().NumExchanges() }, func() error {
		return errObjectLimit("cannot declare %s: exchange limit of %d is reached", r, limit)
	})
	if err != nil && a.State().Exchange(r.vhost, r.name) != nil {
		return func() {}, nil
	}
	return done, err
}

func (ad *Admin) reserveVHost(ctx context.Context, name string) (done func(), _ error) {
	limit := ad.broker.bounds(name).VHosts
	count := func() int {
		return len(slices.DeleteFunc(slices.Collect(ad.state().VHosts()), func(v *meta.VHost) bool { return v.Name == ad.broker.opts.OwnVHost }))
	}
	done, err := ad.newVHosts.reserve(ctx, limit, count, func() error {
		return errObjectLimit("cannot create vhost '%s': vhost limit of %d is reached", name, limit)
	})
	if err != nil && ad.state().VHost(name) != nil {
		return func() {}, nil
	}
	return done, err
}
