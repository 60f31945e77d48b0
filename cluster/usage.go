package cluster

import (
	"context"
	"sync"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
)

// usage counts the connections, channels and queues of vhosts and users, and enforces their limits.
// Users are keyed by auth.Identity.Key. Other nodes' counts come from their reports, see tally.go.
// Broker.mu is taken before mu.
type usage struct {
	cluster *membership.Cluster // carries the reports

	mu     sync.Mutex
	vhosts map[string]*account
	users  map[string]*account
	open   map[*Access]struct{} // not closed yet

	elsewhere map[string]tallies // by node
	changed   chan struct{}      // signals that a report is due
	reporting sync.Mutex         // keeps reports in order; taken before mu
}

// account holds the limits and local usage of one vhost or user. Empty accounts are removed.
type account struct {
	limits                Limits
	connections, channels int
	queues                int // in the current metadata
	// declaring counts the queues that are being declared in a vhost with MaxQueues. Those that
	// exist already are counted in queues as well until the declaration returns, so
	// queues+declaring can be too high for a moment, never too low.
	declaring int
	settled   chan struct{} // closed when declaring decreases; nil without waiters
}

func newUsage(c *membership.Cluster) *usage {
	return &usage{cluster: c, vhosts: make(map[string]*account), users: make(map[string]*account), open: make(map[*Access]struct{}),
		elsewhere: make(map[string]tallies), changed: make(chan struct{}, 1)}
}

// change calls edit on the named account, creating it first or removing it afterwards as needed.
func change(accounts map[string]*account, name string, edit func(*account)) {
	a := accounts[name]
	if a == nil {
		a = new(account)
		accounts[name] = a
	}
	edit(a)
	if len(a.limits) == 0 && a.connections == 0 && a.channels == 0 && a.queues == 0 && a.declaring == 0 {
		delete(accounts, name)
	}
}

// look returns a copy of the account of name.
func look(accounts map[string]*account, name string) account {
	if a := accounts[name]; a != nil {
		return *a
	}
	return account{}
}

// userOf returns a copy of the account of a's user.
func (u *usage) userOf(a *Access) account {
	user := look(u.users, a.user.Key())
	if a.external() {
		user.limits = a.broker.opts.ExternalLimits
	}
	return user
}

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
		change(u.vhosts, e.VHost, func(a *account) {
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
	accounts := u.vhosts
	if p.Component == UserLimitsComponent {
		accounts = u.users
	}
	change(accounts, of, func(a *account) {
		a.limits = nil
		if !deleted {
			a.limits = storedLimits(p)
		}
	})
}

// rebuild takes limits and queues from a whole state.
func (u *usage) rebuild(s *meta.State) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, accounts := range []map[string]*account{u.vhosts, u.users} {
		for name := range accounts {
			change(accounts, name, func(a *account) { a.limits, a.queues = nil, 0 })
		}
	}
	for q := range s.Queues() {
		change(u.vhosts, q.VHost, func(a *account) { a.queues++ })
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
	vhost, user := look(u.vhosts, a.vhost), u.userOf(a)
	if n, reached := vhost.limits.reached(MaxConnections, vhost.connections+u.others(ofVHosts, a.vhost).connections); reached {
		return errNotAllowed("access to vhost '%s' refused for user '%s': connection limit (%d) is reached", a.vhost, a.user.Name, n)
	}
	if n, reached := user.limits.reached(MaxConnections, user.connections+u.others(ofUsers, a.user.Key()).connections); reached {
		return errNotAllowed("connection refused for user '%s': user connection limit (%d) is reached", a.user.Name, n)
	}
	if !allowed {
		return errNotAllowed("access to vhost '%s' refused for user '%s'", a.vhost, a.user.Name)
	}
	change(u.vhosts, a.vhost, func(c *account) { c.connections++ })
	change(u.users, a.user.Key(), func(c *account) { c.connections++ })
	u.open[a] = struct{}{}
	u.scheduleReport()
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
	change(u.vhosts, a.vhost, func(c *account) { c.connections--; c.channels -= a.channels })
	change(u.users, a.user.Key(), func(c *account) { c.connections--; c.channels -= a.channels })
	a.channels = 0
	u.scheduleReport()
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
	if n, reached := user.limits.reached(MaxChannels, user.channels+u.others(ofUsers, a.user.Key()).channels); reached {
		return errNotAllowed("number of channels opened for user '%s' has reached the maximum allowed user limit of %d",
			a.user.Name, n)
	}
	u.countChannels(a, 1)
	return nil
}

// closeChannel is the counterpart of openChannel; it does nothing if the connection has no
// channel.
func (u *usage) closeChannel(a *Access) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if a.channels > 0 {
		u.countChannels(a, -1)
	}
}

func (u *usage) countChannels(a *Access, n int) {
	a.channels += n
	change(u.vhosts, a.vhost, func(c *account) { c.channels += n })
	change(u.users, a.user.Key(), func(c *account) { c.channels += n })
	u.scheduleReport()
}

// declareQueue reserves room for one queue in r's vhost. The caller calls done once the declare has
// been applied or has failed. If only other reservations are in the way, declareQueue waits for
// them. It returns 406 if the limit is reached (docs/behaviour.md 5.13), and 541 if ctx ends.
func (u *usage) declareQueue(ctx context.Context, r resource) (done func(), err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for {
		a := u.vhosts[r.vhost]
		if a == nil {
			return func() {}, nil
		}
		n, reached := a.limits.reached(MaxQueues, a.queues)
		if reached {
			return nil, errPrecondition("cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached", r.name, r.vhost, n)
		}
		if _, full := a.limits.reached(MaxQueues, a.queues+a.declaring); !full {
			if _, limited := a.limits[MaxQueues]; !limited {
				return func() {}, nil
			}
			a.declaring++
			return func() { u.declared(r.vhost) }, nil
		}
		if a.settled == nil {
			a.settled = make(chan struct{})
		}
		settled := a.settled
		u.mu.Unlock()
		select {
		case <-settled:
		case <-ctx.Done():
			err = wire.Errorf(wire.InternalError, "%s could not be declared in time", r)
		}
		u.mu.Lock()
		if err != nil {
			return nil, err
		}
	}
}

func (u *usage) declared(vhost string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	change(u.vhosts, vhost, func(a *account) {
		a.declaring--
		if a.settled != nil {
			close(a.settled)
			a.settled = nil
		}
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

func (a account) usage() Usage {
	return Usage{Connections: a.connections, Channels: a.channels, Queues: a.queues}
}

// VHostUsage returns a vhost's current usage.
func (b *Broker) VHostUsage(vhost string) Usage {
	b.usage.mu.Lock()
	defer b.usage.mu.Unlock()
	return look(b.usage.vhosts, vhost).usage()
}
