package frontend

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
)

// rights is the state by which a connection ends the work that its user may no longer do.
// Publishers need none, because their permissions are checked for each read.
type rights struct {
	watch    *auth.Watch    // set by Open
	reviews  atomic.Uint32  // that have begun
	required []*requirement // guarded by Conn.mu
}

// requirement holds the arguments of Require.
type requirement struct {
	check func() error
	lost  func(error)
}

// Require ties running work other than a Consumer to a right. It calls check now, and on any
// goroutine whenever the user's rights may have changed. The first error goes to lost, which must
// not block. The checks end with release, or with the connection.
func (c *Conn) Require(check func() error, lost func(error)) (release func()) {
	r := &requirement{check, lost}
	c.mu.Lock()
	c.rights.required = append(c.rights.required, r)
	c.mu.Unlock()
	c.enforce(r)
	return func() { c.dropRequirement(r) }
}

func (c *Conn) enforce(r *requirement) {
	if err := r.check(); err != nil && c.dropRequirement(r) {
		r.lost(err)
	}
}

// dropRequirement reports whether r was still in force.
func (c *Conn) dropRequirement(r *requirement) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.rights.required, r)
	if i >= 0 {
		c.rights.required = slices.Delete(c.rights.required, i, i+1)
	}
	return i >= 0
}

// Reviews returns the argument for ReviewSince.
func (c *Conn) Reviews() uint32 { return c.rights.reviews.Load() }

// ReviewSince repeats a review that may have missed work which was checked but not yet registered.
// The function that starts such work begins with: defer c.ReviewSince(c.Reviews()).
func (c *Conn) ReviewSince(reviews uint32) {
	if c.Reviews() != reviews {
		c.rights.watch.Review()
	}
}

// CheckVHost returns 403 unless the user may still use the connection's vhost.
func (c *Conn) CheckVHost() error {
	if c.user.AllowsVHost(c.VHost) {
		return nil
	}
	return wire.Errorf(wire.AccessRefused, "access to vhost '%s' refused for user '%s'", c.VHost, c.user.Name)
}

// reviewRights ends what the user may no longer do. It waits for providers and queues. Any
// goroutine may call it.
func (c *Conn) reviewRights() {
	c.rights.reviews.Add(1)
	if !c.ready() || c.Cluster.Revoked() != nil || c.user.Latest().Grants == nil { // for the last, see Options.KeepExpired
		return
	}
	// Other backends refuse every operation in a lost vhost. A provider answers each question by itself.
	if c.user.Asks() && c.CheckVHost() != nil {
		c.End(wire.Errorf(wire.ConnectionForced, "user '%s' has lost access to vhost '%s'", c.user.Name, c.VHost))
		return
	}
	c.mu.Lock()
	required := slices.Clone(c.rights.required)
	c.mu.Unlock()
	for _, r := range required {
		c.enforce(r)
	}
	var cancelling sync.WaitGroup
	defer cancelling.Wait()
	for _, ch := range c.channelsOf() {
		if lost := ch.Deliveries.forbidden(); len(lost) > 0 {
			cancelling.Go(func() { c.Guard(func() { ch.Deliveries.cancelForbidden(lost) }) })
		}
	}
}

// forbidden returns the started consumers that have lost a right, with the refusals. It fails the
// channel of a consumer of direct replies, which has no queue that could cancel it.
func (d *Deliveries) forbidden() map[*Consumer]error {
	d.mu.Lock()
	started := slices.DeleteFunc(slices.Collect(maps.Values(d.consumers)), func(c *Consumer) bool { return !c.started })
	replies := d.reply != nil
	d.mu.Unlock()
	if err := d.c.CheckVHost(); err != nil && replies {
		d.ch.owner.Fail(err)
	}
	lost := make(map[*Consumer]error)
	for _, c := range started {
		err := d.c.Cluster.CheckRead(c.queue)
		if err == nil && c.binding != nil {
			err = d.c.Cluster.CheckSubscribe(c.binding.Source, c.binding.RoutingKey)
		}
		if err != nil {
			lost[c] = err
		}
	}
	return lost
}

// cancelForbidden cancels all at once, so that a slow queue lets no other deliver meanwhile.
func (d *Deliveries) cancelForbidden(lost map[*Consumer]error) {
	d.cancelling.Lock()
	defer d.cancelling.Unlock()
	var all sync.WaitGroup
	defer all.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	for c, err := range lost {
		if d.consumers[c.Tag] == c {
			c.Forbidden = err
			all.Go(func() { d.c.Guard(c.forbid) })
		}
	}
}

func (c *Consumer) forbid() {
	d := c.del
	d.c.Log.Warn("consumer cancelled, because its user has lost the right", "tag", c.Tag, "cause", c.Forbidden)
	c.handle.Cancel(&c.Consumer)
	// The stream protocol is Patient too, but can tell its client.
	if d.cancelled(c); c.Patient && (c.Stream == nil || !c.Stream.Packed) {
		d.ch.owner.Fail(c.Forbidden)
	}
}
