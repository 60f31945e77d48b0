package cluster

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/tasks"
)

// The operations in this file do not authorize their caller; the admin API does. They return
// *ArgumentError for invalid input, *meta.NameError for a missing or protected entity, and package
// meta's errors for a change that could not be committed. On success the change is in effect on
// this node.

// nameLocks serializes this node's read-modify-write operations, such as setting a user's tags, so
// that none undoes another. The locks are striped by name so that an import can run in parallel.
type nameLocks [64]tasks.Mutex

var nameSeed = maphash.MakeSeed()

// lock locks name. A caller must not hold two locks, since two names may share one.
func (l *nameLocks) lock(name string) (unlock func()) {
	m := &l[maphash.String(nameSeed, name)%uint64(len(l))]
	m.Lock()
	return m.Unlock
}

// put commits c unless one of the checks has failed.
func (b *Broker) put(ctx context.Context, c meta.Command, checks ...error) (created bool, err error) {
	if err := cmp.Or(checks...); err != nil {
		return false, err
	}
	r, err := b.cluster.Propose(ctx, c)
	return r.Created, err
}

// commit is put for a command that creates nothing.
func (b *Broker) commit(ctx context.Context, c meta.Command, checks ...error) error {
	_, err := b.put(ctx, c, checks...)
	return err
}

// PutVHost creates a vhost or replaces its properties.
func (b *Broker) PutVHost(ctx context.Context, v meta.VHost) (created bool, err error) {
	done, err := b.reserveVHost(ctx, v.Name)
	if err != nil {
		return false, err
	}
	defer done()
	if err := CheckVHost(&v); err != nil {
		return false, err
	}
	var changes []SettingsChange
	if v.Policies != meta.PoliciesUnsettled {
		changes = append(changes, SettingsChange{VHost: v.Name, Merge: new(v.MergesPolicies())})
	}
	err = b.guards.Around(ctx, func(ctx context.Context) (err error) {
		created, err = b.put(ctx, meta.PutVHost{VHost: v})
		return err
	}, changes...)
	if err == nil && v.Name == b.events.VHost() {
		b.declareEventExchanges(ctx)
	}
	if err == nil && created {
		err = b.SeedVHost(ctx, v.Name)
	}
	return created, err
}

// DeleteVHost deletes a vhost with everything in it, and closes its connections with 320. A
// protected one is refused.
func (b *Broker) DeleteVHost(ctx context.Context, name string) error {
	if err := b.commit(ctx, meta.DeleteVHost{Name: name}); err != nil {
		return err
	}
	return b.Thaw(ctx, UnfinishedRestore{VHost: name})
}

// PutUser creates a user or replaces its secret and tags. Hashing may take tens of milliseconds.
func (b *Broker) PutUser(ctx context.Context, name string, s Secret, tags []string) (created bool, err error) {
	if err := CheckUser(name, s, tags); err != nil {
		return false, err
	}
	u := meta.User{Name: name, Tags: slices.Clone(tags)}
	if u.PasswordHash, u.HashAlgorithm, err = s.stored(); err != nil {
		return false, err
	}
	defer b.admin.lock(name)()
	if b.State().User(name) == nil {
		// An interrupted deletion may have left limits behind.
		if err := b.clearUserLimits(ctx, name); err != nil {
			return false, err
		}
	}
	return b.put(ctx, meta.PutUser{User: u})
}

// SetUserSecret replaces a user's password. The old one stops working at once, but open connections
// stay. Hashing may take tens of milliseconds.
func (b *Broker) SetUserSecret(ctx context.Context, name string, s Secret) error {
	hash, algorithm, err := s.stored()
	if err != nil {
		return err
	}
	return b.editUser(ctx, name, func(u *meta.User) { u.PasswordHash, u.HashAlgorithm = hash, algorithm })
}

// SetUserTags replaces a user's tags, with immediate effect.
func (b *Broker) SetUserTags(ctx context.Context, name string, tags []string) error {
	if err := checkTags("user", tags); err != nil {
		return err
	}
	return b.editUser(ctx, name, func(u *meta.User) { u.Tags = slices.Clone(tags) })
}

// editUser replaces a part of a user.
func (b *Broker) editUser(ctx context.Context, name string, edit func(*meta.User)) error {
	defer b.admin.lock(name)()
	old := b.State().User(name)
	if old == nil {
		return &meta.NameError{Err: meta.ErrNoUser, Name: name}
	}
	u := *old
	edit(&u)
	return b.commit(ctx, meta.PutUser{User: u})
}

// DeleteUser deletes a user with its permissions and limits, and closes its connections with 320.
func (b *Broker) DeleteUser(ctx context.Context, name string) error {
	defer b.admin.lock(name)()
	if _, err := b.cluster.Propose(ctx, meta.DeleteUser{Name: name}); err != nil {
		return err
	}
	return b.clearUserLimits(ctx, name)
}

func (b *Broker) clearUserLimits(ctx context.Context, user string) error {
	return b.setLimits(ctx, limitsParameter(UserLimitsComponent, user), nil)
}

// SetPermission sets a user's permission patterns in a vhost. They apply to open connections at
// once.
func (b *Broker) SetPermission(ctx context.Context, p meta.Permission) (created bool, err error) {
	return b.put(ctx, meta.SetPermission{Permission: p}, CheckPermission(&p))
}

// ClearPermission removes a user's permission in a vhost, if any. The user's connections stay open,
// but every later permission check fails.
func (b *Broker) ClearPermission(ctx context.Context, user, vhost string) error {
	return b.commit(ctx, meta.ClearPermission{User: user, VHost: vhost}, b.needUser(user), b.needVHost(vhost))
}

// SetTopicPermission restricts the routing keys with which a user may publish and bind on a topic
// exchange, which need not exist. In the patterns, {username} and {vhost} match those names
// literally.
func (b *Broker) SetTopicPermission(ctx context.Context, p meta.TopicPermission) (created bool, err error) {
	return b.put(ctx, meta.SetTopicPermission{TopicPermission: p}, CheckTopicPermission(&p))
}

// ClearTopicPermission removes a user's restriction on one exchange, if any.
func (b *Broker) ClearTopicPermission(ctx context.Context, user, vhost, exchange string) error {
	return b.commit(ctx, meta.ClearTopicPermission{User: user, VHost: vhost, Exchange: exchange}, b.needUser(user), b.needVHost(vhost))
}

// ClearTopicPermissions removes a user's restrictions on all exchanges of a vhost.
func (b *Broker) ClearTopicPermissions(ctx context.Context, user, vhost string) error {
	return b.commit(ctx, meta.ClearTopicPermission{User: user, VHost: vhost, All: true}, b.needUser(user), b.needVHost(vhost))
}

// PutPolicy creates or replaces a policy or operator policy. See CheckPolicy for errors.
func (b *Broker) PutPolicy(ctx context.Context, p meta.Policy) (created bool, err error) {
	if err := CheckPolicy(ctx, &p); err != nil {
		return false, err
	}
	change := SettingsChange{VHost: p.VHost, Policies: []policy.Step{{After: &p}}}
	err = b.guards.Around(ctx, func(ctx context.Context) (err error) {
		created, err = b.put(ctx, meta.PutPolicy{Policy: p})
		return err
	}, change)
	return created, err
}

// DeletePolicy deletes a policy, or an operator policy.
func (b *Broker) DeletePolicy(ctx context.Context, vhost, name string, operator bool) error {
	change := SettingsChange{VHost: vhost, Policies: []policy.Step{{Before: &meta.Policy{Name: name, Operator: operator}}}}
	return b.guards.Around(ctx, func(ctx context.Context) error {
		return b.commit(ctx, meta.DeletePolicy{VHost: vhost, Name: name, Operator: operator})
	}, change)
}

func (b *Broker) needUser(name string) error {
	if b.State().User(name) == nil {
		return &meta.NameError{Err: meta.ErrNoUser, Name: name}
	}
	return nil
}

func (b *Broker) needVHost(name string) error {
	if b.State().VHost(name) == nil {
		return &meta.NameError{Err: meta.ErrNoVHost, Name: name}
	}
	return nil
}
