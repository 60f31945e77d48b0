package cluster

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/internal/pcre"
	"github.com/brokerd/brokerd/internal/share"
	"github.com/brokerd/brokerd/internal/tasks"
)

// usage counts the connections, channels and queues of vhosts and users, and enforces their limits.
// Users are keyed by auth.Identity.Key. Other nodes' counts come from their reports, see tally.go.
// Broker.mu is taken before mu.
type usage struct {
	lingering atomic.Int32 // see Access.Linger

	cluster *membership.Cluster // carries the reports
	objects *share.Pool         // see Broker.hasObjectRoom
	keys    keyShortage

	mu       sync.Mutex
	accounts map[quota.Owner]*account
	open     map[*Access]struct{} // not closed yet
	channels int                  // of open
	full     bool                 // the cluster has upgrade.FullAccounts

	elsewhere map[string]tallies // by node
	changed   chan struct{}      // signals that a report is due
	reporting sync.Mutex         // keeps reports in order; taken before mu
}

// account holds the limits and local usage of one vhost or user. Empty accounts are removed.
type account struct {
	limits                Limits
	connections, channels int
	consumers             int                  // of a vhost
	memory                share.Holding        // likewise
	lent                  int64                // see share.Holding.Impose
	queues                int                  // in the current metadata
	charges               charges              // of a vhost
	patterns              map[*pcre.Shared]int // how often the connections of a vhost hold each
	// declaring counts the queues that are being declared in a vhost with MaxQueues. Those that
	// exist already are counted in queues as well until the declaration returns, so
	// queues+declaring can be too high for a moment, never too low.
	declaring int
	settled   tasks.Broadcast // closed when declaring decreases; nil without waiters
}

func newUsage(c *membership.Cluster, objects *share.Pool) *usage {
	return &usage{cluster: c, objects: objects, accounts: make(map[quota.Owner]*account), open: make(map[*Access]struct{}),
		elsewhere: make(map[string]tallies), changed: make(chan struct{}, 1)}
}

// change calls edit on an account, creating it first or removing it afterwards as needed.
func (u *usage) change(of quota.Owner, edit func(*account)) {
	a := u.accounts[of]
	if a == nil {
		a = &account{memory: share.Holding{Pool: u.objects, Tenant: of.Name}}
		u.accounts[of] = a
	}
	if edit(a); !of.User {
		a.memory.Impose(a.bytes(u.full), &a.lent)
	}
	if len(a.limits) == 0 && a.connections == 0 && a.channels == 0 && a.queues == 0 && a.charges == (charges{}) && a.declaring == 0 {
		delete(u.accounts, of)
	}
}

// userOf returns the total of a's user.
func (u *usage) userOf(a *Access) account {
	user := u.total(a.owner())
	if a.external() {
		user.limits = a.broker.opts.ExternalLimits
	}
	return user
}

// owner returns a's user as the owner of limits.
func (a *Access) owner() quota.Owner { return quota.Owner{User: true, Name: a.user.Key()} }

// external reports whether Options.ExternalLimits apply to a's user.
func (a *Access) external() bool {
	return a.user.Backend != auth.Internal && a.user.Backend != linkBackend
}

// follow applies one change of the metadata.
func (u *usage) follow(c meta.Change) {
	switch e := c.Entity().(type) {
	case *meta.Queue:
		if e.Type == meta.TypeStore {
			return
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		u.change(quota.Owner{Name: e.VHost}, func(a *account) {
			if c.Created() {
				a.queues++
			} else if c.Deleted() {
				a.queues--
			}
		})
	case *meta.Parameter:
		u.mu.Lock()
		defer u.mu.Unlock()
		u.setLimits(e, c.Deleted())
	}
}

func (u *usage) setLimits(p *meta.Parameter, deleted bool) {
	of, ok := limited(p)
	if !ok {
		return
	}
	u.change(of, func(a *account) {
		a.limits = nil
		if !deleted {
			a.limits = storedLimits(p)
		}
	})
}

// rebuild takes limits and objects from a whole state.
func (u *usage) rebuild(s *meta.State) {
	u.chargeState(s)
	u.mu.Lock()
	defer u.mu.Unlock()
	for of := range u.accounts {
		u.change(of, func(a *account) { a.limits, a.queues = nil, 0 })
	}
	for q := range s.Queues() {
		u.change(quota.Owner{Name: q.VHost}, func(a *account) { a.queues++ })
	}
	for p := range s.Parameters() {
		u.setLimits(p, false)
	}
}

// connect counts a connection. Errors are 530 when a limit is reached (docs/behaviour.md 1.14), or
// the user may not use the vhost.
func (u *usage) connect(a *Access, allowed bool) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	vhost, user := u.total(quota.Owner{Name: a.vhost}), u.userOf(a)
	if n, reached := vhost.limits.reached(MaxConnections, vhost.connections); reached {
		return errClientLimit("access to vhost '%s' refused for user '%s': connection limit (%d) is reached", a.vhost, a.user.Name, n)
	}
	if n, reached := user.limits.reached(MaxConnections, user.connections); reached {
		return errClientLimit("connection refused for user '%s': user connection limit (%d) is reached", a.user.Name, n)
	}
	if !allowed {
		return errNotAllowed("access to vhost '%s' refused for user '%s'", a.vhost, a.user.Name)
	}
	if err := u.admitClient(a, "connection"); err != nil {
		return err
	}
	u.open[a] = struct{}{}
	u.count(a, 1, 0)
	return nil
}

// disconnect releases a connection and its channels.
func (u *usage) disconnect(a *Access) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, open := u.open[a]; !open {
		return
	}
	delete(u.open, a)
	u.countConsumers(a, -a.consumers)
	u.holdPatterns(a, nil)
	u.chargeClient(a, -a.charged)
	u.count(a, -1, -a.channels)
}

// openChannel counts a channel. The error is 530 when the user's limit is reached
// (docs/behaviour.md 2.1).
func (u *usage) openChannel(a *Access) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, open := u.open[a]; !open {
		return wire.Errorf(wire.InternalError, "connection is closed")
	}
	user := u.userOf(a)
	if n, reached := user.limits.reached(MaxChannels, user.channels); reached {
		return errClientLimit("number of channels opened for user '%s' has reached the maximum allowed user limit of %d",
			a.user.Name, n)
	}
	if n := a.broker.bounds(a.vhost).Channels; n >= 0 && u.channels >= n {
		return errClientLimit("number of channels opened on this node has reached the maximum allowed limit of %d", n)
	}
	if err := u.admitClient(a, "channel"); err != nil {
		return err
	}
	u.count(a, 0, 1)
	return nil
}

// closeChannel is the counterpart of openChannel; it does nothing if the connection has no
// channel.
func (u *usage) closeChannel(a *Access) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if a.channels > 0 {
		u.count(a, 0, -1)
	}
}

// count adds to the usage of a's vhost and user. mu is held.
func (u *usage) count(a *Access, connections, channels int) {
	a.channels += channels
	u.channels += channels
	for _, of := range []quota.Owner{{Name: a.vhost}, a.owner()} {
		u.change(of, func(c *account) {
			c.connections += connections
			c.channels += channels
		})
	}
	tasks.Signal(u.changed)
}

// declareQueue reserves room for one queue in r's vhost. The caller calls done once the declare has
// been applied or has failed. If only other reservations are in the way, declareQueue waits for
// them. It returns 406 if the limit is reached (docs/behaviour.md 5.13), and 541 if ctx ends.
func (u *usage) declareQueue(ctx context.Context, r resource) (done func(), err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for {
		a := u.accounts[quota.Owner{Name: r.vhost}]
		if a == nil {
			return func() {}, nil
		}
		n, reached := a.limits.reached(MaxQueues, a.queues)
		if reached {
			return nil, errObjectLimit("cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached", r.name, r.vhost, n)
		}
		if _, full := a.limits.reached(MaxQueues, a.queues+a.declaring); !full {
			if _, limited := a.limits[MaxQueues]; !limited {
				return func() {}, nil
			}
			a.declaring++
			return func() { u.declared(r.vhost, 1) }, nil
		}
		settled := a.settled.Next()
		u.mu.Unlock()
		if !tasks.Await(settled, ctx.Done()) {
			err = wire.Errorf(wire.InternalError, "%s could not be declared in time", r)
		}
		u.mu.Lock()
		if err != nil {
			return nil, err
		}
	}
}

// declareQueues reserves room for n queues at once, without waiting. If it succeeds, the caller calls
// declared.
func (u *usage) declareQueues(vhost string, n int) (fit bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.change(quota.Owner{Name: vhost}, func(a *account) {
		_, full := a.limits.reached(MaxQueues, a.queues+a.declaring+n-1)
		fit = !full
		if fit {
			a.declaring += n
		}
	})
	return fit
}

func (u *usage) declared(vhost string, n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.change(quota.Owner{Name: vhost}, func(a *account) {
		a.declaring -= n
		a.settled.Wake()
	})
}

// connections returns the IDs of the open connections that match. It calls match with mu held.
func (u *usage) connections(match func(*Access) bool) map[uint64]bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	ids := make(map[uint64]bool)
	for a := range u.open {
		if match(a) {
			ids[a.conn.id] = true
		}
	}
	return ids
}

// Usage counts a vhost's connections and channels on this node, and its queues in the cluster.
type Usage struct {
	Connections, Channels int
	Queues                int
}

// VHostUsage returns a vhost's current usage.
func (b *Broker) VHostUsage(vhost string) Usage {
	b.usage.mu.Lock()
	defer b.usage.mu.Unlock()
	a := cmp.Or(b.usage.accounts[quota.Owner{Name: vhost}], &account{})
	return Usage{Connections: a.connections, Channels: a.channels, Queues: a.queues}
}
